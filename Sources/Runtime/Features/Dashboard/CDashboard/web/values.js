// The values of a history's events, which are fetched when they are first drawn.

import { get, path, Problem, query } from "./api.js";
import { redraw } from "./dom.js";
import { cursor, pageSize } from "./history.js";

/// One request serves several events if the values between them take fewer bytes than this.
const gapBytesMax = 32_000;
const retryMilliseconds = 3000;

const idOf = (event) => (event.id ??= cursor(event));
const seriesOf = (event) => (event.kind === "checkpoint" ? event.name : null);

export class Values {
  #known = new Map();
  #wanted = new Set();
  #isBusy = false;

  constructor(history) {
    this.history = history;
  }

  /// Returns {value, errors, headers}, {isDropped} or {problem}. Until then it returns nothing, and the page is redrawn later.
  of(event) {
    const known = this.#known.get(idOf(event));
    if (!known || known.retryAt < Date.now()) {
      this.#wanted.add(event);
      if (!this.#isBusy) queueMicrotask(() => this.#drain());
      this.#isBusy = true;
    }
    return known;
  }

  async #drain() {
    try {
      while (this.#wanted.size) {
        await this.#fetch(this.#nextBatch());
        redraw();
      }
    } finally {
      this.#isBusy = false;
    }
  }

  /// The first wanted event, and those that the same request can return.
  #nextBatch() {
    const { events } = this.history;
    const first = [...this.#wanted].reduce((a, b) => (a.index < b.index ? a : b));
    const [batch, series] = [[first], seriesOf(first)];
    for (let index = first.index + 1, count = 1, gap = 0; index < events.length && count < pageSize && gap < gapBytesMax; index++) {
      const event = events[index];
      if (series && seriesOf(event) !== series) continue;
      count++;
      if (this.#wanted.has(event) && seriesOf(event) === series) batch.push(event);
      else gap += event.bytes ?? 0;
    }
    return batch;
  }

  async #fetch(batch) {
    // A history that was read again has other objects, which the next drawing asks for.
    if (this.history.events[batch[0].index] !== batch[0]) return this.#wanted.clear();
    const settle = (event, found) => {
      this.#known.set(idOf(event), found);
      this.#wanted.delete(event);
    };
    try {
      const found = await this.#read(batch);
      if (!found[0]) throw new Problem(404, "the run does not have this record any more");
      // A response may end early because of its size. The rest stays wanted.
      batch.forEach((event, index) => found[index] && settle(event, found[index]));
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      if (error.status >= 400 && error.status < 500) this.history.invalidate();
      for (const event of batch) settle(event, { problem: error.message, retryAt: Date.now() + retryMilliseconds });
    }
  }

  async #read(batch) {
    const [{ history }, first, last] = [this, batch[0], batch.at(-1)];
    if (seriesOf(first)) {
      const range = { from: first.occurrence, limit: Math.min(pageSize, last.occurrence - first.occurrence + 1) };
      const { checkpoints, next } = await get(path("workflows", history.id, "checkpoints", first.name) + query(range));
      const found = new Map(checkpoints.map((record) => [`${record.number} ${record.recordedAt}`, record]));
      // A page skips the values that the run has dropped.
      return batch.map(({ occurrence, time }) => found.get(`${occurrence} ${time}`) ?? (occurrence < (next ?? Infinity) && { isDropped: true }));
    }
    const { events } = await history.page(history.events[first.index - 1], { limit: last.index - first.index + 1, values: 1 });
    const found = new Map(events.map((event) => [idOf(event), event]));
    return batch.map((event) => found.get(idOf(event)));
  }
}
