"""flotilla worker and graph."""

import json

from fleet import Fleet, FleetTest, ids, serve
from processes import eventually, run

GRAPH = {
    "tasks": {
        "split": {"input": {"$from": "input"}},
        "double": {"each": {"$from": "split"}, "input": {"$from": "item"}},
        "left": {"task": "split", "input": {"$from": "double.0"}},
        "all": {"task": "split", "input": {"$from": "double"}},
    }
}


class Tasks(FleetTest):
    def start_worker(self, node, queue):
        words = ["--join", node.http, "--name", f"{queue}-{node.id}", "--queue", queue, "--concurrency", 2]
        return serve(self.addCleanup, "worker", "run", *words, "split=cat", "double=echo $(($(cat) * 2))")

    def test_a_workflow_is_unregistered_once_its_worker_has_stopped(self):
        # The worker takes the samples over, which other tests need.
        cli = Fleet(self.addCleanup, [7]).any
        words = ["--join", cli.http, "--queue", "shop", "--workflows", "--build", "b1"]
        worker = serve(self.addCleanup, "worker", "run", *words)
        eventually(lambda: self.assertRegex(cli.text("workflow", "versions"), r"sample_words +b1 +0 +1 +yes"))
        self.assertRegex(cli.text("worker", "list"), r"active +b1")
        self.assertIn("still has", cli.run("workflow", "unregister", "sample_words", status=1).errors)
        worker.stop()
        eventually(lambda: cli.run("workflow", "unregister", "sample_words", "--version", 1))

    def test_a_graph_keeps_each_result_with_its_task_and_element(self):
        path = self.fleet.directory / "graph.json"
        path.write_text(json.dumps(GRAPH))
        self.assertEqual(run("graph", "validate", path, "--input", "[1]").output, f"{path} is valid.\n")
        workers = [self.start_worker(node, "default") for node in self.fleet]
        numbers = list(range(1, 9))
        output = self.cli.run("graph", "run", path, "--id", "doubles", "--input", json.dumps(numbers)).json
        self.assertEqual(output, {"left": 2, "all": [number * 2 for number in numbers]})
        for node in self.fleet:
            tasks = {task["name"]: task for task in node.json("graph", "describe", "doubles")["tasks"]}
            self.assertEqual(
                {name: task["status"] for name, task in tasks.items()}, dict.fromkeys(GRAPH["tasks"], "done")
            )
            self.assert_has(tasks["double"], count=8, done=8)
        for worker in workers:
            worker.stop()

    def test_every_node_lists_the_workers_of_all_nodes_and_the_limits_of_queues(self):
        # A queue is kept by one node, so several queues make the list ask several nodes.
        queues = {node.id: f"media{node.id}" for node in self.fleet}
        workers = [self.start_worker(node, queues[node.id]) for node in self.fleet]
        for node in self.fleet:
            self.cli.run("worker", "limit", queues[node.id], "--concurrency", node.id)

        def summary(node):
            listed = node.json("worker", "list")
            found = [worker for worker in listed["workers"] if worker["queue"] != "default"]
            limits = {queue["name"]: queue["concurrency"] for queue in listed["queues"] if queue.get("concurrency")}
            return ids(found, "name"), limits

        names = sorted(f"{queue}-{node_id}" for node_id, queue in queues.items())
        for node in self.fleet:
            self.until_equal(lambda node=node: summary(node), (names, {queue: id for id, queue in queues.items()}))
        for worker in workers:
            worker.stop()
