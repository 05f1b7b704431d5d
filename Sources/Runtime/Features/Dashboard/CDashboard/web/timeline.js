// The waterfall: the rows of a run over one span of time.

import { h, redraw } from "./dom.js";
import { emitCount } from "./emits.js";
import { eventsMax, instant } from "./history.js";
import { button, duration, failureText, icon, plural, runBadge, runLink, text, typeName } from "./parts.js";
import { details } from "./row-details.js";
import { outcome, shortName } from "./rows.js";
import { rowsAtOnce } from "./run-view.js";

export function timeline(view) {
  const { history } = view;
  const { rows, start, end } = view.visible();
  const shown = rows.slice(start, end);
  const scale = scaleOf(history, shown, start === 0);
  const gap = (word, count, from) => count > 0 && h("li.gap", { "data-key": word },
    button(`Show ${word} rows`, () => view.moveTo(from, 2 * rowsAtOnce)), `${count.toLocaleString()} more`);
  const isFiltered = view.filter.text || view.filter.problems;
  return h("div.waterfall", { "data-key": "waterfall" },
    h("div.axis", null,
      h("span", null, shown.length < rows.length && `${(start + 1).toLocaleString()} to ${end.toLocaleString()} of `, plural(rows.length, "row")),
      h("span.ticks", { "aria-hidden": "true" }, shown.length > 0 && scale.ticks.map((tick) => h("span", null, tick)))),
    h("ol.timeline", null,
      gap("earlier", start, start - rowsAtOnce),
      shown.map((row) => drawRow(row, view, scale)),
      gap("later", rows.length - end, end - rowsAtOnce),
      !rows.length && history.isWhole && h("li.gap", null, isFiltered ? "No row matches." : "No calls are recorded."),
      !history.isWhole && h("li.gap", { "data-key": "rest" }, `The first ${plural(history.events.length, "event")} are loaded.`,
        history.isLoading ? " Loading ..." : button("Load more", () => (history.limit += eventsMax)))));
}

/// The span covers only the drawn rows, so that their bars can be told apart in a long run.
function scaleOf({ run, isWhole, events }, rows, isFirst) {
  const origin = instant(run.startedAt);
  const now = !isWhole ? events.at(-1).at : run.finishedAt ? instant(run.finishedAt) : Date.now();
  const start = Math.min(isFirst ? origin : Infinity, ...rows.map((row) => row.from));
  const end = Math.max(start + 1, ...rows.map((row) => row.to ?? now));
  const share = (time) => Math.min(100, Math.max(0, (100 * (time - start)) / (end - start)));
  return {
    now,
    ticks: [duration(start - origin), ...[0.5, 1].map((part) => `+${duration(part * (end - start))}`)],
    bar: (from, to, state) =>
      h("span.bar", { "data-state": state, style: { left: `min(${share(from)}%, 100% - 3px)`, width: `${share(to) - share(from)}%` } }),
  };
}

function drawRow(row, view, { now, bar }) {
  if (row.kind === "takeover") return h("li.takeover", { "data-key": row.key }, icon("continued"), row.name);
  const { status, note, failure } = outcome(row, view);
  const [isOpen, isRefused] = [view.opened.has(row.key), note === "refused"];
  const to = row.to ?? (isRefused ? row.from : now);
  const took = to - (row.waitedFrom ?? row.from);
  const retracted = [...(row.series?.values() ?? [])].filter((series) => series.retractedAt);
  const began = row.began ?? Math.max(row.from, ...retracted.map((series) => series.retractedAt));
  const summary = row.summary && view.values.of(row.summary)?.value;
  const [name, count] = [shortName(row.nameInHandler ?? row.name), emitCount(row)];
  const ontoggle = ({ target }) => {
    if (!target.isConnected || target.open === view.opened.has(row.key)) return;
    view.opened[target.open ? "add" : "delete"](row.key);
    redraw();
  };
  return h(row.nameInHandler ? "li.row.handled" : "li.row", { "data-key": row.key, "data-kind": row.kind },
    h("details", { open: isOpen, ontoggle },
      h("summary", null,
        h("span.call", null,
          h("span.badge", { "data-status": status }, icon(status)),
          h("span.name", null,
            row.kind !== "step" && row.kind !== name && h("span.kind", null, row.kind, " "), h("bdi", null, name),
            row.occurrence > 0 && h("span.quiet", null, ` #${row.occurrence}`), " ",
            summary !== undefined && h("bdi.gist", null, (typeof summary === "string" ? summary : text(summary)).slice(0, 300)))),
        h("span.notes", null,
          note && h("span.badge", { "data-status": status }, note),
          row.attempts > 1 && h("span.pill.held", null, plural(row.attempts, "attempt")),
          count > 0 && h("span.pill", null, plural(count, row.kind === "checkpoint" ? "value" : "emit"))),
        h("span.track", { "aria-hidden": "true" },
          row.waitedFrom < row.from && bar(row.waitedFrom, row.from, "waiting"),
          row.from < began && row.attempts > 1 && bar(row.from, began, "waiting"),
          retracted.map((series) => bar(series.from, series.retractedAt, "retrying")),
          bar(began, to, status)),
        h("span.took", null, row.waitedFrom < row.from && "≈ ", took > 0 && duration(took)),
        failure && !isOpen && status !== "cancelled" && h("span.why", null, failureText(failure))),
      isOpen && h("div.more", null, row.kind === "child" && row.event && !row.failure && !isRefused
        ? drawChild(row, view, failure) : details(row, view, failure))));
}

function drawChild(row, parent, failure) {
  const { view, problem } = parent.child(row);
  const run = view?.history.run;
  return [
    problem ? h("p.quiet", null, `The child cannot be shown: ${problem}.`) : !run && h("p.quiet", null, "Loading ..."),
    run && [h("p.heading", null, runLink(run.id), h("span", null, typeName(run)), runBadge(run), run.reason), timeline(view)],
    details(row, parent, failure, run),
  ];
}
