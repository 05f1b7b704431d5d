// Folds the events of a history into one row for each call of the workflow.
//
// A row has a `key` that is stable as the history grows, a `kind`, a `name`, and the times `from` and `to`. An open call
// has no `to`. Its `series` are the values that it wrote, by stream and attempt.

import { instant, keyOf } from "./history.js";

const summaryStream = "$stream/flotilla.summary";
const sdkRecord = /^\$(patched|condition)\/flotilla\./;

/// The engine's records that say what the workflow did. All others that begin with "$" are internal.
const calls = new Map(Object.entries({
  $child: "child", $childEnd: "child", $condition: "condition", $signal: "sent", $cancel: "cancel", $patched: "patch",
  $cancelled: "cancellation", $continuing: "continue as new", "$left out": "left out", $event: "event", $state: "state",
}));

/// Leaves out the conditions that an SDK adds to a wait of the workflow.
export const ownWaits = (run) => run.waits.filter(({ reason, name }) => !sdkRecord.test(`$${reason}/${name}`));

/// An agent's approval keeps its token in a checkpoint.
export const isInternalKey = (key) => key[0] === "$" || /^approval:[0-9a-f]{32}$/.test(key);

/// Leaves out the ID that ends the name of an approval, or of a step that only emits an agent's event.
export const shortName = (name) => name.replace(/((?:^|\/)(?:approval(?::.*|_request|_answer|_withdrawal|_renewal)|tool_error)):[0-9a-f]{16,32}([#:]\d+)?$/s, "$1");

const split = (name) => /^([^/]*)\/?(.*)$/s.exec(name).slice(1);

/// Splits the name of a handler's call, such as "signal/add[3]/pay", into its message's key and its own name.
function inHandler(text) {
  const [, kind, name, occurrence, own] = /^(signal|update)\/(.*?)\[(\d+)\]\/(.*)$/s.exec(text) ?? [];
  return kind ? [keyOf(kind, { name, occurrence }), own] : [];
}

class Folder {
  rows = new Map();
  /// The rows that collect values without a source, until another call is recorded.
  loose = new Map();

  constructor(run, events) {
    this.handled = new Set(events.map((event) => inHandler(event.name)[0]));
    // The start of a finished wait is not recorded, so the end of the previous call stands in for it.
    this.last = instant(run.startedAt);
  }

  row(kind, name, occurrence, from, key = keyOf(kind, { name, occurrence })) {
    if (!this.rows.has(key)) this.rows.set(key, { key, kind, name, occurrence, from });
    const row = this.rows.get(key);
    row.from = Math.min(row.from, from);
    return row;
  }

  end(row, to, members) {
    Object.assign(row, { to }, members);
    if (row.kind === "internal") return;
    if (!this.handled.has(row.key) && !inHandler(row.name).length) this.last = Math.max(this.last, to ?? 0);
    if (this.loose.size) this.loose.clear();
  }

  step(event) {
    const { at, occurrence, failure } = event;
    const [prefix, rest] = split(event.name);
    const call = sdkRecord.test(event.name) ? null : calls.get(prefix);
    const kind = prefix[0] !== "$" ? "step" : call ?? (failure ? "step" : "internal");
    const began = at - event.durationNanoseconds / 1e6;
    if (kind !== "internal") {
      if (event.epoch > this.previous?.epoch) {
        const verb = event.owner === this.previous.owner ? "resumed the run" : "took over";
        this.row("takeover", `Node ${event.owner} ${verb}`, event.epoch, began).to = began;
      }
      this.previous = event;
    }
    const row = this.row(kind, call ? rest : event.name, occurrence, began);
    if (prefix === "$childEnd") return this.end(row, at, { ending: event });
    if (kind === "condition") row.waitedFrom = Math.min(this.last, at);
    this.end(row, kind === "child" && !failure ? undefined : at, { event, failure, began, attempts: event.attempt });
  }

  sleep(event) {
    this.end(this.row("sleep", event.name, event.occurrence, event.at), event.firedAt && instant(event.firedAt), { event, isWait: true });
  }

  checkpoint(event) {
    const { source, name, at } = event;
    const [prefix, stream] = split(name);
    const label = prefix === "$stream" ? stream : name;
    let row = source ? this.row("step", source.step, source.occurrence, at) : this.loose.get(name);
    if (!source) {
      const kind = prefix === "$stream" ? "stream" : isInternalKey(name) ? "internal" : "checkpoint";
      this.loose.set(name, (row ??= this.row(kind, label, 0, at, keyOf("values", event))));
      row.to = at;
    }
    const key = `${name} ${source?.first}`;
    if (!(row.series ??= new Map()).has(key)) {
      row.series.set(key, { key, label, from: at, events: [], isStream: prefix === "$stream", isSummary: source && name === summaryStream });
    }
    const series = row.series.get(key);
    if (event.retraction) return void (series.retractedAt = at);
    series.events.push(event);
    if (series.isSummary) row.summary = event;
  }

  message(event) {
    Object.assign(this.row(...split(event.name), event.occurrence, event.at), { event, to: event.at, failure: event.failure, isMessage: true });
  }

  receipt(event) {
    const timedOut = event.message === undefined;
    const row = this.row(...split(event.name), event.message ?? 0, event.at, timedOut ? keyOf("timeout", event) : undefined);
    this.end(row, event.at, { receipt: event, timedOut, waitedFrom: Math.min(this.last, row.from) });
  }

  reply(event) {
    this.end(this.row(...split(event.name), event.occurrence, event.at), event.at, { reply: event, failure: event.failure, waitedFrom: undefined });
  }

  awakeable(event) {
    this.end(this.row("awakeable", event.name, event.occurrence, event.at, keyOf("created", event)), event.at, { note: "created" });
  }

  /// An approval needs no row for its creation if its wait has one.
  hideCreations() {
    const approvals = [...this.rows.values()].filter((row) => row.kind === "awakeable" && shortName(row.name) !== row.name);
    const waits = new Set(approvals.map((row) => row.name));
    for (const row of approvals) if (waits.has(`${row.name}#${row.occurrence}`)) row.kind = "internal";
  }

  /// Adds the calls that have no event yet.
  addOpen(run) {
    const amend = ({ name, occurrence }, time, members) => {
      const row = time && !this.rows.get(keyOf("step", { name, occurrence }))?.event && this.row("step", name, occurrence, instant(time));
      if (row) Object.assign(row, members);
    };
    for (const step of run.progress) amend(step, step.recordedAt, { progress: step.value });
    for (const step of run.failedSteps) {
      if (step.nextAt) amend(step, step.failedAt, { failure: step.failure, attempts: step.attempts, nextAt: step.nextAt });
    }
    for (const wait of ownWaits(run)) {
      if (!wait.since || ["sleep", "retry", "child", "paused"].includes(wait.reason)) continue;
      const key = keyOf(wait.reason === "condition" ? wait.reason : `wait ${wait.reason}`, wait);
      if (!this.rows.has(key)) Object.assign(this.row(wait.reason, wait.name, wait.occurrence, instant(wait.since), key), { isWait: true, wait });
    }
  }
}

/// Returns the rows by their start. The calls of a handler follow its message.
export function fold({ run, events, isWhole }) {
  const folder = new Folder(run, events);
  for (const event of events) folder[event.kind]?.(event);
  if (isWhole) folder.addOpen(run);
  folder.hideCreations();
  const top = [];
  for (const row of [...folder.rows.values()].sort((a, b) => a.from - b.from)) {
    const [key, own] = inHandler(row.name);
    const message = folder.rows.get(key);
    if (message) {
      (message.handler ??= []).push(Object.assign(row, { nameInHandler: own }));
      Object.assign(message, { to: Math.max(message.to, row.to ?? 0), waitedFrom: undefined });
    } else {
      top.push(row);
    }
  }
  return top.flatMap((row) => (row.handler ? [row, ...row.handler] : row));
}

/// By the numbers of the engine's `WorkflowStatus`.
const endings = { 3: "completed", 4: "failed", 5: "terminated", 6: "cancelled" };
/// Some outcomes are part of a value. A larger one is fetched only for an open row, or to find errors.
const peekBytesMax = 16_000;

/// Returns a row's {status, note, failure}.
export function outcome(row, { history, values, opened, filter }) {
  const peek = (event) => (event && (event.bytes <= peekBytesMax || opened.has(row.key) || filter.problems) ? values.of(event)?.value : undefined);
  const { failure } = row;
  if (row.ending) {
    const end = peek(row.ending);
    const status = endings[end?.status];
    return { status: status ?? "neutral", failure: end?.failure, note: status !== "completed" && (status ?? "ended") };
  }
  const delivery = ["child", "sent", "cancel"].includes(row.kind) && peek(row.event);
  if (delivery?.code) return { status: "failed", note: "refused", failure: { type: delivery.code, message: delivery.message } };
  if (row.to === undefined) {
    if (!history.isWhole) return { status: "neutral" };
    if (history.run.finishedAt) return { status: "cancelled", note: "unfinished", failure };
    if (failure) return { status: "retrying", note: "retrying", failure };
    if (row.isWait) return { status: "waiting", note: "waiting" };
    const status = row.kind === "child" ? "running" : history.run.status;
    return { status, note: status };
  }
  if (failure?.type === "CancellationError") return { status: "cancelled", note: "cancelled", failure };
  if (failure) return { status: "failed", note: row.isMessage ? "rejected" : "failed", failure };
  if (row.timedOut || (row.kind === "condition" && peek(row.event)?.length === 0)) return { status: "waiting", note: "timed out" };
  if (row.isMessage) return { status: "message", note: row.reply ? "answered" : row.receipt ? "received" : history.run.status === "continued" ? "passed on" : "not received" };
  if (["sleep", "condition"].includes(row.kind)) return { status: "waiting" };
  return { status: row.kind === "step" ? "completed" : "neutral", note: row.note };
}
