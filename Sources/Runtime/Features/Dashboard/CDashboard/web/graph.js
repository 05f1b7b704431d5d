// The drawing of a graph's run: its tasks with their status, and an arrow from each dependency.

import { get, path, Problem } from "./api.js";
import { h } from "./dom.js";
import { box, layout } from "./graph-layout.js";
import { badge, section } from "./parts.js";

/// The status of a run that a task's status looks like. Newer nodes may send others, which look neutral.
const looks = new Map([
  ["done", "completed"], ["running", "running"], ["queued", "queued"], ["retrying", "retrying"], ["paused", "paused"],
  ["failed", "failed"], ["left out", "cancelled"], ["cancelled", "cancelled"],
]);
const look = (word) => looks.get(word) ?? "neutral";
const failuresMax = 20;

/// Returns {tasks} or {problem}, so that the rest of the page does not depend on it; null if the run is not a graph.
export async function loadGraph(run, signal) {
  if (run.type !== "$graph") return null;
  try {
    return await get(path("graphs", run.id), AbortSignal.any([signal, AbortSignal.timeout(5000)]));
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    return { problem: error.message };
  }
}

export function drawGraph({ tasks, problem }) {
  if (!tasks?.length) return section("Graph", h("p.quiet", null, problem ? `The graph cannot be shown: ${problem}` : "No tasks."));
  const { corners, paths, width, height } = cachedLayout(tasks);
  const counts = new Map();
  for (const task of tasks) counts.set(status(task), (counts.get(status(task)) ?? 0) + 1);
  const failed = tasks.filter((task) => task.status === "failed");
  // In reading order, for screen readers.
  const order = [...tasks.keys()].sort((a, b) => corners[a].x - corners[b].x || corners[a].y - corners[b].y);
  // With a key, the drawing keeps its scroll position when the sections above it change.
  return h("section", { "data-key": "graph", "aria-label": "Graph" }, h("h2", null, "Graph"),
    h("p.counts", null, [...counts].map(([word, count]) => badge(look(word), `${count} ${word}`))),
    h("div.graph", { tabindex: 0, role: "group", "aria-label": "Tasks and their dependencies" },
      h("div", { style: { width: `${width}em`, height: `${height}em` } },
        h("svg", { viewBox: `0 0 ${width} ${height}`, "aria-hidden": "true" }, paths.map((d) => d && h("path", { d }))),
        h("ul.plain", null, order.map((index) => drawTask(tasks[index], corners[index]))))),
    // A failed task may be scrolled out of sight.
    failed.slice(0, failuresMax).map((task) => h("p.problem", null, h("bdi", null, task.name), task.reason && `: ${task.reason}`)),
    failed.length > failuresMax && h("p.quiet", null, `${failed.length - failuresMax} more tasks failed.`));
}

/// An older node calls a task running as soon as its dependencies are done.
const status = (task) =>
  task.status === "running" && task.queued > 0 && task.queued >= (task.count ?? 0) - (task.done ?? 0) - (task.failed ?? 0)
    ? "queued" : `${task.status}`;

function drawTask(task, { x, y }) {
  const word = status(task);
  const progress = task.count !== undefined && `${task.done ?? 0} of ${task.count}` + (task.failed ? `, ${task.failed} failed` : "");
  const title = [
    task.name, word, progress, task.queue && `waits for a worker of queue ${task.queue}`, task.reason,
    task.after?.length && `after ${task.after.join(", ")}`,
  ].filter(Boolean).join("\n");
  const style = { left: `${x}em`, top: `${y}em`, width: `${box.width}em`, height: `${box.height}em` };
  return h("li", { "data-look": look(word), "data-status": word, title, style },
    h("bdi", null, task.name), h("span", null, badge(look(word), word), progress && h("span.quiet", null, ` ${progress}`)));
}

let cached = {};

/// The page is drawn every second, and a graph's shape never changes.
function cachedLayout(tasks) {
  const key = JSON.stringify(tasks.map((task) => [task.name, task.after]));
  if (cached.key !== key) cached = { key, value: layout(tasks) };
  return cached.value;
}
