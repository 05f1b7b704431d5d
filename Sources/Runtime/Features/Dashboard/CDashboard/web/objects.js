// Durable objects by name and key, with their state.

import { get, path, query } from "./api.js";
import { h } from "./dom.js";
import { json, moment, section, table } from "./parts.js";

const prefix = "object.";
const limit = 100;
const link = (name, key, text) => h("a.id", { href: `#/objects/${encodeURIComponent(name)}/${encodeURIComponent(key)}` }, text);

export default {
  every: () => 2000,

  async load({ parts: [name, key] }, signal) {
    const { versions } = await get("/v1/workflow-versions", signal);
    const names = [...new Set(versions.map((version) => version.type))].filter((type) => type.startsWith(prefix)).map((type) => type.slice(prefix.length));
    const shown = name || names[0];
    const [page, state] = await Promise.all([
      shown && get(`/v1/workflows${query({ type: prefix + shown, status: "running", order: "newest", limit })}`, signal),
      key && get(path("objects", name, key), signal).catch((error) => ({ missing: error.message })),
    ]);
    return { names, name: shown, key, state, objects: page?.workflows ?? [] };
  },

  draw({ names, name, key, state, objects }) {
    const open = (event) => {
      event.preventDefault();
      const { name, key } = Object.fromEntries(new FormData(event.target));
      location.hash = `#/objects/${encodeURIComponent(name)}/${encodeURIComponent(key)}`;
    };
    const keyOf = (run) => run.id.slice(prefix.length + name.length + 1);
    return [
      h("h1", null, "Objects"),
      h("form.filters", { onsubmit: open, role: "search" },
        h("label", null, h("span", null, "Object"), h("select", { name: "name", value: name }, names.map((name) => h("option", null, name)))),
        h("label", null, h("span", null, "Key"), h("input", { name: "key", value: key ?? "", required: true })),
        h("button", { type: "submit" }, "Show")),
      key && section(`${name} ${key}`, state.missing ? h("p.problem", null, state.missing) : json(state.state)),
      name && section(`Latest keys of ${name}`, table(`Keys of ${name}`, ["Key", "Since"],
        objects.map((run) => ({ key: run.run, cells: [link(name, keyOf(run), keyOf(run)), moment(run.startedAt)] })))),
      !names.length && h("p.quiet", null, "No node has registered an object."),
    ];
  },
};
