// The page keeps only the chat's ID. After a reload, the stream rebuilds the rest.
const chat = new URLSearchParams(location.search).get("chat") ?? crypto.randomUUID();
history.replaceState(null, "", `?${new URLSearchParams({ chat })}`);

const [log, status, dashboard, form, input] =
  ["#log", "#status", "#dashboard", "form", "input"].map((selector) => document.querySelector(selector));
const pause = () => new Promise((resolve) => setTimeout(resolve, 500));

// Text is never parsed as HTML, because it comes from a user or a model.
function add(className, textContent, parent = log, tag = "div") {
  return parent.appendChild(Object.assign(document.createElement(tag), { className, textContent }));
}

// A repeated request has no second effect, so it waits for the server to come back.
async function put(path, body) {
  const request = { method: "PUT", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  for (; ; await pause()) {
    const response = await fetch(`/chats/${encodeURIComponent(chat)}${path}`, request).catch(() => null);
    if (!response || [502, 503, 504].includes(response.status)) continue;
    const result = await response.json().catch(() => undefined);
    if (!response.ok) throw new Error(result?.detail ?? `The server has answered with status ${response.status}.`);
    if (result !== undefined) return result;
  }
}

function show({ value, attemptId }) {
  switch (value.type) {
    case "question":
    case "failure":
      add(value.type, value.text);
      break;
    case "text":
      if (log.lastChild?.dataset.attempt !== attemptId) add("answer", "").dataset.attempt = attemptId;
      log.lastChild.append(value.text);
      break;
    case "tool_result":
      add("tool", `${value.name} → ${value.result}`).dataset.attempt = attemptId;
      break;
    case "approval_request": {
      const choice = add("choice", "", add("approval", `Refund order ${value.arguments.order}?`));
      choice.id = value.id;
      choice.parentElement.dataset.attempt = attemptId;
      for (const [label, approved] of [["Approve", true], ["Deny", false]]) {
        add(label.toLowerCase(), label, choice, "button").onclick = () => {
          choice.inert = true;
          put(`/approvals/${value.id}`, { approved }).finally(() => (choice.inert = false));
        };
      }
      break;
    }
    case "approval_answer":
      document.getElementById(value.id).textContent = value.approved ? "Approved" : "Not approved";
      if (!log.querySelector(".choice button")) for (const note of log.querySelectorAll(".queued")) note.remove();
  }
}

function retract({ attemptId }) {
  for (const element of [...log.children]) if (element.dataset.attempt === attemptId) element.remove();
}

let warning, run;

async function follow(after) {
  const addresses = await put("");
  // A position belongs to one run, and the server may have lost its data.
  if (addresses.run !== run) [run, after, log.textContent] = [addresses.run, undefined, ""];
  dashboard.href = addresses.dashboard;
  const source = new EventSource(addresses.stream + (after ? `&after=${encodeURIComponent(after)}` : ""));
  for (const [name, apply] of [["message", show], ["retraction", retract]]) {
    source.addEventListener(name, ({ data }) => {
      const change = JSON.parse(data);
      after = change.position;
      apply(change);
    });
  }
  source.onopen = () => {
    clearTimeout(warning);
    warning = null;
    status.textContent = "Connected";
  };
  source.addEventListener("end", () => {
    source.close();
    status.textContent = "Ended";
    form.inert = true;
  });
  // An expired token and a crash both break the connection. EventSource itself would retry with the old token.
  source.onerror = () => {
    source.close();
    warning ??= setTimeout(() => (status.textContent = "Reconnecting…"), 1500);
    pause().then(() => follow(after));
  };
}

async function showPause() {
  const response = await fetch(`/chats/${encodeURIComponent(chat)}/status`).catch(() => null);
  document.querySelector("#paused").hidden = (await response?.json().catch(() => null)) !== "paused";
  setTimeout(showPause, 2000);
}

form.onsubmit = async (event) => {
  event.preventDefault();
  form.inert = true;
  await put(`/questions/${crypto.randomUUID()}`, { text: input.value }).finally(() => (form.inert = false));
  if (log.querySelector(".choice button")) add("tool queued", "Your message is answered after your decision.");
  form.reset();
  input.focus();
};
addEventListener("unhandledrejection", (event) => {
  event.preventDefault();
  add("failure", event.reason.message);
});
follow().then(showPause);
