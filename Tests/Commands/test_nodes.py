"""flotilla status, node, policy and fleet."""

import json

from fleet import IDS, CommandTest, Fleet, FleetTest, ids
from processes import eventually, run


class Status(FleetTest):
    def test_every_node_reports_itself_and_all_others(self):
        addresses = {node.id: (node.address, node.http) for node in self.fleet}

        def check(node):
            status = node.json("status")
            self.assert_has(status, node=node.id, ready=True)
            self.assertEqual(ids(status["fleet"]["machines"], "node"), IDS)
            self.assertIn(status["fleet"]["leader"], IDS)
            for nodes in [status["fleet"]["nodes"], node.json("node", "list")["nodes"]]:
                self.assertEqual({other["id"]: (other["address"], other["http"]) for other in nodes}, addresses)
            self.assertIn("voters 7,12,300;", node.text("status"))
            self.assertEqual(len(status["fleet"]["clusters"]), 2)
            for cluster in status["fleet"]["clusters"]:
                described = node.json("cluster", "describe", cluster["id"])
                self.assert_has(described, group=cluster["group"], voters=IDS, problem=None)
                self.assertIn(described.get("leader"), IDS)

        for node in self.fleet:
            eventually(lambda node=node: check(node))

    def test_a_policy_that_one_node_sets_reaches_all(self):
        self.assert_has(self.cli.json("policy", "set", "--load-limit", 0.25), loadLimit=0.25)
        for node in self.fleet:
            self.until(lambda node=node: node.json("policy", "describe"), loadLimit=0.25)

    def test_a_fleet_on_hold_stores_starts_and_runs_them_when_it_resumes(self):
        for node in self.fleet:
            # A node that did not answer would be named in another line.
            self.until_equal(
                lambda node=node: node.text("fleet", "hold").splitlines()[-1],
                "The fleet is on hold. It answers reads, and runs nothing until 'flotilla fleet resume'.",
            )
            run_id = f"held-{node.id}"
            node.start(run_id, ["step:a"])
            self.assertIn("still running", node.run("workflow", "result", run_id, "--wait", "200ms", status=1).errors)
            self.assertEqual(self.cli.text("fleet", "resume"), "The fleet is running.\n")
            self.assertEqual(self.cli.result(run_id), ["a"])

    def test_timers_still_fire_after_the_time_is_reset(self):
        self.assertIn("follows the nodes' clocks again", self.cli.text("fleet", "reset-time"))
        self.cli.start("nap", ["sleep:50", "step:awake"])
        self.assertEqual(self.cli.result("nap"), ["awake"])


class Membership(CommandTest):
    def setUp(self):
        self.fleet = Fleet(self.addCleanup)

    def test_a_node_that_returns_on_a_new_address_finds_a_leader_that_has_joined_meanwhile(self):
        self.fleet.stop(300)
        for node_id in (400, 500, 600):
            self.fleet.add(node_id).wait_until_ready()
        for node_id in IDS:
            self.fleet[400].run("node", "drain", node_id)
        self.until_equal(lambda: sorted(self.fleet[400].json("status")["groups"][0]["voters"]), [400, 500, 600])
        moved = self.fleet.add(300)
        self.until_equal(lambda: self.fleet[400].json("node", "list")["nodes"][2]["address"], moved.address)

    def test_a_first_node_that_leaves_on_stop_must_know_the_others(self):
        options = ("--id", 1, "--memory", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
        self.assertIn("second fleet", run("node", "run", *options, "--bootstrap", "--leave-on-stop", status=1).errors)

    def until_nodes(self, member, expected):
        for node in self.fleet:
            self.until_equal(
                lambda node=node: {other["id"]: other.get(member) for other in node.json("node", "list")["nodes"]},
                expected,
            )

    def test_a_fourth_node_takes_a_vote_and_replaces_a_drained_node(self):
        fleet = self.fleet
        fleet.any.start("open", ["step:a", "signal"])
        fleet.add(41).wait_until_ready()
        self.until_nodes("role", {7: "voter", 12: "voter", 300: "voter", 41: "learner"})
        fleet[12].run("node", "promote", 41, "--demote", 300)
        self.until_nodes("role", {7: "voter", 12: "voter", 300: "learner", 41: "voter"})
        fleet[41].run("node", "demote", 12, "--promote", 300)
        self.until_nodes("role", {7: "voter", 12: "learner", 300: "voter", 41: "voter"})

        for verb, is_draining in [("drain", True), ("resume", False), ("drain", True)]:
            fleet.any.run("node", verb, 12)
            self.until_nodes("isDraining", {7: False, 12: is_draining, 300: False, 41: False})
        fleet[300].run("node", "remove", 12)
        self.assertFalse([group for group in fleet[300].json("status")["groups"] if 12 in group["voters"]])
        for node_id in [7, 300, 41]:
            self.until_equal(
                lambda node=fleet[node_id]: [sorted(group["voters"]) for group in node.json("status")["groups"]],
                [[7, 41, 300]] * 2,
            )
        fleet.kill(12)
        self.until_nodes("role", {7: "voter", 300: "voter", 41: "voter"})
        fleet[41].run("workflow", "signal", "open", "word", "--value", '"b"')
        self.assertEqual(fleet[41].result("open"), ["a", "b"])

    def test_commands_that_ask_all_nodes_name_the_one_that_is_down(self):
        fleet = self.fleet
        blueprint = {"services": {"clock": {"instances": 3, "release": {"watch": "100ms"}}}}
        fleet.any.run("service", "apply", "-", "--wait", stdin=json.dumps(blueprint).encode())
        fleet.kill(300)

        def check(node):
            self.assertEqual(ids(node.json("status")["fleet"]["machines"], "node"), [7, 12])
            self.assertIn("node 300", node.run("status", "--check", status=None).output)
            self.assertEqual(node.json("service", "logs", "clock", status=1)["missingNodes"], [300])
            self.assertEqual(node.json("worker", "list", status=1)["unreachableNodes"], [300])
            self.assertIn("Node 300 did not answer", node.text("fleet", "hold"))

        for node in fleet:
            eventually(lambda node=node: check(node))
