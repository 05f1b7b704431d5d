// Runs by the filters of the API, which stand in the address as well: whoever opens the link sees the same.

import { ask, get, getRuns, may, object, path, query } from "./api.js";
import { bulkButtons, mayStart } from "./bulk.js";
import { offer } from "./dialogs.js";
import { h, show } from "./dom.js";
import { attributes, badge, localized, moment, plural, queueName, runBadge, runLink, runTime, statuses, table, text, typeName } from "./parts.js";

const pair = (placeholder) => ({ placeholder, title: placeholder, pattern: "[^=]+=.+" });
/// The fields under "More filters": a label, and the properties of the input.
const more = {
  finishedFrom: ["Finished from"],
  finishedBefore: ["Finished before"],
  parent: ["Parent", { placeholder: "ID", size: 8 }],
  version: ["Version", { pattern: "[0-9]+", title: "a whole number", inputmode: "numeric", size: 3 }],
  queueKey: ["Queue key", { size: 8 }],
  attributePrefix: ["Attribute prefix", pair("name=prefix")],
  attributeFrom: ["Attribute at least", pair("name=value")],
  attributeBefore: ["Attribute below", pair("name=value")],
};
const dates = ["startedFrom", "startedBefore", "finishedFrom", "finishedBefore"];
const names = ["status", "type", "idPrefix", "attribute", "since", "until", "startedFrom", "startedBefore", "internal", ...Object.keys(more)];
const ages = [["", "any time"], ["15m", "last 15 minutes"], ["1h", "last hour"], ["1d", "last day"], ["7d", "last week"]];
const limit = 50;

const given = (params) => Object.fromEntries(names.map((name) => [name, params[name]]));
const address = ({ order, after, ...params }) =>
  `#/runs${query({ ...given(params), order: order === "newest" ? null : order, after })}`;
/// Searching for an internal ID asks for internal runs too.
const filter = (params) => ({ ...given(params), internal: params.internal === "1" || params.idPrefix?.startsWith("$") ? 1 : 0 });

/// The run IDs that are ticked. Only those on the page count.
const ticked = new Set();
addEventListener("hashchange", () => ticked.clear());

export default {
  every: () => 2000,

  async load(params, signal) {
    const [page, count, versions] = await Promise.all([
      getRuns("/v1/workflows", { ...filter(params), order: params.order ?? "newest", after: params.after, limit }, signal),
      getRuns("/v1/workflow-count", filter(params), signal),
      get("/v1/workflow-versions", signal),
    ]);
    return { page, count, types: [...new Set(versions.versions.map((version) => version.type))] };
  },

  draw({ page, count, types }, params) {
    const isFirst = !params.after;
    const present = statuses.filter((status) => count.byStatus[status]);
    const buttons = () => bulkButtons("workflows", filter(params), present, page.workflows.filter((run) => ticked.has(run.run)), () => ticked.clear());
    const tick = (run) => (event) => {
      ticked[event.target.checked ? "add" : "delete"](run.run);
      show(document.querySelector(".bulk"), buttons());
    };
    const box = (run) => mayStart("workflows") &&
      h("input", { type: "checkbox", "aria-label": `Select ${run.id}`, checked: ticked.has(run.run), onchange: tick(run) });
    return [
      h("div.title", null, h("h1", null, "Runs"),
        may("POST /v1/workflows") && h("button", { type: "button", onclick: () => start(types, params.type) }, "Start a run")),
      form(params, types),
      h("div.summary-bar", null,
        h("p.counts", { role: "status" }, plural(count.count, "run"), ": ", present.map((status) =>
          h("a", { href: address({ ...params, after: null, status }) }, badge(status, `${count.byStatus[status].toLocaleString()} ${status}`)))),
        h("div.buttons.bulk", null, buttons())),
      page.unavailable && h("p.problem", null, `Incomplete, because these clusters do not respond: ${page.unavailable.join(", ")}`),
      table("Runs", ["Status", "Run", "Workflow", "Queue", "Started", "Duration", "Node", "Attributes"],
        page.workflows.map((run) => ({
          key: run.run,
          cells: [
            h("label.pick", null, box(run), runBadge(run)), runLink(run.id), typeName(run),
            run.queue && [queueName(run), run.queue.reason && h("div.quiet", null, localized(run.queue.reason))],
            moment(run.startedAt), runTime(run), run.owner ?? "none", attributes(run.attributes),
          ],
        })),
        isFirst ? "No run matches the filter." : "No more runs."),
      h("nav.further", { "aria-label": "More runs" },
        !isFirst && h("a", { href: address({ ...params, after: null }) }, "First page"),
        page.next && h("a", { href: address({ ...params, after: page.next }) }, "Next page")),
    ];
  },
};

const any = (names) => [["", "any"], ...names.filter(Boolean).map((name) => [name, name])];

function form(params, types) {
  const apply = (event) => {
    event.preventDefault();
    const element = event.target.form ?? event.target;
    // An unfinished date counts as none, so only patterns are checked.
    const invalid = element.querySelector("[pattern]:invalid");
    if (invalid) {
      invalid.closest("details").open = true;
      return invalid.reportValidity();
    }
    const data = new FormData(element);
    const values = { ...Object.fromEntries(data), status: data.getAll("status").join(), until: params.until };
    for (const name of dates) if (values[name]) values[name] = new Date(values[name]).toISOString();
    location.hash = address(values);
  };
  const field = (label, control) => h("label", null, h("span", null, label), control);
  const date = (name) => h("input", { name, type: "datetime-local", value: local(params[name]), onchange: apply });
  const choice = (name, options) => h("select", { name, value: params[name] ?? options[0][0], onchange: apply },
    options.map(([value, text]) => h("option", { value }, text)));
  const check = (name, value, label) => h("label", null,
    h("input", { type: "checkbox", name, value, checked: !!params[name]?.split(",").includes(value), onchange: apply }), label);
  const input = (name, properties) => h("input", { name, value: params[name] ?? "", size: 10, onchange: apply, ...properties });
  const active = Object.keys(more).filter((name) => params[name]).length;
  const isOtherAge = params.since && !ages.some(([age]) => age === params.since);
  return h("form.filters", { onsubmit: apply, role: "search" },
    h("label.search", null, h("span", null, "Search"),
      h("input", { name: "idPrefix", type: "search", value: params.idPrefix ?? "", placeholder: "ID or ID prefix", onchange: apply })),
    field("Workflow", choice("type", any([...new Set([...types, params.type ?? types[0]])]))),
    field("Attribute", input("attribute", { placeholder: "name=value", size: 14 })),
    field("Started", choice("since", isOtherAge ? [...ages, [params.since, `last ${params.since}`]] : ages)),
    field("First", choice("order", [["newest", "newest"], ["oldest", "oldest"]])),
    field("Started from", date("startedFrom")), field("Started before", date("startedBefore")),
    h("fieldset", { "aria-label": "Statuses" }, statuses.map((status) => check("status", status, badge(status))),
      check("internal", "1", "internal runs")),
    h("details", { open: active > 0 }, h("summary", null, "More filters", active > 0 && ` (${active} set)`),
      h("div.filters", null, Object.entries(more).map(([name, [label, properties]]) =>
        field(label, dates.includes(name) ? date(name) : input(name, properties))))));
}

/// As fields for dates write it: local time without a zone.
function local(moment) {
  const time = Date.parse(moment);
  return time ? new Date(time - new Date(time).getTimezoneOffset() * 60_000).toISOString().slice(0, 16) : "";
}

/// Offers the input of the type's last run.
async function start(types, wanted) {
  const type = wanted || types.find((type) => !type.startsWith("object.")) || "";
  const last = await get(`/v1/workflows${query({ type, order: "newest", limit: 1 })}`)
    .then((page) => page.workflows[0] && get(path("workflows", page.workflows[0].id)))
    .catch(() => null);
  await offer({
    title: "Start a run",
    says: "The run executes on a node that has the workflow. If an identical start already used the ID, you get that run.",
    fields: [
      { name: "type", label: "Workflow", required: true, value: type, options: types },
      { name: "id", label: "ID", hint: "Leave it empty to generate an ID." },
      { name: "input", label: "Input, in JSON", kind: "json", value: last ? text(last.input) : "null", hint: last && `Prefilled from the latest run, ${last.id}.` },
    ],
    verb: "Start",
    async run({ type, id, input }) {
      const run = await ask("POST", "/v1/workflows", {
        body: object({ type: JSON.stringify(type), id: id && JSON.stringify(id), input }),
      });
      return [run.id, " runs. ", runLink(run.id, "Open")];
    },
  });
}
