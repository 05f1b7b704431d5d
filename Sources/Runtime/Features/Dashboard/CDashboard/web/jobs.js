// Webhook jobs: what is to be sent, where that fails, and one with its attempts.

import { ask, get, may, object, path, query } from "./api.js";
import { bulkButtons } from "./bulk.js";
import { offer } from "./dialogs.js";
import { h } from "./dom.js";
import { attributes, badge, capital, duration, facts, json, moment, plural, section, table } from "./parts.js";

const limit = 50;
const looks = { open: "running", paused: "paused", delivered: "completed", dead: "failed", cancelled: "cancelled" };
const here = (params, after) => `#/jobs${query({ status: params.status, recurring: params.recurring, after })}`;
const state = (job) => badge(looks[job.status] ?? "parked", job.status);

const verbs = {
  pause: [["open"], "Nothing is sent until it is resumed."],
  resume: [["paused"], "It is sent when it is due."],
  cancel: [["open", "paused"], "It will not be sent."],
  retry: [["dead"], "Resets its attempts and sends it again."],
};

export default {
  every: () => 2000,

  async load({ parts: [id], status, recurring, after }, signal) {
    if (id) return { job: await get(path("jobs", id), signal) };
    const [page, { destinations }] = await Promise.all([
      get(`/v1/jobs${query({ status, recurring, after, limit })}`, signal), get("/v1/job-destinations", signal),
    ]);
    return { page, destinations };
  },

  draw: ({ job, page, destinations }, params) => (job ? one(job) : list(page, destinations, params)),
};

function list({ jobs, next }, destinations, params) {
  const down = destinations.filter((one) => one.down);
  const links = [["One-time", {}], ...Object.keys(looks).map((status) => [status, { status }]), ["Recurring", { recurring: 1 }]];
  return [
    h("h1", null, "Jobs"),
    down.length > 0 && h("div.waits.held", null, h("h2", null, "Destinations that are down"), h("ul", null, down.map((one) =>
      h("li", null, one.destination, `: ${plural(one.waiting, "job")} waiting`, one.triesInSeconds !== undefined && `, retry in ${duration(one.triesInSeconds * 1000)}`)))),
    h("nav.counts", { "aria-label": "Jobs by status" }, links.map(([text, filter]) =>
      h("a", { href: here(filter), "aria-current": here(filter) === here(params) ? "page" : null }, text))),
    h("div.buttons.bulk", null, !params.recurring && bulkButtons("jobs", { status: params.status }, jobs.map((job) => job.status))),
    table("Jobs", ["Status", "Job", "URL", "Due", "Ended", "Attributes"], jobs.map((job) => ({
      key: job.id,
      cells: [state(job), h("a.id", { href: `#/jobs/${encodeURIComponent(job.id)}` }, job.id), job.url, job.due && moment(job.due),
        job.finishedAt && moment(job.finishedAt), attributes(job.attributes)],
    })), "No jobs. Create one with 'flotilla job create'."),
    h("nav.further", { "aria-label": "More jobs" },
      params.after && h("a", { href: here(params) }, "First page"), next && h("a", { href: here(params, next) }, "Next page")),
  ];
}

function one(job) {
  const offered = Object.entries(verbs).filter(([verb, [statuses]]) => statuses.includes(job.status) && may(`POST /v1/jobs/{id}/${verb}`));
  return [
    h("div.title", null, h("h1", null, job.id), state(job), h("div.buttons", null, offered.map(([verb, [, says]]) =>
      h("button", { type: "button", onclick: () => change(job.id, verb, says), "data-key": verb }, capital(verb))))),
    job.problem && h("p.problem", null, job.problem),
    facts([
      ["URL", `${job.method} ${job.url}`], ["Due", job.due && moment(job.due)], ["Next attempt", job.nextAttemptAt && moment(job.nextAttemptAt)],
      ["Ended", job.finishedAt && moment(job.finishedAt)], ["When", job.cron ? `${job.cron} ${job.timeZone}` : job.every && `every ${job.every}`],
      ["Tenant", job.tenant], ["Attributes", job.attributes && attributes(job.attributes)],
    ]),
    section("Attempts", table("Attempts", ["When", "Duration", "Node", "Response"], (job.attempts ?? []).map((attempt) => ({
      key: attempt.time, cells: [moment(attempt.time), duration(attempt.milliseconds), attempt.node, [attempt.status ?? "", " ", attempt.error ?? attempt.answer ?? (attempt.sameAnswer ? "(the same)" : "")]],
    })), "Nothing was sent yet.")),
    (job.text ?? job.base64) !== undefined && section("Request body", job.text === undefined ? json(job.base64) : h("pre", { tabindex: 0 }, job.text)),
  ];
}

const change = (id, verb, says) => offer({
  title: `${capital(verb)} ${id}`,
  says,
  fields: [{ name: "reason", label: "Reason" }],
  verb: capital(verb),
  async run({ reason }) {
    const job = await ask("POST", path("jobs", id, verb), { body: reason ? object({ reason: JSON.stringify(reason) }) : undefined });
    return `${id} is ${job.status}.`;
  },
});
