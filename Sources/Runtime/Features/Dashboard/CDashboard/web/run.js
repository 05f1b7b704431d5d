// One run: why it waits, what it has recorded and when, and what can be done to it.

import { get, path, Problem } from "./api.js";
import { actions } from "./actions.js";
import { h } from "./dom.js";
import { drawGraph, loadGraph } from "./graph.js";
import { baseID } from "./history.js";
import { handlers, keepPlace, toolbar } from "./navigation.js";
import { attributes, facts, json, moment, plural, queueName, runBadge, runLink, runTime, section, typeName } from "./parts.js";
import { isInternalKey } from "./rows.js";
import { status } from "./run-status.js";
import { RunView } from "./run-view.js";
import { timeline } from "./timeline.js";

let latest = null;

export default {
  every: ({ view }) => (view.history.isLoading ? 0 : view.history.run.finishedAt && !view.isLoading ? 5000 : 1000),

  async load({ parts: [id] }, signal) {
    const view = (latest = latest && latest.history.id === id ? latest : new RunView(id));
    await view.update(signal);
    const { run } = view.history;
    return { view, graph: await loadGraph(run, signal), newest: await newestExecution(run, signal) };
  },

  around: ({ view }, update) => keepPlace(view, update),

  draw({ view, graph, newest }) {
    const { run, deeds } = view.history;
    const checkpoints = run.checkpoints.filter(({ key }) => view.filter.internal || !isInternalKey(key));
    return [
      h("div.title", null, h("h1", null, run.id), runBadge(run), h("div.buttons", null, actions(run))),
      status(view),
      facts([
        ["Workflow", typeName(run)],
        ["Queue", queueName(run)],
        ["Node", run.owner && `${run.owner}`],
        ["Worker", run.worker],
        ["Build", run.build],
        ["Started", moment(run.startedAt)],
        [run.finishedAt ? "Duration" : "Running for", runTime(run)],
        ["Owners so far", run.execution === 1 && run.epoch > 1 && `${run.epoch}`],
        ["Execution", executions(run, newest)],
        ["Parent", run.parent && runLink(run.parent)],
        ["Fork of", run.forkedFrom],
        ["Attributes", run.attributes && attributes(run.attributes)],
        ["Trace", run.traceparent],
        ["Audit events", deeds?.length && h("ul.plain", null, deeds.map((deed) =>
          h("li", null, `${deed.kind} by ${deed.principal} `, moment(deed.time))))],
      ]),
      run.warnings && section("Warnings", h("ul.plain", null, run.warnings.map((text) => h("li", null, text)))),
      graph && drawGraph(graph),
      h("section.history", { "data-key": `history ${run.id}`, "aria-label": "History", ...handlers(view) }, toolbar(view), timeline(view)),
      h("div.columns", null,
        section("Input", json(run.input)),
        run.output !== undefined && section("Result", json(run.output))),
      checkpoints.length > 0 && section("Checkpoints", checkpoints.map((checkpoint) =>
        h("details", { "data-key": checkpoint.key },
          h("summary", null, checkpoint.key, h("span.quiet", null, ` ${plural(checkpoint.count, "value")}, the last `, moment(checkpoint.recordedAt))),
          json(checkpoint.value)))),
    ];
  },
};

/// The newest execution has no number in its ID, so a link to the next one depends on which that is.
async function newestExecution(run, signal) {
  if (run.status !== "continued") return null;
  try {
    return (await get(path("workflows", baseID(run), "history") + "?limit=1", signal)).workflow.execution;
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    return null;
  }
}

function executions(run, newest) {
  const [{ execution }, isFormer] = [run, run.status === "continued"];
  const link = (number, text) => runLink(number === newest ? baseID(run) : `${baseID(run)}~${number}`, text);
  return (execution > 1 || isFormer) && h("nav.heading", { "aria-label": "Executions" },
    h("span", null, `${execution}`, newest && ` of ${newest}`),
    execution > 1 && link(execution - 1, "Previous"), isFormer && [link(execution + 1, "Next"), link(newest, "Latest")]);
}
