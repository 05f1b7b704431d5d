// Finds the page that the address names, draws it, and keeps it up to date.

import { delay, get, may, Problem, setCaller } from "./api.js";
import { signIn } from "./dialogs.js";
import { h, show } from "./dom.js";
import { pages } from "./pages.js";
import { isCritical, problemList } from "./problems.js";

const [content, notice, outage] = ["#content", "#notice", "#outage"].map((id) => document.querySelector(id));
let current = new AbortController();
let shown = null;
/// The address of the content, without its query.
let drawn = null;
let failedSince = null;
/// Where the same can be seen while this node does not answer.
let others = null;

/// "#/run/order-17?after=3" is the page "run" with the parts ["order-17"] and {after: "3"}.
function place() {
  const [address, search = ""] = location.hash.replace(/^#\/?/, "").split(/\?(.*)/s);
  const [name, ...parts] = address.split("/").map(decoded);
  const page = pages.find((page) => page.path === name);
  return { ...Object.fromEntries(new URLSearchParams(search)), page, parts };
}

function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

function showInstead(...nodes) {
  drawn = null;
  show(content, ...nodes);
}

/// - event: tells somebody who goes to another place from one who stays.
async function open(event) {
  current.abort();
  current = new AbortController();
  const { signal } = current;
  const { page, ...params } = place();
  const [address] = location.hash.split("?");
  const isOther = event?.type === "hashchange" && page !== shown;
  shown = page;
  show(outage);
  if (!page) return showInstead(h("h1", null, "There is no such page"), h("a", { href: "#/" }, "To the overview"));
  identified.then(() => page === shown && drawPages(page));
  document.title = [page.title ?? params.parts.join(" "), "Flotilla"].join(" - ");
  const { default: view } = await page.module();
  let isFirst = true;
  let rest = 1000;
  let draw = null;
  document.addEventListener("flotilla-redraw", () => draw?.(), { signal });
  while (!signal.aborted) {
    try {
      const loading = Promise.all([view.load(params, signal), identified]);
      if (!view.showsProblems) explainDelay(loading, signal);
      const [data] = await loading;
      if (signal.aborted) return;
      show(outage);
      rest = view.every(data);
      const update = () => show(content, h("div.page", { "data-key": page.path }, view.draw(data, params)));
      draw = view.around ? () => view.around(data, update) : update;
      draw();
      drawn = address;
      if (isFirst && event?.type === "hashchange") scrollTo(0, 0);
      // So that it is read aloud, and the next key goes there.
      if (isFirst && isOther) content.focus({ preventScroll: true });
      if (!others) findOthers();
      isFirst = false;
      say(null);
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof Problem)) throw error;
      if (isFirst && error.status >= 400 && error.status < 500) {
        return showInstead(h("h1", null, "This cannot be shown"), h("p", null, error.message));
      }
      // The buttons of another run would seem to belong to this one.
      if (drawn !== address) showInstead();
      say(error);
    }
    await pause(failedSince ? 1000 : rest, signal);
  }
}

/// Without a majority, requests for runs take many seconds to fail. The status needs none, and says why.
async function explainDelay(loading, signal) {
  let isPending = true;
  loading.catch(() => {}).then(() => (isPending = false));
  for (await delay(300); isPending && !signal.aborted; await pause(1000, signal)) {
    const status = await get("/v1/status?fleet=1", signal).catch(() => null);
    const problems = status?.fleet.problems.filter(isCritical) ?? [];
    if (isPending && !signal.aborted) show(outage, problems.length > 0 && problemList(problems));
  }
}

/// Until the time is over and somebody can see the page.
function pause(milliseconds, signal) {
  return new Promise((resume) => {
    const finish = () => {
      if (document.hidden && !signal.aborted) return document.addEventListener("visibilitychange", finish, { once: true });
      resume();
    };
    setTimeout(finish, milliseconds);
    signal.addEventListener("abort", resume, { once: true });
  });
}

/// What keeps the page from being up to date, as long as it does.
function say(problem) {
  failedSince = problem ? (failedSince ?? new Date()) : null;
  notice.hidden = !problem;
  if (!problem) return;
  show(notice, `Not updated since ${failedSince.toLocaleTimeString()}: ${problem.message}. Retrying.`,
    problem.status === 0 && others?.map((node) => [" ", h("a", { href: `${location.protocol}//${node.http}/${location.hash}` }, `See it on node ${node.id}`)]));
}

async function findOthers() {
  others = [];
  const { node, nodes } = await get("/v1/status").catch(() => ({ nodes: [] }));
  others = nodes.filter((other) => other.http && other.id !== node).slice(0, 4);
}

function drawPages(open) {
  const links = pages.filter((page) => page.title && may(page.needs));
  show(document.querySelector("#pages"), links.map((page) =>
    h("a", { href: `#/${page.path}`, "aria-current": page === open ? "page" : null }, page.title)));
}

/// Finds out who looks, and what they may do.
async function identify() {
  for (;;) {
    try {
      const caller = await get("/v1/caller");
      setCaller(caller);
      return show(document.querySelector("#who"), caller.name && [`${caller.name} (${caller.role}) `],
        sessionStorage.getItem("token") && h("button", { type: "button", onclick: forget }, "Sign out"));
    } catch (error) {
      if (error.status === 403) {
        // A token that may not even ask that is good for nothing here.
        await signIn(error.message, sessionStorage.getItem("token"));
        return location.reload();
      }
      say(error);
      await delay(1000);
    }
  }
}

function forget() {
  sessionStorage.removeItem("token");
  location.reload();
}

document.querySelector(".skip").onclick = (event) => {
  event.preventDefault();
  content.focus();
};
addEventListener("hashchange", open);
document.addEventListener("flotilla-changed", open);
const identified = identify();
open();
