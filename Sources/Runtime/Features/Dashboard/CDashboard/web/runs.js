// Runs by the filters of the API, which stand in the address as well: whoever opens the link sees the same.

import { ask, get, may, object, path, query } from "./api.js";
import { offer } from "./dialogs.js";
import { h } from "./dom.js";
import { attributes, badge, moment, plural, runLink, runTime, statuses, table, text, typeName } from "./parts.js";

const names = ["status", "type", "attribute", "startedFrom", "startedBefore"];
const limit = 50;

const filter = (params) => Object.fromEntries(names.map((name) => [name, params[name]]));
const address = ({ order, after, ...params }) =>
  `#/runs${query({ ...filter(params), order: order === "newest" ? null : order, after })}`;

export default {
  every: () => 2000,

  async load(params, signal) {
    const [page, count, versions] = await Promise.all([
      get(`/v1/workflows${query({ ...filter(params), order: params.order ?? "newest", after: params.after, limit })}`, signal),
      get(`/v1/workflow-count${query(filter(params))}`, signal),
      get("/v1/workflow-versions", signal),
    ]);
    return { page, count, types: [...new Set(versions.versions.map((version) => version.type))] };
  },

  draw({ page, count, types }, params) {
    const isFirst = !params.after;
    return [
      h("div.title", null, h("h1", null, "Runs"),
        may("POST /v1/workflows") && h("button", { type: "button", onclick: () => start(types, params.type) }, "Start a run")),
      form(params, types),
      h("p.counts", { role: "status" }, plural(count.count, "run"), ": ",
        statuses.filter((status) => count.byStatus[status]).map((status) =>
          h("a", { href: address({ ...params, after: null, status }) }, badge(status, `${count.byStatus[status].toLocaleString()} ${status}`)))),
      page.unavailable && h("p.problem", null, `Incomplete, because these clusters do not respond: ${page.unavailable.join(", ")}`),
      table("Runs", ["Status", "Run", "Workflow", "Started", "Duration", "Node", "Attributes"],
        page.workflows.map((run) => ({
          key: run.run,
          cells: [badge(run.status), runLink(run.id), typeName(run), moment(run.startedAt), runTime(run), run.owner ?? "none", attributes(run.attributes)],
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
    const values = Object.fromEntries(new FormData(event.target.form ?? event.target));
    for (const name of ["startedFrom", "startedBefore"]) if (values[name]) values[name] = new Date(values[name]).toISOString();
    location.hash = address(values);
  };
  const field = (label, control) => h("label", null, h("span", null, label), control);
  const date = (name) => h("input", { name, type: "datetime-local", value: local(params[name]), onchange: apply });
  const choice = (name, options) => h("select", { name, value: params[name] ?? options[0][0], onchange: apply },
    options.map(([value, text]) => h("option", { value }, text)));
  return h("form.filters", { onsubmit: apply, role: "search" },
    field("Status", choice("status", any(statuses))),
    field("Workflow", choice("type", any([...new Set([...types, params.type ?? types[0]])]))),
    field("Attribute", h("input", { name: "attribute", value: params.attribute ?? "", placeholder: "name=value", onchange: apply })),
    field("Started from", date("startedFrom")), field("before", date("startedBefore")),
    field("First", choice("order", [["newest", "newest"], ["oldest", "oldest"]])));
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
