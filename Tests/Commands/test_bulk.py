"""flotilla bulk, and the workflow commands with --all."""

from fleet import FleetTest, ids, new_directory

COUNT = 24


class Bulk(FleetTest):
    def start_runs(self, prefix, words, count=COUNT):
        runs = [f"{prefix}{number:03}" for number in range(count)]
        for run_id in runs:
            self.cli.request("/v1/workflows", {"type": "sample_words", "id": run_id, "input": words})
        return runs

    def listed(self, prefix, *options):
        return ids(self.cli.json("workflow", "list", "--id-prefix", prefix, "--limit", 1000, *options)["workflows"])

    def change_all(self, prefix, verb, *words):
        output = self.cli.text("workflow", verb, "--all", *words, "--id-prefix", prefix, "--yes")
        self.assertIn(f"{COUNT} of {COUNT} done, 0 skipped, 0 failed.", output)

    def test_each_action_reaches_every_matching_run_and_no_other(self):
        bystanders = self.start_runs("bystander-", ["signal"], count=3)
        stock = new_directory() / "stock"
        runs = self.start_runs("a-", ["signal", f"need:{stock}", "signal"])

        def expect(status):
            self.until_equal(lambda: self.listed("a-", "--status", status), runs)

        self.change_all("a-", "pause")
        expect("paused")
        self.change_all("a-", "resume")
        self.change_all("a-", "signal", "word", "--value", '"go"')
        expect("failed")
        stock.touch()
        self.change_all("a-", "retry")
        expect("running")
        self.change_all("a-", "cancel")
        expect("cancelled")
        self.change_all("a-", "prune")
        self.assertEqual(self.listed("a-"), [])
        self.assertEqual(self.listed("bystander-", "--status", "running"), bystanders)

    def test_an_operation_is_listed_paused_resumed_and_cancelled(self):
        # At one run a second, the operation outlasts any stall of the machine.
        runs = self.start_runs("slow-", ["signal"], count=150)
        words = ["--all", "--id-prefix", "slow-", "--yes", "--rate", 1, "--detach"]
        operation = self.cli.json("workflow", "terminate", *words)["id"]

        def describe():
            return self.cli.json("bulk", "describe", operation)

        self.until(describe, total=len(runs))
        for node in self.fleet:
            self.assert_has(node.json("bulk", "list")["operations"][0], id=operation, action="terminate")
        for verb, status in [("pause", "paused"), ("resume", "running"), ("cancel", "cancelled")]:
            self.cli.run("bulk", verb, operation)
            self.until(describe, status=status)
        self.assertTrue(self.listed("slow-", "--status", "running"))

    def test_a_stop_names_the_open_operation_that_would_undo_it(self):
        self.start_runs("undone-", ["signal"], count=150)
        words = ["--all", "--id-prefix", "undone-", "--yes"]
        self.cli.run("workflow", "pause", *words)
        operation = self.cli.json("workflow", "resume", *words, "--rate", 1, "--detach")["id"]
        self.addCleanup(self.cli.run, "bulk", "cancel", operation)
        self.addCleanup(self.cli.run, "fleet", "resume")
        for stop in [["fleet", "hold"], ["workflow", "pause", *words]]:
            self.until_equal(lambda stop=stop: f"bulk cancel {operation}" in self.cli.run(*stop).errors, True)
