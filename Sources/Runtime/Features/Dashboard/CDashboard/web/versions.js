// Which versions of workflows there are, and which of them old runs still need.

import { get } from "./api.js";
import { h } from "./dom.js";
import { badge, runsLink, section, table } from "./parts.js";

const needing = (version) => version.needed ?? version.running + version.parked + version.paused;

function state(version, newest) {
  if (!version.nodes.length) return badge("failed", needing(version) ? "missing: runs wait for a node or a worker that has it" : "on no node");
  if (version.current ?? version.version === newest) return badge("completed", "gets new runs");
  return needing(version) ? badge("paused", "old, and still needed") : badge("parked", "old, and needed by no run");
}

export default {
  // The answer takes a scan of all open runs.
  every: () => 15000,

  load: (_, signal) => get("/v1/workflow-versions", signal),

  draw({ versions, builds = [], unavailable }) {
    const needs = (version) => (needing(version) ? (version.nodes.length ? 1 : 2) : 0);
    const isOld = (version) => version.version !== newest(version.type) || !version.nodes.length;
    const newest = (type) => Math.max(...versions.filter((other) => other.type === type).map((other) => other.version));
    return [
      h("h1", null, "Versions"),
      unavailable.length > 0 && h("p.problem", null, `Incomplete, because these clusters do not respond: ${unavailable.join(", ")}`),
      table("Versions of workflows", ["Workflow", "Version", "State", "Nodes", "Running", "Parked", "Paused", "Schedules", "Workers"],
        versions.sort((one, other) => isOld(other) * needs(other) - isOld(one) * needs(one)).map((version) => ({
          key: `${version.type} ${version.version}`,
          cells: [runsLink({ type: version.type }, version.type), version.version, state(version, newest(version.type)),
            version.nodes.join(", ") || "none", version.running, version.parked, version.paused, version.schedules ?? "",
            version.workers ? `${version.workers.length} on ${version.queue}` : ""],
        }))),
      builds.length > 0 && section("Builds", table("Builds of workers", ["Workflow", "Build", "State", "Pinned runs", "Workers"],
        builds.map((build) => ({
          key: `${build.type} ${build.build}`,
          cells: [build.type, build.build,
            build.current ? badge("completed", "gets new runs") : build.needed ? badge("paused", "still needed") : badge("parked", "not needed"),
            build.runs, build.workers.length],
        })))),
    ];
  },
};
