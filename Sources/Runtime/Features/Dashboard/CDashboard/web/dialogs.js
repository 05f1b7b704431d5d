// Forms in front of the page: what will be done, what it needs, and what came of it.

import { h } from "./dom.js";

/// - shows: an element between `says` and the fields.
/// - fields: {name, label, value, kind, options, hint, required}; of kind "json", "choice", "secret", or text. Those of kind "json"
///   are handed on as they were typed, once they are JSON.
/// - run: is given the values by name; what it returns is said, and what it throws.
/// - Returns: when the dialog is closed: whether `run` succeeded.
export function offer({ title, says, shows, fields = [], verb, run, staysOpen = true }) {
  const answer = h("p.answer", { role: "status" });
  const button = h("button.main", { type: "submit" }, verb);
  const close = h("button", { type: "button", onclick: () => dialog.close() }, "Close");
  let isDone = false;

  async function submit(event) {
    event.preventDefault();
    if (isDone) return dialog.close();
    button.disabled = true;
    say("asked", "Asking ...");
    try {
      const said = await run(values(form, fields));
      isDone = true;
      if (!staysOpen) return dialog.close();
      say("done", said);
      button.hidden = true;
      close.focus();
    } catch (error) {
      say("refused", error.message);
    } finally {
      button.disabled = false;
    }
  }
  function say(kind, text) {
    answer.dataset.kind = kind;
    answer.replaceChildren(...[text].flat());
  }

  const form = h("form", { method: "dialog", onsubmit: submit },
    h("h2", { id: "dialog-title" }, title), says && h("p", null, says), shows,
    fields.map(control), answer, h("div.buttons", null, button, close));
  const dialog = h("dialog", { "aria-labelledby": "dialog-title" }, form);
  document.body.append(dialog);
  dialog.showModal();
  (form.querySelector("[data-field]") ?? button).focus();
  // A link in the answer leads to another page.
  let isLeft = false;
  const leave = () => {
    isLeft = true;
    dialog.close();
  };
  addEventListener("hashchange", leave);
  return new Promise((resume) => {
    dialog.onclose = () => {
      removeEventListener("hashchange", leave);
      dialog.remove();
      if (isDone && !isLeft) document.dispatchEvent(new Event("flotilla-changed"));
      resume(isDone);
    };
  });
}

function control({ name, label, value = "", kind, options = [], hint, required }) {
  const common = { name, required, "data-field": true };
  const list = options.length && kind !== "choice" ? `options-${name}` : null;
  const input =
    kind === "json" ? h("textarea", { ...common, rows: Math.min(14, value.split("\n").length + 1), spellcheck: "false" }, value)
    : kind === "choice" ? h("select", { ...common, value }, options.map((option) => h("option", null, option)))
    : h("input", { ...common, value, list, type: kind === "secret" ? "password" : "text", autocomplete: "off" });
  return h("label", null, h("span", null, label), input, hint && h("small", null, hint),
    list && h("datalist", { id: list }, options.map((option) => h("option", { value: option }))));
}

function values(form, fields) {
  const found = {};
  for (const { name, kind, label } of fields) {
    found[name] = form.elements[name].value.trim();
    if (kind !== "json") continue;
    try {
      JSON.parse(found[name] || "null");
    } catch (error) {
      throw new Error(`${label} is not JSON: ${error.message}. A string needs double quotes.`);
    }
    found[name] ||= "null";
  }
  return found;
}

let signingIn = null;

/// Asks for a token, once for all requests that lack one. It is kept in this tab and goes with it.
/// - refused: the token that was not taken, if there was one.
export async function signIn(detail, refused) {
  if (sessionStorage.getItem("token") !== refused) return;
  signingIn ??= offer({
    title: "Sign in with a token",
    says: detail,
    fields: [{ name: "token", label: "Token", kind: "secret", required: true, hint: "It is kept only in this tab, until you close the tab." }],
    verb: "Sign in",
    run: ({ token }) => sessionStorage.setItem("token", token),
    staysOpen: false,
  }).finally(() => (signingIn = null));
  await signingIn;
}
