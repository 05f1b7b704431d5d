// Requests to the node that this page came from.

import { signIn } from "./dialogs.js";

/// An answer that is an error, or none at all (status 0).
export class Problem extends Error {
  constructor(status, detail) {
    super(detail);
    this.status = status;
  }
}

/// A whole number or fraction with more digits than this browser's numbers have.
export class Digits {
  constructor(text) {
    this.text = text;
  }

  toString() {
    return this.text;
  }
}

/// Who looks, by what "/v1/caller" said: {name, role, may}.
export let caller = { may: [] };
export const setCaller = (value) => (caller = value);
/// Whether they may send a request, such as "POST /v1/workflows/{id}/cancel".
export const may = (request) => caller.may.includes(request);

/// A path of parts that may hold anything.
export const path = (...parts) => "/v1/" + parts.map(encodeURIComponent).join("/");

/// A JSON object of members that are JSON already, so that numbers keep their digits.
export const object = (members) =>
  `{${Object.entries(members).filter(([, text]) => text).map(([name, text]) => `${JSON.stringify(name)}:${text}`).join()}}`;

export const query = (values) => {
  const pairs = Object.entries(values).filter(([, value]) => value !== undefined && value !== null && value !== "");
  return pairs.length ? "?" + new URLSearchParams(pairs) : "";
};

/// - body: JSON as text, so that its numbers keep their digits.
export async function ask(method, address, { body, signal } = {}) {
  for (;;) {
    const token = sessionStorage.getItem("token");
    const headers = token ? { Authorization: `Bearer ${token}` } : {};
    const response = await fetch(address, { method, cache: "no-store", body, signal, headers }).catch(unanswered);
    const text = await response.text().catch(unanswered);
    const isJSON = /json/.test(response.headers.get("content-type") ?? "");
    if (response.ok) return isJSON ? parse(text) : text;
    const detail = (isJSON && parse(text).detail) || `${response.status} ${response.statusText}`;
    if (response.status !== 401) throw new Problem(response.status, detail);
    await signIn(detail, token);
  }
}

export const get = (address, signal) => ask("GET", address, { signal });

/// Lists or counts runs. Until all nodes are upgraded they cannot leave out internal runs, so those are shown too.
export const getRuns = (address, filter, signal) =>
  get(address + query({ internal: 0, ...filter }), signal).catch((error) => {
    if (error.status !== 503 || !/nodes are upgraded/.test(error.message)) throw error;
    return get(address + query({ ...filter, internal: null }), signal);
  });

export const delay = (milliseconds) => new Promise((resume) => setTimeout(resume, milliseconds));

function unanswered(error) {
  throw error.name === "AbortError" ? error : new Problem(0, "this node does not respond");
}

function parse(text) {
  // A reviver makes parsing several times slower.
  if (!/[\d.]{16}/.test(text)) return JSON.parse(text);
  return JSON.parse(text, (_, value, context) => {
    const isChanged = typeof value === "number" && context?.source && String(value) !== context.source;
    return isChanged && /\d{16}/.test(context.source.replace(".", "")) ? new Digits(context.source) : value;
  });
}
