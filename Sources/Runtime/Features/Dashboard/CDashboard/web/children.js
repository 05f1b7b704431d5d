// Finds the workflow ID of a child. Its parent's history has only its run ID.

import { get, path, Problem, query } from "./api.js";
import { baseID, pageSize } from "./history.js";

export async function findChild(history, { event, name, occurrence }) {
  const { run, events } = history;
  const read = async ({ index }) => (await history.page(events[index - 1], { limit: 1, values: 1 })).events[0]?.value;
  const runID = (await read(event))?.runID;
  if (!runID) throw new Problem(404, "its start cannot be read");
  const digits = [runID.high, runID.low].map((half) => BigInt(`${half}`).toString(16).padStart(16, "0")).join("");
  const isChild = (other) => other?.run.replaceAll("-", "") === digits;
  // A fork inherits children that its source has started.
  const inherited = events.find((other) => other.name === `$inner/parent of ${event.name}` && other.occurrence === occurrence);
  const parent = (inherited && (await read(inherited))?.[0]) ?? baseID(run);

  const defaultID = `${parent}/${run.execution > 1 ? `${run.execution}.` : ""}${name}/${occurrence}`;
  for (const filter of [{ idPrefix: defaultID }, { parent }]) {
    let after;
    do {
      const page = await get(path("workflows") + query({ ...filter, after, limit: pageSize }));
      const child = page.workflows.find(isChild);
      if (child) return child.id;
      if (page.unavailable) throw new Problem(503, "a part of the fleet does not respond");
      after = page.next;
    } while (after);
  }
  throw new Problem(404, "it was not found, and may have been deleted");
}
