// Who does tasks for runs, and which tasks wait for somebody.

import { get } from "./api.js";
import { h } from "./dom.js";
import { attributes, badge, section, table } from "./parts.js";

export default {
  every: () => 2000,

  load: (_, signal) => get("/v1/workers", signal),

  draw: ({ workers, queues }) => [
    h("h1", null, "Workers"),
    table("Workers", ["Worker", "State", "Queue", "Build", "Tasks", "Running", "Free", "Labels and resources"], workers.map((worker) => ({
      key: worker.id,
      cells: [worker.name, worker.status === "active" ? badge("completed", "active") : badge("warning", "unreachable"), worker.queue,
        worker.build ?? "", worker.tasks.join(", "), worker.running, worker.free, attributes({ ...worker.labels, ...worker.resources })],
    })), "No workers. Start one with 'flotilla worker run'."),
    section("Queues", table("Queues", ["Queue", "Waiting", "Workers"], queues.map((queue) => ({
      key: queue.name,
      cells: [queue.name, queue.waiting, workers.filter((worker) => worker.queue === queue.name).length || badge("warning", "none")],
    })), "No tasks are waiting.")),
  ],
};
