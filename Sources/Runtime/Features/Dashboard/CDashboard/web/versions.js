// Which versions of workflows there are, and which of them old runs still need.

import { get } from "./api.js";
import { h } from "./dom.js";
import { badge, runsLink, table } from "./parts.js";

const needing = (version) => version.running + version.parked + version.paused;

function state(version, newest) {
  if (!version.nodes.length) return badge("failed", needing(version) ? "missing: runs wait for a node that has it" : "on no node");
  if (version.version === newest) return badge("completed", "newest");
  return needing(version) ? badge("paused", "old, and still needed") : badge("parked", "old, and needed by no run");
}

export default {
  every: () => 5000,

  load: (_, signal) => get("/v1/workflow-versions", signal),

  draw({ versions, unavailable }) {
    const needs = (version) => (needing(version) ? (version.nodes.length ? 1 : 2) : 0);
    const isOld = (version) => version.version !== newest(version.type) || !version.nodes.length;
    const newest = (type) => Math.max(...versions.filter((other) => other.type === type).map((other) => other.version));
    return [
      h("h1", null, "Versions"),
      unavailable.length > 0 && h("p.problem", null, `Incomplete, because these clusters do not respond: ${unavailable.join(", ")}`),
      table("Versions of workflows", ["Workflow", "Version", "State", "Nodes", "Running", "Parked", "Paused"],
        versions.sort((one, other) => isOld(other) * needs(other) - isOld(one) * needs(one)).map((version) => ({
          key: `${version.type} ${version.version}`,
          cells: [runsLink({ type: version.type }, version.type), version.version, state(version, newest(version.type)),
            version.nodes.join(", ") || "none", version.running, version.parked, version.paused],
        }))),
    ];
  },
};
