// What needs somebody, then what runs, and on which machines.

import { delay, get, getRuns, path } from "./api.js";
import { h } from "./dom.js";
import { badge, duration, failureText, localized, plural, runLink, runTime, section, statuses, table } from "./parts.js";
import { problemList } from "./problems.js";
import { chart, measure } from "./rates.js";
import { ownWaits } from "./rows.js";

/// How many runs of a kind are named here.
const few = 5;

/// What is known of the runs during this visit. Reading them needs a majority, so the page never waits long for them.
let visit = {};

export default {
  every: () => 1000,
  showsProblems: true,

  async load(_, signal) {
    if (visit.signal !== signal) visit = { signal };
    const own = visit;
    own.loading ??= loadRuns(own).catch((error) => (own.runs = { error })).finally(() => delay(1000).then(() => (own.loading = null)));
    const [status] = await Promise.all([get("/v1/status?fleet=1", signal), Promise.race([own.loading, delay(own.runs ? 0 : 200)])]);
    const isCutOff = status.fleet.problems.some(({ code, subject }) => code === "no_quorum" && status.fleet.clusters.every(({ id }) => id === subject));
    return { status, rates: measure(status.fleet.machines), runs: isCutOff ? { error: { message: "there is no majority" } } : own.runs ?? {} };
  },

  draw({ status, rates, runs: { count, failures, waits, error } }) {
    const { fleet } = status;
    return [
      h("h1", null, "Overview"),
      fleet.problems.length ? problemList(fleet.problems) : h("p.fine", null, badge("completed", "No problems.")),
      error && h("p.quiet", null, `Runs cannot be shown: ${error.message}.`),
      count && h("ul.tiles", { "aria-label": "Runs by status" }, statuses.filter((name) => count.byStatus[name] || ["running", "failed", "completed"].includes(name)).map((name) =>
        h("li", { "data-status": name }, h("a", { href: `#/runs?status=${name}` }, h("b", null, count.byStatus[name].toLocaleString()), badge(name))))),
      !error && h("div.columns", null, chart("Steps per second", rates.steps, (value) => value.toFixed(value && value < 10 ? 1 : 0)),
        chart("Commit latency", rates.latency, duration)),
      !error && h("div.columns", null,
        section("Longest running", table("Longest running", ["Run", "Running for", "Waits for"],
          waits?.map((run) => ({ key: run.run, cells: [runLink(run.id), runTime(run), localized(ownWaits(run)[0]?.description ?? "a running step")] })),
          "No run is older than 10 seconds.")),
        section("Latest failures", table("Latest failures", ["Run", "Error"],
          failures?.map((run) => ({ key: run.id, cells: [runLink(run.id), run.failure && h("span.brief", null, failureText(run.failure))] })), "No run has failed."))),
      section("Nodes", nodes(status)),
      section("Clusters", clusters(fleet)),
    ];
  },
};

/// One request at a time: a browser opens six connections to a node, and requests that hang must leave one for the status.
async function loadRuns(visit) {
  const { signal } = visit;
  const list = async (filter) => (await getRuns("/v1/workflows", { ...filter, limit: few }, signal)).workflows;
  const count = await getRuns("/v1/workflow-count", {}, signal);
  visit.runs = { ...visit.runs, count, error: null };
  const { versions } = await get("/v1/workflow-versions", signal);
  // Objects and schedules are always under way; of the others those are asked for that have the most runs.
  const busy = versions.filter((version) => version.running && !/^(object\.|\$)/.test(version.type));
  const types = new Set(busy.sort((one, other) => other.running - one.running).slice(0, few).map((version) => version.type));
  const running = [];
  for (const type of types) running.push(...(await list({ type, status: "running" })).filter(isOld));
  const oldest = running.sort((one, other) => Date.parse(one.startedAt) - Date.parse(other.startedAt)).slice(0, few);
  const failures = await described(await list({ status: "failed", order: "newest" }), "result", signal);
  visit.runs = { count, failures, waits: await described(oldest, "", signal) };
}

const isOld = (run) => Date.now() - Date.parse(run.startedAt) > 10_000;

/// What has ended stays as it is, and is asked for once.
const known = new Map();
async function described(runs, part, signal) {
  const descriptions = [];
  for (const run of runs) {
    const key = `${run.run} ${run.execution} ${run.finishedAt}`;
    const description = known.get(key) ?? (await get(path(...["workflows", run.id, part].filter(Boolean)), signal).catch(() => null));
    if (known.size > 100) known.clear();
    if (run.finishedAt && description) known.set(key, description);
    if (description) descriptions.push(description);
  }
  return descriptions;
}

const short = (id) => id.replace(/^[0-]+(?=.)/, "").slice(0, 13);

const share = (value) => `${Math.round(100 * value)}%`;
const diskLeft = (machine) => (machine.diskSize ? machine.diskLeft / machine.diskSize : 1);
const machineCells = (machine) => !machine ? ["", "", ""] : [
  share(machine.load),
  machine.diskSize && `${(machine.diskLeft / 2 ** 30).toFixed(1)} GB (${share(diskLeft(machine))})`,
  machine.certificateSeconds !== undefined && (machine.certificateSeconds > 0 ? `valid for ${duration(machine.certificateSeconds * 1000)}` : "expired"),
];

function nodes({ fleet, node }) {
  const most = Math.max(1, ...fleet.nodes.map((node) => node.load));
  const isUnreachable = ({ id }) => fleet.problems.some(({ code, subject }) => code === "node_unreachable" && subject === `${id}`);
  const leads = (id) => fleet.clusters.filter((cluster) => cluster.leader === id).length;
  return table("Nodes", ["Node", "State", "Runs", "CPUs", "Free disk", "Certificate", "Leads", "Votes", "Address", "Labels"], fleet.nodes.map((one) => ({
    key: one.id,
    cells: [
      one.http && one.id !== node ? h("a", { href: `${location.protocol}//${one.http}/` }, `Node ${one.id}`) : `Node ${one.id}${one.id === node ? " (this one)" : ""}`,
      isUnreachable(one) ? badge("failed", one.silentFor ? `unreachable for ${duration(one.silentFor * 1000)}` : "does not respond") : one.isDraining ? badge("paused", one.waitsFor.join(", ") || "drains") : badge("completed", "answers"),
      h("span.load", null, h("span", { style: { width: `${(100 * one.load) / most}%` } }), Math.round(one.load)),
      ...machineCells(fleet.machines.find((machine) => machine.node === one.id)),
      [leads(one.id) > 0 && plural(leads(one.id), "cluster"), fleet.leader === one.id && "management"].filter(Boolean).join(", ") || "nothing",
      one.role === "voter" ? "yes" : "no", one.address,
      Object.entries(one.labels).map(([name, value]) => `${name}=${value}`).join(" "),
    ],
  })));
}

function clusters(fleet) {
  return table("Clusters", ["Cluster", "State", "Leader", "Voters", "Runs", "In progress"], fleet.clusters.map((cluster) => ({
    key: cluster.id,
    cells: [
      h("span", { title: cluster.id }, short(cluster.id), cluster.spansFleet && " (all nodes)"),
      cluster.problem ? badge("failed", "stuck") : badge(cluster.phase === "active" ? "completed" : "paused", cluster.phase),
      cluster.leader ? `Node ${cluster.leader}` : "none", cluster.voters.join(", "), cluster.workflows.toLocaleString(),
      cluster.waitsFor.join("; "),
    ],
  })));
}
