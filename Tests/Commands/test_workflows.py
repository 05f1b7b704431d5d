"""flotilla workflow, awakeable, object, queue and schedule."""

import json

from fleet import IDS, FleetTest, ids, new_directory
from processes import eventually


class Workflows(FleetTest):
    def test_a_run_that_one_node_starts_is_described_by_every_node(self):
        words = json.dumps(["step:one", "emit:half", "step:two"])
        started = self.cli.run("workflow", "start", "sample_words", "--id", "first", "--input", words, "--wait")
        self.assertEqual(started.json, ["one", "two"])
        for node in self.fleet:
            described = node.json("workflow", "describe", "first")
            self.assert_has(described, id="first", type="sample_words", status="completed")
            self.assertEqual([step["name"] for step in described["steps"]], ["one", "two"])
            self.assertEqual(node.result("first"), ["one", "two"])
            events = node.json("workflow", "history", "first")["events"]
            self.assertEqual([event["name"] for event in events if event["kind"] == "step"], ["one", "two"])
            self.assertEqual(node.json("workflow", "follow", "first")["value"], "half")

    def test_lists_and_counts_hold_the_runs_of_both_clusters(self):
        # Enough IDs to hash to both clusters.
        runs = [f"listed-{number:02}" for number in range(12)]
        for run_id in runs:
            self.cli.start(run_id, ["signal"])
        for node in self.fleet:
            first = node.json("workflow", "list", "--id-prefix", "listed-", "--limit", 7)
            rest = self.cli.json("workflow", "list", "--id-prefix", "listed-", "--after", first["next"])
            self.assertEqual(ids(first["workflows"] + rest["workflows"]), runs)
            self.assertEqual(node.json("workflow", "count", "--id-prefix", "listed-")["count"], len(runs))

    def test_versions_name_every_node(self):
        for node in self.fleet:
            versions = {version["type"]: version for version in node.json("workflow", "versions")["versions"]}
            self.assert_has(versions["sample_words"], version=1, nodes=IDS)

    def test_a_move_to_the_same_version_changes_nothing(self):
        self.cli.start("moved", ["signal"])
        self.assert_has(self.cli.json("workflow", "move", "moved", "--to-version", 1), version=1)
        selection = ["--type", "sample_words", "--version", 1, "--id-prefix", "moved"]
        operation = self.cli.json("workflow", "move", "--all", "--yes", "--to-version", 1, *selection)
        self.assert_has(operation, action="move", toVersion=1, done=0, skipped=1)

    def test_a_run_takes_a_signal_and_an_update_and_answers_a_query(self):
        self.cli.start("talk", ["signal", "update"])
        self.cli.run("workflow", "signal", "talk", "word", "--value", '"hello"')
        reply = self.cli.run("workflow", "update", "talk", "word", "--input", '"world"', "--wait", "1m")
        self.assertEqual(reply.json, "world, indeed")
        self.assertEqual(self.cli.result("talk"), ["hello", "world"])
        for node in self.fleet:
            self.assertEqual(node.run("workflow", "query", "talk", "said", "--input", 1).json, ["world"])

    def test_a_paused_run_continues_when_it_is_resumed(self):
        self.cli.start("paused", ["signal"])
        self.cli.run("workflow", "pause", "paused")
        self.cli.run("workflow", "signal", "paused", "word", "--value", '"late"')
        self.assert_has(self.cli.json("workflow", "describe", "paused"), status="paused")
        self.cli.run("workflow", "resume", "paused", "--accept")
        self.assertEqual(self.cli.result("paused"), ["late"])

    def test_a_cancelled_or_terminated_run_keeps_its_reason_until_it_is_pruned(self):
        for verb, status in [("cancel", "cancelled"), ("terminate", "terminated")]:
            self.cli.start(verb, ["signal"])
            self.cli.run("workflow", verb, verb, "--reason", "sold out")
            self.assertIn(f"is {status}: sold out", self.cli.run("workflow", "result", verb, status=1).errors)
            self.cli.run("workflow", "prune", verb)
            self.assertIn("there is no workflow", self.cli.run("workflow", "describe", verb, status=1).errors)

    def test_a_failed_run_is_retried_and_forked_without_repeating_earlier_steps(self):
        stock = new_directory() / "stock"
        self.cli.start("poor", ["step:first", f"need:{stock}", "step:last"])
        self.assertIn(f"there is no {stock}", self.cli.run("workflow", "result", "poor", status=1).errors)
        first = self.cli.json("workflow", "describe", "poor")["steps"][0]
        stock.touch()
        self.cli.run("workflow", "retry", "poor")
        self.assertEqual(self.cli.result("poor"), ["first", str(stock), "last"])
        self.cli.run("workflow", "fork", "poor", "--from", "last", "--id", "forked")
        self.assertEqual(self.cli.result("forked"), ["first", str(stock), "last"])
        for run_id in ["poor", "forked"]:
            steps = self.cli.json("workflow", "describe", run_id)["steps"]
            self.assert_has(steps[0], name="first", recordedAt=first["recordedAt"])

    def test_awakeables_take_a_heartbeat_a_value_or_a_failure(self):
        def token(run_id):
            steps = {step["name"]: step for step in self.cli.json("workflow", "describe", run_id)["steps"]}
            self.assertIn("value", steps.get("token", {}))
            return steps["token"]["value"]

        for run_id in ["resolved", "rejected"]:
            self.cli.start(run_id, ["awakeable"])
        resolved, rejected = eventually(lambda: (token("resolved"), token("rejected")))
        self.assertEqual(self.cli.text("awakeable", "heartbeat", resolved), "Recorded the heartbeat.\n")
        self.cli.run("awakeable", "resolve", resolved, "--value", '"paid"')
        self.cli.run("awakeable", "reject", rejected, "--reason", "no money")
        self.assertEqual(self.cli.result("resolved"), ["paid"])
        self.assertIn("no money", self.cli.run("workflow", "result", "rejected", status=1).errors)

    def test_an_object_adds_up_the_calls_through_all_nodes(self):
        totals = [node.run("object", "call", "counter", "page", "add", "--input", node.id).json for node in self.fleet]
        self.assertEqual(totals, [7, 19, 319])
        self.assertEqual(self.cli.run("object", "describe", "counter", "page").json, 319)

    def test_a_queue_holds_its_runs_until_its_limit_is_raised(self):
        for name in ["imports", "exports"]:
            self.assert_has(self.cli.json("queue", "set", name, "--concurrency", 0), name=name, concurrency=0)
        for number in range(3):
            self.cli.start(f"queued-{number}", [f"step:{number}"], "--queue", "imports")
        for node in self.fleet:
            self.assertEqual(ids(node.json("queue", "list")["queues"], "name"), ["exports", "imports"])
            self.assert_has(node.json("queue", "describe", "imports"), queued=3, running=0)
        self.cli.run("queue", "set", "imports", "--concurrency", 1)
        for number in range(3):
            self.assertEqual(self.cli.result(f"queued-{number}"), [str(number)])
        self.cli.run("queue", "delete", "imports")
        self.assertEqual(ids(self.cli.json("queue", "list")["queues"], "name"), ["exports"])

    def test_a_duration_that_looks_like_months_gets_a_warning(self):
        started = self.cli.run("workflow", "start", "sample_words", "--input", "[]", "--timeout", "3M")
        self.assertIn("--timeout 3M means minutes", started.errors)

    def test_a_delayed_run_starts_when_its_delay_is_ended(self):
        self.cli.start("delayed", ["step:early"], "--delay", "24h")
        self.cli.run("workflow", "requeue", "delayed", "--delay", "0s")
        self.assertEqual(self.cli.result("delayed"), ["early"])

    def test_a_schedule_is_paused_fired_replaced_and_deleted(self):
        def describe():
            return self.cli.json("schedule", "describe", "report")

        # The schedule must not fire by itself during the test.
        timing = ["--cron", "30 2 29 2 *", "--overlap", "allow"]
        self.cli.run("schedule", "create", "report", "sample_words", *timing, "--input", '["step:report"]')
        for node in self.fleet:
            self.assertEqual(ids(node.json("schedule", "list")["schedules"], "name"), ["report"])
        self.cli.run("schedule", "pause", "report", "--reason", "holidays")
        self.assert_has(describe(), paused=True, note="holidays")
        self.cli.run("schedule", "resume", "report")
        self.assert_has(describe(), paused=False)

        triggered = self.cli.json("schedule", "trigger", "report")
        self.assertEqual(self.cli.result(triggered["recent"][0]["workflow"]), ["report"])
        self.cli.run("schedule", "backfill", "report", "--from", "2020-01-01T00:00:00Z", "--to", "2025-01-01T00:00:00Z")
        self.until(describe, fired=3)
        for year in [2020, 2024]:
            self.assertEqual(self.cli.result(f"report@{year}-02-29T02:30:00Z"), ["report"])

        self.cli.run("schedule", "replace", "report", "sample_words", "--every", "2h", "--input", "[]")
        self.assert_has(describe(), everySeconds=7200, input=[])
        self.cli.run("schedule", "delete", "report")
        self.assertEqual(self.cli.json("schedule", "list")["schedules"], [])
