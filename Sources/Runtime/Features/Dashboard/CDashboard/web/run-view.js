// What the viewer has chosen to see of a run: the filter, the range of rows, and the open rows and children.

import { Problem } from "./api.js";
import { findChild } from "./children.js";
import { redraw } from "./dom.js";
import { History } from "./history.js";
import { fold, outcome } from "./rows.js";
import { Values } from "./values.js";

/// The page has this many rows of a run at first, and at most twice as many.
export const rowsAtOnce = 150;

export class RunView {
  opened = new Set();
  /// The settings of each block of emitted values.
  blocks = new Map();
  #children = new Map();
  #folded = {};
  /// A key marks the first row, because rows can appear before it.
  #range = { start: 0, size: rowsAtOnce };

  constructor(id, parent) {
    this.history = new History(id);
    this.values = new Values(this.history);
    this.parent = parent;
    this.filter = { text: "", problems: false, internal: false };
  }

  get isLoading() {
    return this.history.isLoading || this.#openChildren.some((child) => !child.problem && child.view?.isLoading);
  }

  get #openChildren() {
    return [...this.#children.values()].filter(({ row }) => this.opened.has(row.key));
  }

  get #showsInternal() {
    return this.parent ? this.parent.#showsInternal : this.filter.internal;
  }

  async update(signal) {
    await this.history.update(signal);
    // A slow child must not hold up its parent.
    for (const child of this.#openChildren) this.#updateChild(child);
  }

  /// Returns {view, problem}, which has neither while the child is loading.
  child(row) {
    if (this.#children.get(row.key)?.row.event.time !== row.event.time) {
      this.#children.set(row.key, { row });
      this.#updateChild(this.#children.get(row.key));
    }
    return this.#children.get(row.key);
  }

  async #updateChild(child) {
    if (child.isBusy || child.isGone) return;
    child.isBusy = true;
    try {
      const view = child.view ?? new RunView(await findChild(this.history, child.row), this);
      await view.update();
      Object.assign(child, { view, problem: null });
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      Object.assign(child, { problem: error.message, isGone: error.status === 404 });
    }
    child.isBusy = false;
    redraw();
  }

  get rows() {
    const { events, run, isWhole } = this.history;
    const open = JSON.stringify([isWhole, run.waits, run.progress, run.failedSteps]);
    if (this.#folded.events !== events || this.#folded.open !== open) this.#folded = { events, open, rows: fold(this.history) };
    return this.#folded.rows;
  }

  /// Returns the rows that pass the filter, and the range of them to draw.
  visible() {
    const text = this.filter.text.trim().toLowerCase();
    const rows = this.rows.filter((row) => (row.kind !== "internal" || this.#showsInternal)
      && (!text || `${row.kind} ${row.name} #${row.occurrence} ${row.failure?.type ?? ""} ${row.failure?.message ?? ""}`.toLowerCase().includes(text))
      && (!this.filter.problems || row.attempts > 1 || outcome(row, this).failure));
    const { key, size } = this.#range;
    const found = key ? rows.findIndex((row) => row.key === key) : -1;
    const start = Math.max(0, Math.min(rows.length - size, this.follows ? Infinity : found < 0 ? this.#range.start : found));
    this.#range = { start, size, key: start > 0 && rows[start].key };
    return { rows, start, end: Math.min(rows.length, start + size) };
  }

  moveTo(start, size = rowsAtOnce) {
    [this.#range, this.follows] = [{ start, size }, false];
    redraw();
  }

  setFilter(change) {
    Object.assign(this.filter, change);
    if ("internal" in change) redraw();
    else this.moveTo(0);
  }

  /// Opens a row, and has the page scroll to it.
  reveal({ key }) {
    this.setFilter({ text: "", problems: false });
    this.moveTo(this.visible().rows.findIndex((row) => row.key === key) - 10);
    this.opened.add(key);
    this.target = key;
  }
}
