// Bulk operations: the buttons that start one for a filter or a selection, and their progress.

import { ask, get, may, object, path, query } from "./api.js";
import { offer } from "./dialogs.js";
import { h } from "./dom.js";
import { badge, capital, facts, moment, plural, runLink, runTime, section, table } from "./parts.js";

const open = ["running", "parked", "paused"];

/// For each action: the statuses that it applies to, and what it does.
const actions = {
  workflows: {
    retry: [["failed"], "Retries each run from the step that failed."],
    pause: [["running", "parked"], "Pauses each run until it is resumed."],
    resume: [["paused"], "Resumes each run."],
    signal: [open, "Each run receives the signal once."],
    cancel: [open, "Requests cancellation. Each workflow may compensate its earlier steps."],
    terminate: [open, "Terminates each run immediately. Nothing is compensated."],
    prune: [["completed", "failed", "terminated", "cancelled", "continued"], "Deletes the runs and their history. This cannot be undone."],
  },
  jobs: {
    retry: [["dead"], "Resets the attempts of each job and sends it again."],
    pause: [["open"], "Nothing is sent until they are resumed."],
    resume: [["paused"], "Each job is sent when it is due."],
    cancel: [["open", "paused"], "They will not be sent."],
    prune: [["delivered", "dead", "cancelled"], "Deletes the jobs. This cannot be undone."],
  },
};

const word = (action) => (action === "prune" ? "delete" : action);
const link = (id, text = id) => h("a.id", { href: `#/bulk/${encodeURIComponent(id)}` }, text);
export const mayStart = (subject) => may(`POST /v1/bulk/${subject}/{action}`);

/// - statuses: those that the matches have.
/// - selected: the runs that were ticked; without any, the buttons act on all matches of the filter.
export function bulkButtons(subject, filter, statuses, selected = [], didStart = () => {}) {
  const present = selected.length ? selected.map((run) => run.status) : statuses;
  const offered = Object.entries(actions[subject]).filter(([, [applies]]) => present.some((status) => applies.includes(status)));
  return mayStart(subject) && offered.length > 0 && [
    h("span.quiet", null, selected.length ? `${selected.length} selected:` : "All matches:"),
    offered.map(([action, [applies]]) => h("button", {
      type: "button", "data-key": action,
      onclick: () => start(subject, action, filter, selected.filter((run) => applies.includes(run.status))).then((isDone) => isDone && didStart()),
    }, capital(word(action)))),
  ];
}

async function start(subject, action, filter, selected) {
  const address = path("bulk", subject, action) + query(selected.length ? { internal: filter.internal } : filter);
  const refuse = (says) => offer({ title: `Nothing to ${word(action)}`, says, verb: "OK", run() {}, staysOpen: false }).then(() => false);
  const { count, asOf, unavailable, message } = await get(address).catch((error) => error);
  if (message) return refuse(message);
  if (unavailable) return refuse(`The count is incomplete, because these clusters do not respond: ${unavailable.join(", ")}`);
  if (!count) return refuse("Nothing matches any more.");
  const title = `${capital(word(action))} ${plural(selected.length || count, subject === "jobs" ? "job" : "run")}`;
  // Pressing the button again after a lost response finds the same operation.
  const id = [...crypto.getRandomValues(new Uint8Array(12))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const fields = action === "signal"
    ? [{ name: "signal", label: "Name", required: true }, { name: "value", label: "Value, in JSON", kind: "json", value: "null" }]
    : ["cancel", "terminate", "pause"].includes(action) ? [{ name: "reason", label: "Reason" }] : [];
  return offer({
    title,
    says: `${actions[subject][action][1]} Whatever starts from now on is left alone.`,
    fields: [...fields, { name: "rate", label: "At most, per second", value: "200", required: true }],
    verb: title,
    async run({ signal, value, reason, rate }) {
      const ids = selected.length ? selected.map((run) => run.id) : undefined;
      const members = Object.entries({ id, ids, all: true, asOf, signal, reason, rate: Number(rate) || 0 });
      await ask("POST", address, { body: object({ ...Object.fromEntries(members.map(([name, member]) => [name, JSON.stringify(member)])), value }) });
      return ["The operation has started. ", link(id, "Show its progress")];
    },
  });
}

export default {
  every: () => 1000,

  load: ({ parts: [id], after }, signal) =>
    get(id ? path("bulk-operations", id) : `/v1/bulk-operations${query({ after, limit: 50 })}`, signal),

  draw: (data, params) => (data.operations ? list(data, params) : one(data)),
};

const name = (operation) => `${capital(word(operation.action))} ${operation.subject}`;

const progress = ({ status, total, done, skipped, failed }) => h("span.progress", null,
  h("progress", { max: Math.max(1, total), value: status === "completed" ? Math.max(1, total) : done + skipped + failed, "aria-label": "Progress" }),
  ` ${done.toLocaleString()} of ${total.toLocaleString()} done`, skipped > 0 && `, ${skipped.toLocaleString()} skipped`,
  failed > 0 && [" ", badge("failed", `${failed.toLocaleString()} failed`)]);

const list = ({ operations, next, unavailable }, params) => [
  h("h1", null, "Bulk operations"),
  unavailable && h("p.problem", null, `Incomplete, because these clusters do not respond: ${unavailable.join(", ")}`),
  table("Bulk operations", ["Status", "Operation", "Selection", "Progress", "Started", "By"], operations.map((operation) => ({
    key: operation.id,
    cells: [badge(operation.status), link(operation.id, name(operation)), operation.selection, progress(operation), moment(operation.startedAt), operation.principal],
  })), "No bulk operations. Start one on the page of runs or jobs."),
  h("nav.further", { "aria-label": "More operations" },
    params.after && h("a", { href: "#/bulk" }, "First page"), next && h("a", { href: `#/bulk${query({ after: next })}` }, "Next page")),
];

const controls = {
  pause: [["running", "parked"], "It changes nothing more until it is resumed."],
  resume: [["paused"], "It continues where it stopped."],
  cancel: [open, "It stops. The changes that it has made stay."],
};

function one(operation) {
  const offered = Object.entries(controls).filter(([verb, [statuses]]) => statuses.includes(operation.status) && may(`POST /v1/bulk-operations/{id}/${verb}`));
  const control = (verb, says) => offer({
    title: `${capital(verb)} this operation`, says, verb: capital(verb), staysOpen: false,
    run: () => ask("POST", path("bulk-operations", operation.id, verb)),
  });
  return [
    h("div.title", null, h("h1", null, name(operation)), badge(operation.status), h("div.buttons", null, offered.map(([verb, [, says]]) =>
      h("button", { type: "button", onclick: () => control(verb, says), "data-key": verb }, capital(verb))))),
    operation.problem && h("p.waits.held", null, operation.finishedAt ? "" : "Waiting: ", operation.problem),
    h("p", null, progress(operation)),
    facts([
      ["Selection", operation.selection], ["Started", moment(operation.startedAt)],
      [operation.finishedAt ? "Duration" : "Running for", runTime(operation)], ["By", operation.principal], ["ID", operation.id],
    ]),
    operation.failures && section("Refused", table("Refused", ["Run", "Reason"], operation.failures.map(({ id, message }) => [runLink(id), message]))),
  ];
}
