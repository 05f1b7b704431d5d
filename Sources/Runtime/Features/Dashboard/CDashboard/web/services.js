// What the fleet keeps running: how many of each are wanted, where they are, and what keeps them from being there.

import { ask, get, may, object, path } from "./api.js";
import { offer } from "./dialogs.js";
import { h } from "./dom.js";
import { badge, facts, moment, section, table } from "./parts.js";

const looks = { starting: "parked", ready: "completed", stopping: "paused", failed: "failed" };

const verbs = {
  pause: [(service) => !service.paused, "Pauses the rollout. Running instances keep running.", "is paused"],
  resume: [(service) => service.paused, "Resumes the rollout.", "is resumed"],
  undo: [() => true, "Rolls back to the previous spec.", "is rolling back"],
  restart: [(service) => !service.paused, "Replaces all instances, following the rollout strategy.", "is restarting"],
};

const stateLooks = { stable: "completed", stopped: "cancelled", degraded: "warning", rollingBack: "warning", held: "paused" };

/// Older nodes send no state.
function state({ paused, problem, ready, wanted, state = problem ? "degraded" : ready < wanted ? "starting" : "stable" }) {
  return paused ? badge("paused") : badge(stateLooks[state] ?? "running", state.replace(/[A-Z]/, (letter) => ` ${letter.toLowerCase()}`));
}

export default {
  every: () => 2000,

  async load({ parts: [name] }, signal) {
    const status = await get("/v1/services", signal);
    const hasLog = status.services.some((one) => one.name === name) && may("GET /v1/services/{name}/logs");
    return { ...status, log: hasLog && await get(path("services", name, "logs") + "?limit=20", signal) };
  },

  draw: ({ services, blueprints, log }, { parts: [name] }) => (name ? one(services.find((one) => one.name === name), name, log) : all(services, blueprints)),
};

function all(services, blueprints) {
  return [
    h("h1", null, "Services"),
    table("Services", ["Service", "State", "Version", "Ready", "Nodes", "Reason"], services.map((service) => ({
      key: service.name,
      cells: [
        h("a.id", { href: `#/services/${encodeURIComponent(service.name)}` }, service.name), state(service), service.version,
        `${service.ready} of ${service.wanted}`,
        [...new Set(service.instances.filter((one) => one.phase === "ready").map((one) => one.node))].sort((a, b) => a - b).join(", "),
        service.problem ?? service.note,
      ],
    })), "No services. Create some with 'flotilla service apply FILE'."),
    blueprints.length > 0 && section("Blueprints", table("Blueprints", ["Name", "Revision", "Changed"],
      blueprints.map((blueprint) => ({ key: blueprint.name, cells: [blueprint.name, blueprint.revision, moment(blueprint.changedAt)] })))),
  ];
}

function one(service, name, log) {
  if (!service) return [h("h1", null, name), h("p", null, "There is no such service.")];
  const offered = Object.entries(verbs).filter(([verb, [isFor]]) => isFor(service) && may(`POST /v1/services/{name}/${verb}`));
  return [
    h("div.title", null, h("h1", null, name), state(service), h("div.buttons", null, offered.map(([verb, [, says, said]]) =>
      h("button", { type: "button", onclick: () => change(name, verb, says, said), "data-key": verb }, capital(verb))))),
    service.problem && h("p.problem", null, service.problem),
    facts([["Desired", `${service.wanted} of version ${service.version}`], ["Ready", service.ready], ["Blueprint", service.blueprint], ["Note", service.note]]),
    section("Instances", table("Instances", ["Instance", "State", "Node", "Version", "Since", "Starts", "Address", "Placement", "Problem"],
      service.instances.map((one) => ({
        key: one.number,
        cells: [one.number, badge(looks[one.phase], one.phase), one.node, one.version, moment(one.since), one.starts, one.address, one.reason, one.trouble],
      })), "No instance is placed.")),
    log && section("Latest output",
      log.missingNodes.length > 0 && h("p.problem", null, `Lines may be missing, because these nodes did not respond: ${log.missingNodes.join(", ")}`),
      log.lines.length > 0
        ? h("pre", { tabindex: 0 }, log.lines.map((line) => `${new Date(line.time).toLocaleTimeString()} [${line.instance}] ${line.text}`).join("\n"))
        : h("p.quiet", null, "No output.")),
  ];
}

const capital = (text) => text[0].toUpperCase() + text.slice(1);

const change = (name, verb, says, said) => offer({
  title: `${capital(verb)} ${name}`,
  says,
  fields: [{ name: "reason", label: "Reason" }],
  verb: capital(verb),
  async run({ reason }) {
    await ask("POST", path("services", name, verb), { body: reason ? object({ reason: JSON.stringify(reason) }) : undefined });
    return `${name} ${said}.`;
  },
});
