// Why a run has failed, is paused or waits, and what can be done about that.

import { acceptButton, controlButton, forkFrom, redoneSteps } from "./actions.js";
import { approvalOf, approvals } from "./approvals.js";
import { h } from "./dom.js";
import { keyOf } from "./history.js";
import { button, capital, failureText, localized, moment, runLink, runTime, text } from "./parts.js";
import { ownWaits } from "./rows.js";

const differencePrefix = "nondeterminism: ";
const waitsMax = 10;

export function status(view) {
  const { run } = view.history;
  return h("div", { "data-key": "status" }, run.failure && failed(run, view), run.status === "paused" && paused(run), approvals(view), waits(run));
}

function failed(run, view) {
  // The step of an agent's call names the error's class in its message.
  const cause = `${run.failure.type}: ${run.failure.message}`;
  const isCause = ({ failure }) => (failure.message ? cause.includes(failure.message) : failure.type === run.failure.type);
  const redone = redoneSteps(run);
  // A retry may redo no step, as after compensation. An equal text is then only a hint.
  const causes = new Set((redone.length ? redone : run.failedSteps).filter(isCause).map((each) => keyOf("step", each)));
  // A fork from a later one would keep the earlier failures.
  const [step] = view.rows.filter((row) => row.event && causes.has(row.key)).sort((a, b) => a.event.index - b.event.index);
  const isKnown = step && redone.length > 0;
  return h("div.waits.critical", null,
    h("h2", null, isKnown ? ["Error in step ", h("bdi", null, step.name)] : "Error"),
    h("p.cause", null, failureText(run.failure)),
    step && !isKnown && h("p", null, "Step ", h("bdi", null, step.name), " has failed with the same text."),
    h("div.buttons", null, controlButton(run, "retry"), isKnown && forkFrom(view, step), step && button("Show the step", () => view.reveal(step))));
}

function paused(run) {
  const resume = controlButton(run, "resume");
  if (!run.reason?.startsWith(differencePrefix)) {
    return h("div.waits.held", null, h("h2", null, "Paused"), run.reason && h("p.cause", null, run.reason), h("div.buttons", null, resume));
  }
  // A reason of another form is shown whole.
  const reason = run.reason.slice(differencePrefix.length);
  const [, difference = reason, remedy, effect, stack] =
    /^(.*); (.*?, then resume the run\.) If the change is intended, 'workflow resume --accept' ([^\n]*)\n?(.*)$/s.exec(reason) ?? [];
  const accepting = effect && `Accepting the change ${effect}.`;
  return h("div.waits.held", null,
    h("h2", null, "Paused: the code differs from the history"),
    h("p.cause", null, difference), stack && h("pre", { tabindex: 0 }, stack),
    remedy && h("p", null, capital(remedy), " ", accepting),
    h("div.buttons", null, resume, acceptButton(run, accepting)));
}

/// What keeps it from going on, first.
function waits(run) {
  const reasons = [];
  if (run.cancelRequestedAt && !run.finishedAt) reasons.push(["Cancellation requested ", moment(run.cancelRequestedAt), run.reason && `: ${run.reason}`]);
  if (run.queue?.reason) reasons.push([run.queue.name && `queue ${run.queue.name}: `, localized(run.queue.reason)]);
  for (const wait of ownWaits(run)) {
    if (wait.reason === "paused" || approvalOf(run, wait)) continue;
    const isChild = wait.reason === "child" || wait.reason === "delivery";
    reasons.push([
      localized(wait.description), isChild && [" ", runLink(wait.name, "Open")],
      wait.since && h("span.quiet", null, " for ", runTime({ startedAt: wait.since })),
      wait.until && h("span.quiet", null, ", ends ", moment(wait.until)),
      wait.reason === "worker" && [" ", h("a", { href: "#/workers" }, "Show workers")],
    ]);
  }
  // The progress of an attempt stays on record after the attempt has failed.
  const hasFailed = ({ name, occurrence, attempt }) =>
    run.failedSteps.some((step) => step.name === name && step.occurrence === occurrence && (!step.nextAt || step.attempts >= attempt));
  const underWay = run.finishedAt ? [] : run.progress.filter((step) => !hasFailed(step));
  for (const { name, value } of underWay) reasons.push(value?.workerName ? [`worker ${value.workerName} runs '${name}'`] : [`'${name}' is at `, h("code", null, text(value).slice(0, 300))]);
  if (!reasons.length) return run.finishedAt ? run.reason && h("p.waits.held", null, run.reason) : null;
  return h(run.status === "running" ? "div.waits" : "div.waits.held", null, h("h2", null, "Waiting for"), h("ul", null, reasons.slice(0, waitsMax).map((reason) => h("li", null, reason))),
    reasons.length > waitsMax && h("span.quiet", null, `and ${(reasons.length - waitsMax).toLocaleString()} more`));
}
