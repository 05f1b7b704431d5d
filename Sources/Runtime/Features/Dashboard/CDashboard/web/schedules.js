// Schedules, when they fire next, and what came of them.

import { ask, get, may, object, path } from "./api.js";
import { offer } from "./dialogs.js";
import { h } from "./dom.js";
import { badge, duration, moment, runLink, runsLink, table } from "./parts.js";

const verbs = {
  trigger: [() => true, "Starts its workflow now, in addition to its scheduled times."],
  pause: [(schedule) => !schedule.paused, "It does not fire until it is resumed. Workflows that it started keep running."],
  resume: [(schedule) => schedule.paused, "It fires again from now on. The times of the pause are skipped."],
};

export default {
  every: () => 2000,

  load: (_, signal) => get("/v1/schedules", signal),

  draw: ({ schedules }) => [
    h("h1", null, "Schedules"),
    table("Schedules", ["Name", "State", "Starts", "When", "Next", "Firings", "Actions"],
      schedules.map((schedule) => ({
        key: schedule.name,
        cells: [
          h("b", null, schedule.name),
          schedule.problem ? badge("failed", schedule.problem) : schedule.paused ? badge("paused", `paused ${schedule.note ?? ""}`) : badge("running", "fires"),
          runsLink({ type: schedule.workflow }, schedule.workflow),
          schedule.cron ? h("span", null, h("code", null, schedule.cron), ` ${schedule.timeZone}`) : `every ${duration(schedule.everySeconds * 1000)}`,
          h("ul.plain", null, schedule.next.slice(0, 3).map((time) => h("li", null, moment(time)))),
          [`${schedule.fired} fired`, schedule.skipped > 0 && `, ${schedule.skipped} skipped`, schedule.queued > 0 && `, ${schedule.queued} queued`,
            h("ul.plain", null, schedule.recent.slice(-3).reverse().map((firing) => h("li", null, runLink(firing.workflow, moment(firing.time)))))],
          h("div.buttons", null, Object.entries(verbs).filter(([verb, [isFor]]) => isFor(schedule) && may(`POST /v1/schedules/{name}/${verb}`))
            .map(([verb, [, says]]) => h("button", { type: "button", onclick: () => change(schedule.name, verb, says) }, capital(verb)))),
        ],
      })),
      "No schedules. Create one with 'flotilla schedule create'."),
  ],
};

const capital = (text) => text[0].toUpperCase() + text.slice(1);

const change = (name, verb, says) => offer({
  title: `${capital(verb)} ${name}`,
  says,
  fields: verb === "pause" ? [{ name: "note", label: "Reason" }] : [],
  verb: capital(verb),
  async run({ note }) {
    const schedule = await ask("POST", path("schedules", name, verb), { body: note ? object({ note: JSON.stringify(note) }) : undefined });
    return verb === "trigger" ? `${name} has fired ${schedule.fired} times.` : `${name} ${schedule.paused ? "is paused" : "fires again"}.`;
  },
});
