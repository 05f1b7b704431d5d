// The content of an open row: its attempts, its values and its actions.

import { controlButton, forkFrom } from "./actions.js";
import { h } from "./dom.js";
import { emits, pending } from "./emits.js";
import { duration, facts, failureText, json, localized, moment, plural, text } from "./parts.js";

const clock = new Intl.DateTimeFormat(undefined, {
  year: "numeric", month: "short", day: "numeric", hour: "numeric", minute: "2-digit", second: "2-digit", fractionalSecondDigits: 3,
});

const block = (title, ...content) => h("div.block", { "data-key": title }, h("h3", null, title), content);

/// - child: the run that the row has started, if it is known.
export function details(row, view, failure, child) {
  const [{ event, reply }, { run }] = [row, view.history];
  const value = (title, event) => {
    const found = view.values.of(event);
    return block(title, pending(found) || readable(found.value ?? null));
  };
  const isStep = row.kind === "step";
  const record = event && (isStep || row.isMessage) ? view.values.of(event) : {};
  return [
    attempts(row, failure, record?.errors ?? []),
    event?.failure && pending(record),
    h("div.blocks", { "data-key": "values" },
      row.summary && value("Arguments", row.summary),
      event?.bytes > 0 && !event.failure && row.kind !== "child" && value(isStep ? "Result" : "Value", event),
      reply && !reply.failure && value("Reply", reply),
      record?.headers && block("Headers", json(record.headers)),
      ![undefined, ""].includes(row.progress) && block("Progress", json(row.progress)),
      child && block("Input", readable(child.input)),
      child?.output !== undefined && block("Result", readable(child.output))),
    emits(row, view),
    h("div.foot", { "data-key": "foot" },
      facts([
        [row.to === undefined ? "Since" : "Recorded", clock.format(event?.at ?? row.from)],
        ["Status", row.wait && localized(row.wait.description)],
        ["Received", row.isMessage && row.receipt && `after ${duration(row.receipt.at - event.at)}`],
        ["Deadline", event?.deadline && clock.format(Date.parse(event.deadline))],
        ["Next attempt", !run.finishedAt && row.nextAt && moment(row.nextAt)],
        ["Node", event?.owner && `${event.owner}`],
        ["Size", row.kind !== "child" && event?.bytes > 0 && plural(event.bytes, "byte")],
        ["Sender", event?.sender?.[0] !== "~" && event?.sender],
        ["Principal", event?.principal],
      ]),
      h("div.buttons", null, failure && !row.isMessage && controlButton(run, "retry"), isStep && (event || failure) && forkFrom(view, row))),
  ];
}

/// A string of several lines is shown without its escapes.
const readable = (value) => (typeof value === "string" && value.includes("\n") ? h("pre", { tabindex: 0 }, value) : json(value));

/// The engine keeps the errors of only some attempts, including those before an operator's retry.
function attempts(row, failure, kept) {
  const errors = [...kept];
  if (failure) {
    const last = errors.at(-1);
    // A kept message may be cut short.
    const isKept = last && last.attempt === row.attempts && last.type === failure.type && last.message.slice(0, 100) === failure.message.slice(0, 100);
    errors.push({ attempt: row.kind === "step" && row.attempts, durationNanoseconds: row.event?.durationNanoseconds, ...(isKept && errors.pop()), ...failure });
  }
  const missing = (row.attempts ?? 1) - (failure ? 0 : 1) - errors.length;
  if (!errors.length && missing <= 0) return null;
  // An operator's retry starts the count again.
  let [latest, retries] = [0, 0];
  const title = (number) => {
    if (number <= latest) retries++;
    latest = number;
    return `Attempt ${number}${retries ? ` of retry ${retries}` : ""}`;
  };
  const line = (number, what, nanoseconds) =>
    [number && h("b", null, title(number)), what, nanoseconds > 0 && h("span.quiet.short", null, duration(nanoseconds / 1e6))];
  return h("ol.attempts", { "data-key": "attempts" },
    errors.map((error, index) => h("li", null,
      h("p", null, line(error.attempt, h("span.error", null, error.type ? failureText(error) : text(error)), error.durationNanoseconds)),
      error.stack && h("details", { open: !!failure && index === errors.length - 1 }, h("summary", null, "Stack"), h("pre", { tabindex: 0 }, error.stack)))),
    missing > 0 && h("li.quiet", null, `No details of ${plural(missing, errors.length ? "other attempt" : "earlier attempt")}.`),
    !failure && h("li.succeeded", null, h("p", null, line(row.attempts, h("span", null, "succeeded"), row.event.durationNanoseconds))));
}
