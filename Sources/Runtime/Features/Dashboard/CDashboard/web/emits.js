// The values that a row wrote to streams and checkpoints, in one block for each stream and attempt.

import { h, redraw } from "./dom.js";
import { button, checkbox, plural, text } from "./parts.js";

const valuesAtOnce = 2000;
const bytesAtOnce = 200_000;

const written = (row) => [...(row.series?.values() ?? [])].filter((series) => !series.isSummary && series.events.length);

export const emitCount = (row) => written(row).reduce((sum, series) => sum + (series.retractedAt ? 0 : series.events.length), 0);

/// Stands in for a value that has not arrived.
export const pending = (found) =>
  !found ? h("p.quiet", null, "Loading ...") : found.problem && h("p.problem", null, `The value cannot be shown: ${found.problem}`);

export const emits = (row, view) => written(row).map((series) => {
  const { events, retractedAt } = series;
  const key = `${row.key} ${series.key}`;
  if (!view.blocks.has(key)) view.blocks.set(key, { first: earlier(events, events.length), joins: row.kind === "step" || events.length > 20 });
  const block = view.blocks.get(key);
  const change = (members) => {
    Object.assign(block, members);
    redraw();
  };
  const start = Math.max(0, events.findIndex((event) => event.occurrence >= block.first));
  const found = events.slice(start).map((event) => view.values.of(event));
  const all = found.filter((record) => record?.value !== undefined).map((record) => record.value);
  const isClosed = series.isStream && all.at(-1)?.$closed === true;
  const values = isClosed ? all.slice(0, -1) : all;
  // The agent adapters wrap each piece of an answer.
  const pieces = values.map((value) => (value?.type === "text" ? value.text : value));
  const isText = series.isStream && values.length > 1 && pieces.every((piece) => typeof piece === "string");
  const dropped = found.filter((record) => record?.isDropped).length;
  const failed = found.find((record) => record?.problem);
  return h(retractedAt ? "div.block.retracted" : "div.block", { "data-key": key },
    h("div.heading", null,
      h("h3", null, series.isStream ? "Emitted to " : "Checkpoint ", h("bdi", null, series.label)),
      h("span.quiet", null, start > 0 && `the last ${found.length.toLocaleString()} of `, plural(events.length - isClosed, "value")),
      retractedAt && h("span.pill.held", null, "retracted"), isClosed && h("span.pill", null, "closed"),
      dropped > 0 && h("span.pill", null, `${dropped.toLocaleString()} dropped`),
      start > 0 && button("Show earlier values", () => change({ first: earlier(events, start) })),
      isText && checkbox("Join as text", block.joins, (joins) => change({ joins }))),
    values.length > 0 && h("pre.emitted", { tabindex: 0 }, isText && block.joins ? pieces.join("") : values.map((value) => text(value)).join("\n")),
    (failed || !found[0]) && pending(failed));
});

/// Returns the number of the first value of the portion that ends before an index.
function earlier(events, end) {
  let start = end;
  for (let bytes = 0; start > 0 && end - start < valuesAtOnce && bytes < bytesAtOnce;) bytes += events[--start].bytes;
  return events[start].occurrence;
}
