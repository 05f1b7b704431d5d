// The fleet's problems, as the node derives them.

import { h } from "./dom.js";
import { icon } from "./parts.js";

/// Further problems of one code are only counted.
const few = 5;

const runs = (status) => (type) => "#/runs?" + new URLSearchParams(type === "(other)" ? { status } : { status, type });
/// The page that has more about a problem's subject.
const pages = {
  queue_without_workers: () => "#/workers",
  service_degraded: (name) => `#/services/${encodeURIComponent(name)}`,
  runs_parked: runs("parked"),
  runs_paused: runs("paused"),
  runs_failed: runs("failed"),
};

export const isCritical = (problem) => problem.severity === "critical";

export function problemList(problems) {
  const codes = [...new Set(problems.map((problem) => problem.code))];
  return h(problems.some(isCritical) ? "div.waits.held.critical" : "div.waits.held", null, h("h2", null, "Needs attention"), codes.map((code) => {
    const same = problems.filter((problem) => problem.code === code);
    return h("ul.problems", { "data-key": code },
      same.slice(0, few).map(({ severity, subject, message }) => h("li", { "data-severity": severity },
        icon(severity === "critical" ? "failed" : "warning"), message[0].toUpperCase() + message.slice(1),
        pages[code] && [". ", h("a", { href: pages[code](subject) }, "Show")])),
      same.length > few && h("li", null, `and ${(same.length - few).toLocaleString()} more`),
      h("li.remedy", null, same[0].remedy, " Runbook: ", h("code", null, same[0].runbook)));
  }));
}
