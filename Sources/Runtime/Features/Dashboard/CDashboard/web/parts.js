// What several pages show.

import { Digits } from "./api.js";
import { h } from "./dom.js";

const shapes = {
  running: "M6 1a5 5 0 1 0 5 5M8.5 3.5 11 1",
  completed: "M1 6.5 4.5 10 11 2.5",
  failed: "M2 2l8 8M10 2l-8 8",
  paused: "M4 1.5v9M8 1.5v9",
  parked: "M1.5 1.5h9v9h-9z",
  cancelled: "M6 1a5 5 0 1 0 0 10A5 5 0 0 0 6 1M2.5 2.5l7 7",
  terminated: "M3 3h6v6H3zM4.5 4.5h3v3h-3z",
  continued: "M1 6h9M6.5 2.5 10 6 6.5 9.5",
  neutral: "M6 2a4 4 0 1 0 0 8 4 4 0 0 0 0-8",
  queued: "M1.5 2.5h9M1.5 6h9M1.5 9.5h5",
  retrying: "M2 3.5A4.7 4.7 0 1 1 1.5 7.5M1.5 1v3h3",
  waiting: "M6 1a5 5 0 1 0 0 10A5 5 0 0 0 6 1M6 3.8V6l1.5 1",
  message: "M1 2h10v8H1zM1.5 3 6 6.5 10.5 3",
  warning: "M6 1 11.5 11H.5zM6 4.5v3M6 9v.5",
};

export const statuses = Object.keys(shapes).filter((name) => !["neutral", "queued", "retrying", "waiting", "message", "warning"].includes(name));

export const icon = (name) =>
  h("svg.icon", { viewBox: "0 0 12 12", "aria-hidden": "true" }, h("path", { d: shapes[name] ?? shapes.parked }));

/// A status by shape, colour and word.
export const badge = (status, word = status) => h("span.badge", { "data-status": status }, icon(status), word);

export const button = (label, onclick) => h("button", { type: "button", onclick, "data-key": label }, label);

export const checkbox = (label, checked, change) =>
  h("label.pick", { "data-key": label }, h("input", { type: "checkbox", checked, onchange: ({ target }) => change(target.checked) }), label);

export const runLink = (id, text = id) => h("a.id", { href: `#/run/${encodeURIComponent(id)}` }, text);

export const runsLink = (filter, text) => h("a", { href: "#/runs?" + new URLSearchParams(filter) }, text);

export const typeName = (run) => [run.type, h("span.quiet", null, ` v${run.version}`)];

export const capital = (text) => text[0].toUpperCase() + text.slice(1);

/// A queued run is running for the API, and its queue says why it waits.
export const runBadge = (run) => (run.status === "running" && run.queue?.reason ? badge("queued") : badge(run.status));

export const queueName = ({ queue }) => queue?.name && [queue.name, queue.key && h("span.quiet", null, ` key ${queue.key}`)];

// MARK: Times

const units = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["min", 60_000],
  ["s", 1_000],
  ["ms", 1],
];

/// Such as "2 h 5 min".
export function duration(milliseconds) {
  const total = Math.max(0, milliseconds);
  if (total < 1) return total === 0 ? "0 ms" : `${Math.max(1, Math.round(total * 1000))} µs`;
  if (total < 10_000 && total >= 1_000) return `${Math.round(total / 100) / 10} s`;
  const first = units.findIndex(([, size]) => total >= size);
  const [[name, size], next] = [units[first], units[first + 1]];
  const count = Math.floor(total / size);
  const rest = next && first < 3 ? Math.floor((total % size) / next[1]) : 0;
  return `${count} ${name}` + (rest ? ` ${rest} ${next[0]}` : "");
}

/// A moment as it is said now; the whole of it is its title.
export function moment(text) {
  const distance = Math.round((Date.parse(text) - Date.now()) / 1000) * 1000;
  const short = distance > 0 ? `in ${duration(distance)}` : distance === 0 ? "now" : `${duration(-distance)} ago`;
  return h("time", { datetime: text, title: new Date(text).toLocaleString() }, short);
}

/// What the node says, with its moments as they are written here.
export const localized = (text) =>
  text.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, (time) => new Date(time).toLocaleString());

export const plural = (count, name) => `${count.toLocaleString()} ${name}${count === 1 ? "" : "s"}`;

/// How long a run took, or has taken.
export const runTime = (run) =>
  h("span.short", null, duration((run.finishedAt ? Date.parse(run.finishedAt) : Date.now()) - Date.parse(run.startedAt)));

// MARK: Tables

const isEmpty = (cell) => !cell && cell !== 0 || (Array.isArray(cell) && cell.every(isEmpty));

/// - columns: texts; rows: lists of cells, or {key, cells}, or nothing while they are not known. Columns without anything in them are left out. On narrow
///   screens each row is a block, its cells after their columns' names.
export function table(name, columns, rows, empty = "Nothing.") {
  if (!rows?.length) return h("p.quiet", null, rows ? empty : "...");
  const shown = columns.map((_, index) => rows.some((row) => !isEmpty((row.cells ?? row)[index])));
  return h("table", { role: "table", "aria-label": name },
    h("thead", { role: "rowgroup" },
      h("tr", { role: "row" }, columns.filter((_, index) => shown[index]).map((column) => h("th", { scope: "col", role: "columnheader" }, column)))),
    h("tbody", { role: "rowgroup" }, rows.map((row) => {
      const cells = row.cells ?? row;
      return h("tr", { role: "row", "data-key": row.key }, cells.map((cell, index) =>
        shown[index] && h("td", { role: "cell", "data-column": columns[index] }, cell)));
    })));
}

export const section = (title, ...content) => h("section", { "aria-label": title }, h("h2", null, title), content);

/// Pairs of names and values; pairs without a value are left out.
export const facts = (pairs) =>
  h("dl.facts", null, pairs.filter(([, value]) => value !== undefined && value !== null && value !== false && value !== "")
    .map(([name, value]) => h("div", null, h("dt", null, name), h("dd", null, value))));

export const attributes = (values) =>
  Object.entries(values ?? {}).map(([name, value]) => h("span.tag", null, `${name}=${value}`));

// MARK: JSON

/// JSON with as many lines as it needs, and all digits of its numbers.
export function text(value, indent = "") {
  const inner = indent + "  ";
  if (value instanceof Digits) return value.text;
  if (value === null || typeof value !== "object") return JSON.stringify(value);
  const members = Array.isArray(value)
    ? value.map((element) => text(element, inner))
    : Object.entries(value).map(([name, member]) => `${JSON.stringify(name)}: ${text(member, inner)}`);
  const [open, close] = Array.isArray(value) ? "[]" : "{}";
  const line = open + members.join(", ") + close;
  return line.length + indent.length <= 72 && !line.includes("\n")
    ? line
    : `${open}\n${members.map((member) => inner + member).join(",\n")}\n${indent}${close}`;
}

export const json = (value) => h("pre", { tabindex: 0 }, text(value));

/// The message of an agent's failed call begins with the class of its error.
export const failureText = (failure) => (failure.type === "AgentCallFailed" ? failure.message : `${failure.type}: ${failure.message}`);
