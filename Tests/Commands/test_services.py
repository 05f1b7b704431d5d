"""flotilla service, with a program on each node."""

import json

from fleet import IDS, FleetTest, ids
from processes import eventually, run

SCRIPT = 'echo "instance $FLOTILLA_INSTANCE says $WORD on port $0"; exec sleep 3600'


class Services(FleetTest):
    def blueprint(self, word):
        service = {
            "command": ["sh", "-c", SCRIPT, "{port}"],
            "variables": {"WORD": word},
            "health": "running",
            "instances": 3,
            "release": {"strategy": "blueGreen", "watch": "100ms"},
        }
        path = self.fleet.directory / f"{word}.json"
        path.write_text(json.dumps({"services": {"talker": service}}))
        return path

    def describe(self):
        return self.cli.json("service", "describe", "talker")

    def expect_instances(self, word):
        """Waits until every node reports three instances that say `word`, and returns their numbers."""

        def check(node):
            service = node.json("service", "describe", "talker")
            self.assert_has(service, state="stable", ready=3)
            instances = service["instances"]
            endpoints = node.json("service", "endpoints", "talker")["endpoints"]
            self.assertEqual(
                {endpoint["address"]: endpoint["node"] for endpoint in endpoints},
                {instance["address"]: instance["node"] for instance in instances},
            )
            lines = {line["text"]: line for line in node.json("service", "logs", "talker")["lines"]}
            for instance in instances:
                text = f"instance {instance['number']} says {word} on port {instance['address'].rpartition(':')[2]}"
                self.assertIn(text, lines)
                self.assert_has(lines[text], instance=instance["number"], node=instance["node"])
            return set(ids(instances, "number"))

        return [eventually(lambda node=node: check(node)) for node in self.fleet][-1]

    def test_a_service_is_rolled_out_rolled_back_and_restarted_on_all_nodes(self):
        hello = self.blueprint("hello")
        self.assertEqual(run("service", "validate", hello).output, f"{hello} describes 1 services.\n")
        self.assertIn("talker", self.cli.text("service", "plan", hello))
        self.cli.run("service", "apply", hello, "--wait")
        self.expect_instances("hello")
        self.assertEqual(ids(self.describe()["instances"], "node"), IDS)
        self.assertEqual(self.cli.text("service", "plan", hello), "No changes.\n")

        self.cli.run("service", "apply", self.blueprint("goodbye"))
        self.cli.run("service", "pause", "talker")
        self.until(self.describe, paused=True)
        self.cli.run("service", "resume", "talker", "--wait")
        self.expect_instances("goodbye")

        self.cli.run("service", "rollback", "talker", "--wait")
        before = self.expect_instances("hello")
        self.cli.run("service", "restart", "talker", "--wait")
        self.assertFalse(before & self.expect_instances("hello"))
        self.cli.run("service", "apply", "-", stdin=b'{"services": {}}')
        self.until(lambda: self.cli.json("service", "describe"), services=[])
