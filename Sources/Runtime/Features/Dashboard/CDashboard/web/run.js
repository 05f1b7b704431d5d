// One run: why it waits, what it has recorded and when, and what can be done to it.

import { get, path, query } from "./api.js";
import { actions, forkFrom } from "./actions.js";
import { h } from "./dom.js";
import { drawGraph, loadGraph } from "./graph.js";
import { attributes, facts, failureText, json, localized, moment, queueName, runBadge, runLink, runTime, section, typeName } from "./parts.js";
import { timeline } from "./timeline.js";

/// Events on a page; a run may have a million.
const limit = 200;

export default {
  every: ({ run }) => (run.finishedAt ? 5000 : 1000),

  async load({ parts: [id], after }, signal) {
    const [run, history] = await Promise.all([
      get(path("workflows", id), signal),
      get(path("workflows", id, "history") + query({ after, limit, values: 1 }), signal),
    ]);
    return { run, history, graph: await loadGraph(run, signal) };
  },

  draw({ run, history, graph }, params) {
    const here = `#/run/${encodeURIComponent(run.id)}`;
    return [
      h("div.title", null, h("h1", null, run.id), runBadge(run), h("div.buttons", null, actions(run))),
      waits(run),
      facts([
        ["Workflow", typeName(run)],
        ["Queue", queueName(run)],
        ["Node", run.owner && `${run.owner}`],
        ["Worker", run.worker],
        ["Build", run.build],
        ["Started", moment(run.startedAt)],
        [run.finishedAt ? "Duration" : "Running for", runTime(run)],
        ["Owners so far", run.epoch > 1 && `${run.epoch}`],
        ["Execution", run.execution > 1 && `${run.execution}`],
        ["Parent", run.parent && runLink(run.parent)],
        ["Fork of", run.forkedFrom],
        ["Attributes", run.attributes && attributes(run.attributes)],
        ["Trace", run.traceparent],
        ["Audit events", history.workflow.deeds?.length && h("ul.plain", null, history.workflow.deeds.map((deed) =>
          h("li", null, `${deed.kind} by ${deed.principal} `, moment(deed.time))))],
      ]),
      run.failure && section("Error", h("p.problem", null, failureText(run.failure))),
      run.warnings && section("Warnings", h("ul.plain", null, run.warnings.map((text) => h("li", null, text)))),
      graph && drawGraph(graph),
      section("History", timeline(run, history.events, params.after, (event) => forkFrom(run, event)),
        h("nav.further", { "aria-label": "More events" },
          params.after && h("a", { href: here }, "First page"),
          history.next && h("a", { href: here + query({ after: history.next }) }, "Next page"))),
      h("div.columns", null,
        section("Input", json(run.input)),
        run.output !== undefined && section("Result", json(run.output))),
      run.checkpoints.length > 0 && section("Checkpoints", run.checkpoints.map((checkpoint) =>
        h("details", { "data-key": checkpoint.key },
          h("summary", null, checkpoint.key, h("span.quiet", null, ` ${checkpoint.count} values, the last `, moment(checkpoint.recordedAt))),
          json(checkpoint.value)))),
    ];
  },
};

/// What keeps it from going on, first.
function waits(run) {
  const reasons = [];
  if (run.cancelRequestedAt && !run.finishedAt) reasons.push(["Cancellation requested ", moment(run.cancelRequestedAt), run.reason && `: ${run.reason}`]);
  if (run.queue?.reason) reasons.push([run.queue.name && `queue ${run.queue.name}: `, localized(run.queue.reason)]);
  for (const wait of run.waits) {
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
  for (const { name, value } of underWay) reasons.push(value?.workerName ? [`worker ${value.workerName} runs '${name}'`] : [`'${name}' is at `, json(value)]);
  if (!reasons.length) return run.finishedAt ? run.reason && h("p.waits.held", null, run.reason) : null;
  return h(run.status === "running" ? "div.waits" : "div.waits.held", null, h("h2", null, "Waiting for"), h("ul", null, reasons.map((reason) => h("li", null, reason))));
}
