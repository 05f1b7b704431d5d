// A copy of a run's history without its values. An update reads only what is new or may have changed.

import { get, path, query } from "./api.js";

export const pageSize = 1000;
const pagesPerUpdate = 5;
/// A run may have a million events, so more than these are read only on request.
export const eventsMax = 100_000;

/// The order and the cursor's format are those of the engine's `EventPosition`.
const kinds = ["step", "sleep", "checkpoint", "message", "receipt", "reply", "awakeable"];

export function cursor({ time, timeNanoseconds = 0, kind, occurrence, name }) {
  const [seconds, fraction = ""] = time.slice(0, -1).split(".");
  const nanoseconds = BigInt(Date.parse(seconds + "Z")) * 1_000_000n + BigInt(+fraction.padEnd(9, "0") + timeNanoseconds);
  return `${nanoseconds}.${kinds.indexOf(kind)}.${occurrence}.${name}`;
}

/// Milliseconds with their fraction, which orders fast steps.
export const instant = (time) => Date.parse(time) + +`0.${/\.\d{3}(\d+)/.exec(time)?.[1] ?? 0}`;

export const keyOf = (kind, { name, occurrence }) => `${kind} ${name}#${occurrence}`;

export const executionOf = (run) => `${run.run} ${run.execution}`;

/// The workflow ID that all executions of a run share.
export const baseID = (run) => (run.status === "continued" ? run.id.replace(/~\d+$/, "") : run.id);

export class History {
  events = [];
  limit = eventsMax;
  #stamp;

  constructor(id) {
    this.id = id;
  }

  get isLoading() {
    return !this.isWhole && this.events.length < this.limit;
  }

  page(previous, options, signal) {
    return get(path("workflows", this.id, "history") + query({ after: previous && cursor(previous), ...options }), signal);
  }

  /// Makes the next update read everything again.
  invalidate() {
    this.#stamp = null;
  }

  async update(signal) {
    const run = await get(path("workflows", this.id), signal);
    // A retry and an accepted change remove records.
    const stamp = [executionOf(run), run.epoch, run.status, run.finishedAt].join();
    const known = this.events;
    const events = known.slice(0, stamp === this.#stamp ? this.#unchangedCount(run) : 0);
    const [kept, goal] = [events.length, Math.min(this.limit, known.length + pagesPerUpdate * pageSize)];
    let isWhole = false;
    while (!isWhole && events.length < goal) {
      const page = await this.page(events.at(-1), { limit: pageSize }, signal);
      if (executionOf(page.workflow) !== executionOf(run)) return this.update(signal);
      for (const event of page.events) events.push(Object.assign(event, { index: events.length, at: instant(event.time) }));
      [isWhole, this.deeds] = [!page.next, page.workflow.deeds];
    }
    if (kept < known.length || kept < events.length) this.events = events;
    [this.run, this.isWhole, this.#stamp] = [run, isWhole, stamp];
  }

  /// A sleep's event changes in place when its timer fires.
  #unchangedCount(run) {
    const fired = new Set(run.timers.filter((timer) => timer.fired).map((timer) => keyOf("sleep", timer)));
    return this.events.find((event) => event.kind === "sleep" && !event.firedAt && fired.has(keyOf("sleep", event)))?.index;
  }
}
