// What the nodes have counted, as rates over the last minutes.

import { h } from "./dom.js";

const memory = 5 * 60_000;
const samples = [];

/// - machines: what each node says of itself.
/// - Returns: lists of {age, value} between one look and the next; without those in which nothing was counted.
export function measure(machines) {
  const now = performance.now();
  samples.push({ now, nodes: new Map(machines.map((machine) => [machine.node, machine])) });
  while (samples[0].now < now - memory) samples.shift();
  const pairs = samples.slice(1).map((to, index) => ({ from: samples[index], to, age: now - to.now }));
  return {
    steps: pairs.map(({ from, to, age }) => ({ age, value: (1000 * rise(from, to, "checkpoints")) / (to.now - from.now) })),
    latency: pairs.filter(({ from, to }) => rise(from, to, "quorumRounds"))
      .map(({ from, to, age }) => ({ age, value: (1000 * rise(from, to, "quorumSeconds")) / rise(from, to, "quorumRounds") })),
  };
}

/// Of all nodes together. One that was started anew has counted from 0.
function rise(from, to, name) {
  return [...to.nodes].reduce((sum, [node, machine]) => {
    const before = from.nodes.get(node)?.[name];
    return before === undefined ? sum : sum + machine[name] - (before <= machine[name] ? before : 0);
  }, 0);
}

/// - written: makes a text of a value.
export function chart(title, points, written) {
  const most = Math.max(0, ...points.map((point) => point.value));
  const span = Math.max(60_000, points[0]?.age ?? 0);
  const line = points.map(({ age, value }) => `${(300 * (1 - age / span)).toFixed(1)},${(39 - (37 * value) / (most || 1)).toFixed(1)}`);
  return h("section.chart", { "aria-label": title }, h("h2", null, title),
    points.length
      ? [h("p", null, h("b", null, written(points.at(-1).value)), h("span.quiet", null, ` recent peak: ${written(most)}`)),
          h("svg", { viewBox: "0 0 300 40", preserveAspectRatio: "none", "aria-hidden": "true" },
            h("polyline", { points: line.join(" "), "vector-effect": "non-scaling-stroke" }))]
      : h("p.quiet", null, samples.length > 1 ? "No activity." : "Waiting for the next sample."));
}
