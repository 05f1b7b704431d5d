// The tool calls of a run's agents that wait for approval, and the buttons that answer them.

import { current } from "./actions.js";
import { ask, path } from "./api.js";
import { offer } from "./dialogs.js";
import { h } from "./dom.js";
import { instant } from "./history.js";
import { button, moment, runTime, text } from "./parts.js";

/// A request follows its checkpoint closely, so the search for it fetches few values at a time.
const valuesAtOnce = 50;
const closed = "This request was already answered, has expired or was withdrawn.";

/// Returns {wait, tool, id, key, token} if a wait is that of an approval.
export function approvalOf(run, wait) {
  const [, tool, id] = (wait.reason === "awakeable" && /(?:^|\/)approval:(.*):([0-9a-f]{32})#\d+$/s.exec(wait.name)) || [];
  const checkpoint = id && run.checkpoints.find(({ key }) => key === `approval:${id}`);
  return checkpoint && { wait, tool, id, key: checkpoint.key, token: checkpoint.value };
}

/// The run still lists the wait of a withdrawn request, but not the condition that the SDK holds beside it.
const awaited = (run) => run.waits.map((wait) => approvalOf(run, wait)).filter((approval) =>
  approval?.token && run.waits.some(({ name }) => name.endsWith(`flotilla.approval:${approval.id}`)));

export function approvals(view) {
  const { run, events } = view.history;
  let open = awaited(run);
  if (open.length && run.status !== "running") {
    // Until the run continues, it takes no answer and notices no timeout.
    const messages = new Set(events.filter(({ kind }) => kind === "message").map(({ name }) => name));
    open = open.filter(({ wait }) => !messages.has(`awakeable/${wait.name}`) && !(Date.parse(wait.until) < Date.now()));
  }
  if (!open.length) return null;
  const { found, problem } = findRequests(view, open);
  return open.sort((a, b) => instant(a.wait.since) - instant(b.wait.since)).map((approval) => {
    const { wait, tool, key, token } = approval;
    const request = found.get(key);
    return h("div.waits.held.approval", { "data-key": key },
      h("h2", null, "Waiting for approval of ", h("bdi", null, visible(tool))),
      h("p.quiet", null, "Asked ", runTime({ startedAt: wait.since }), " ago", wait.until && [", expires ", moment(wait.until)]),
      request ? argumentsOf(request) : problem ? h("p.problem", null, `The arguments cannot be shown: ${problem}`) : h("p.quiet", null, "Loading ..."),
      // The token alone permits an answer, and readers get it masked.
      !token.endsWith("*") && h("div.buttons", null,
        request && button("Approve", () => answer(run, approval, request, true)), button("Deny", () => answer(run, approval, request, false))));
  });
}

/// Returns the `approval_request` events by the keys of their checkpoints, and the `problem` of the others once they are not loading.
function findRequests({ history, values }, open, searchesAll = false) {
  const keys = new Set(open.map(({ key }) => key));
  const [sought, found] = [new Set(searchesAll ? keys : []), new Map()];
  if (searchesAll) keys.clear();
  let [unknown, problem] = [0, null];
  for (const event of history.events) {
    if (event.kind !== "checkpoint") continue;
    if (keys.delete(event.name)) sought.add(event.name);
    // Steps emit most events, but only those that are named after a request emit one.
    if (!sought.size || event.name !== "$stream/agent" || event.retraction || (event.source && !event.source.step.includes("request:"))) continue;
    const record = values.of(event);
    const key = record?.value?.type === "approval_request" && `approval:${record.value.id}`;
    if (sought.delete(key)) found.set(key, record.value);
    problem ??= record?.problem;
    if ((!record || record.problem) && ++unknown === valuesAtOnce) break;
  }
  // A fork keeps its source's request, and writes the checkpoint again after it.
  if (!searchesAll && !unknown && found.size < open.length) return findRequests({ history, values }, open, true);
  if (!unknown && !history.isLoading) problem = history.isWhole ? "the run's stream lacks the request" : "load the rest of the history first";
  return { found, problem };
}

/// Escapes the characters that are invisible or reorder text, which could disguise what is approved.
const visible = (string) => string.replace(/(?!\n)[\p{Cc}\p{Cf}\p{DI}\p{Zl}\p{Zp}]/gu, (character) =>
  character.split("").map((unit) => "\\u" + unit.charCodeAt(0).toString(16).padStart(4, "0")).join(""));

const argumentsOf = (request) => (request.arguments === null || request.arguments === undefined
  ? h("p", null, "The call has no arguments.")
  : h("pre", { tabindex: 0, "aria-label": "Arguments" }, visible(text(request.arguments))));

const answer = (run, { tool, id }, request, isApproved) => offer({
  title: [isApproved ? "Approve " : "Deny ", h("bdi", null, visible(tool))],
  says: isApproved ? "The agent makes this call. An approval cannot be taken back." : "The agent continues without this call.",
  shows: request && argumentsOf(request),
  fields: isApproved ? [] : [{ name: "reason", label: "Reason", hint: "It is optional, and the model receives it." }],
  verb: isApproved ? "Approve" : "Deny",
  async run({ reason }) {
    // The engine would accept an answer to a withdrawn request, without effect.
    const token = awaited(await current(run)).find((approval) => approval.id === id)?.token;
    if (!token) throw new Error(closed);
    await ask("POST", path("awakeables", token), { body: JSON.stringify(reason ? { reject: reason } : { value: isApproved }) }).catch((error) => {
      throw error.status === 409 ? new Error(closed) : error;
    });
    return isApproved ? "The call is approved." : "The call is denied.";
  },
});
