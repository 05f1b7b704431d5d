// What can be done to a run: each says what it will do, and then what came of it.

import { ask, get, may, object, path, query } from "./api.js";
import { offer } from "./dialogs.js";
import { h } from "./dom.js";
import { button, capital, plural, runLink, text } from "./parts.js";
import { shortName } from "./rows.js";

const [isOpen, isOwned] = [(run) => !run.finishedAt, (run) => ["running", "parked"].includes(run.status)];

/// By their names in the API.
const controls = {
  pause: [isOwned, "Pauses the run until it is resumed. A step that is running now may then run again."],
  resume: [(run) => run.status === "paused", "Resumes the run after its last recorded step. If the code still differs from the history, the run pauses again."],
  cancel: [isOpen, "Requests cancellation. The workflow is notified, and may compensate its earlier steps."],
  terminate: [isOpen, "Terminates the run immediately. The workflow is not notified, and nothing is compensated."],
  retry: [(run) => run.status === "failed", "Redoes the failures that ended the run, also those of parallel steps and of children. The parallel nodes of a LangGraph graph need one retry each. A step runs again even if it is at most once and may have had its effect. Other results are kept."],
};

/// Buttons for what this run's status and the viewer's role allow. Resume and Retry are beside their causes.
export function actions(run) {
  const told = ["signal", "update"].filter((kind) => isOpen(run) && may(`POST /v1/workflows/{id}/${kind}s/{name}`));
  return [...told.map((kind) => button(capital(kind), () => tell(run, kind))), ...["pause", "cancel", "terminate"].map((verb) => controlButton(run, verb))];
}

/// A dialog can stay open while its run continues as new, or while another run takes the ID.
export async function current(run) {
  const now = await get(path("workflows", run.id));
  if (now.run !== run.run) throw new Error(`Another run has taken the ID ${run.id}.`);
  return now;
}

/// Another operator may have answered the failure or the pause that a dialog is about, and the run may have met another.
async function checkUnchanged(run) {
  const now = await current(run);
  if (["execution", "finishedAt", "reason"].some((key) => now[key] !== run[key])) {
    throw new Error("The run has changed. Close this, and look at it again.");
  }
}

/// A dialog that is confirmed again after a lost response sends the same ID.
const newID = (prefix) => `${prefix}-${crypto.getRandomValues(new BigUint64Array(1))[0].toString(36)}`;

export function controlButton(run, verb) {
  const [isFor, says] = controls[verb];
  return isFor(run) && may(`POST /v1/workflows/{id}/${verb}`) && button(capital(verb), () => control(run, verb, says));
}

/// - effect: a sentence about what accepting does to this run.
export const acceptButton = (run, effect) => may("POST /v1/workflows/{id}/resume") && button("Accept the change", () => offer({
  title: `Accept the change for ${run.id}`,
  says: [effect, " The run continues with the deployed code, including differences that are not reported yet. A difference that follows a new call can pause the run again. This cannot be undone."],
  verb: "Accept and resume",
  async run() {
    await checkUnchanged(run);
    const { id, status } = await ask("POST", path("workflows", run.id, "resume"), { body: object({ accept: "true" }) });
    return `${id} is ${status}.`;
  },
}));

/// The steps that a retry starts over.
export const redoneSteps = (run) => run.failedSteps.filter((step) => step.redoneByRetry);

const continues = (verb) => ["resume", "retry"].includes(verb);

const control = (run, verb, says) => offer({
  title: `${capital(verb)} ${run.id}`,
  says,
  shows: verb === "retry" && stepList(redoneSteps(run), (count) => `${plural(count, "step")} of this run will run again:`),
  fields: continues(verb) ? [] : [{ name: "reason", label: "Reason", hint: "It is shown with the run." }],
  verb: verb === "cancel" ? "Cancel the run" : capital(verb),
  async run({ reason }) {
    const body = reason ? object({ reason: JSON.stringify(reason) }) : undefined;
    await (continues(verb) ? checkUnchanged : current)(run);
    const { id, status } = await ask("POST", path("workflows", run.id, verb), { body });
    return verb === "cancel" && status === "running" ? `Requested cancellation of ${id}.` : `${id} is ${status}.`;
  },
});

/// A signal or an update, with what the workflow was told last.
async function tell(run, kind) {
  const last = await lastTold(run, kind).catch(() => new Map());
  const awaited = run.waits.find((wait) => wait.reason === kind)?.name;
  const name = awaited ?? [...last.keys()][0] ?? "";
  const isSignal = kind === "signal";
  const ids = {};
  await offer({
    title: `${capital(kind)} ${run.id}`,
    says: isSignal
      ? "The run receives it exactly once, even if it is not waiting for it yet."
      : "The workflow accepts or rejects it, and its reply is shown here.",
    fields: [
      { name: "name", label: "Name", required: true, value: name, options: [...new Set([awaited, ...last.keys()].filter(Boolean))] },
      { name: "value", label: "Value, in JSON", kind: "json", value: last.get(name) ?? "null", hint: last.has(name) && "Prefilled with the last value sent." },
    ],
    verb: "Send",
    async run({ name, value }) {
      await current(run);
      const id = (ids[`${name} ${value}`] ??= JSON.stringify(newID("dashboard")));
      const body = object(isSignal ? { value, sender: id, number: "1" } : { input: value, id });
      const answer = await ask("POST", path("workflows", run.id, `${kind}s`, name) + (isSignal ? "" : "?wait=5s"), { body });
      if (isSignal) return `'${name}' is recorded.`;
      const answers = { completed: () => `Reply: ${text(answer.output)}`, rejected: () => `It was rejected: ${answer.failure.message}` };
      return (answers[answer.status] ?? (() => "It is recorded, and has no reply yet."))();
    },
  });
}

/// By name, what the last runs of this type were told.
async function lastTold(run, kind) {
  const page = await get(`/v1/workflows${query({ type: run.type, order: "newest", limit: 5 })}`);
  const ids = [...new Set([...page.workflows.map((other) => other.id).reverse(), run.id])];
  const histories = await Promise.all(ids.map((id) => get(path("workflows", id, "history") + "?values=1&limit=100").catch(() => ({ events: [] }))));
  const told = histories.flatMap((history) => history.events).filter((event) => event.kind === "message" && event.name.startsWith(`${kind}/`));
  return new Map(told.map((event) => [event.name.slice(kind.length + 1), text(event.value ?? null)]));
}

/// A button, for those who may.
export const forkFrom = (view, row) => may("POST /v1/workflows/{id}/fork") && button("Fork from here", () => fork(view.history.run, row, laterSteps(view, row)));

const label = ({ name, occurrence }) => `${shortName(name)}${occurrence ? ` #${occurrence}` : ""}`;
const listedStepsMax = 10;

function stepList(steps, heading) {
  const more = steps.length - listedStepsMax;
  return steps.length > 0 && h("div", null,
    h("p", null, heading(steps.length)),
    h("ul", null,
      steps.slice(0, listedStepsMax).map((step) => h("li", null, h("bdi", null, label(step)), step.kind === "child" && " (a child, with all its steps)")),
      more > 0 && h("li.quiet", null, `and ${more.toLocaleString()} more`)));
}

/// A fork cuts the history where its step has ended. A slower parallel step is dropped too, although its row is above.
function laterSteps({ rows, history }, own) {
  // A failed or unfinished step may have had its effect too. One with a shortened name only emits an agent's event.
  const isWork = ({ kind, name }) => kind === "child" || (kind === "step" && shortName(name) === name);
  const steps = rows.filter((row) => row !== own && (!row.event || row.event.index > own.event?.index) && isWork(row));
  return stepList(steps, (count) => `${history.isWhole ? "" : "At least "}${plural(count, "other step")} may run again:`);
}

const fork = (run, event, shows, generated = newID("fork")) => offer({
  title: `Fork ${run.id} from ${label(event)}`,
  says: `Starts a new run with the steps that had ended before '${label(event)}'. All others run again, even parallel ones and those that are at most once. This run is unchanged.`,
  shows,
  fields: [{ name: "id", label: "ID of the new run", hint: "Leave it empty to generate an ID." }],
  verb: "Fork",
  async run({ id }) {
    const from = `${event.name}#${event.occurrence}`;
    const source = (await current(run)).execution === run.execution ? run.id : `${run.id}~${run.execution}`;
    const made = await ask("POST", path("workflows", source, "fork"), { body: object({ from: JSON.stringify(from), id: JSON.stringify(id || generated) }) });
    return [made.id, " runs. ", runLink(made.id, "Open")];
  },
});
