"""Runs on disk, with the real RocksDB and the optimized executable."""

import re
import shutil

from fleet import CommandTest, Fleet, Node
from processes import eventually, run

# Together they exceed the cache of a restore.
RUNS = 40
WORDS = ["step:a", "emit:" + "x" * 300_000, "signal"]


class StoredRuns(CommandTest):
    def check(self, node, run_id):
        self.assertEqual(node.json("workflow", "count", "--status", "paused")["count"], RUNS)
        found = node.json("workflow", "list", "--attributes-from", "n=9", "--attributes-before", "n=11")["workflows"]
        self.assertEqual([entry["id"] for entry in found], ["r9", "r10"])
        self.assertEqual(node.request(f"/v1/workflows/{run_id}")["input"], WORDS)

    def finish(self, node, run_id):
        node.run("workflow", "resume", run_id)
        node.run("workflow", "signal", run_id, "word", "--value", '"b"')
        self.assertEqual(node.result(run_id), ["a", "b"])

    def test_they_survive_kills_reach_a_new_node_and_are_restored(self):
        fleet = Fleet(self.addCleanup, [7], options=["--run-cache", 0, "--snapshot-threshold", 100])
        node = fleet[7]
        for number in range(RUNS):
            body = {"type": "sample_words", "id": f"r{number}", "input": WORDS, "attributes": {"n": str(number)}}
            node.request("/v1/workflows", body)
            node.run("workflow", "pause", f"r{number}")

        def has_small_snapshots():
            # The log then no longer reaches back to the runs.
            run_id = node.request("/v1/workflows", {"type": "benchmark_steps", "input": {"steps": 1500}})["id"]
            node.result(run_id)
            try:
                sizes = [path.stat().st_size for path in node.data.glob("snapshots/2-*.snap")]
            except FileNotFoundError:
                sizes = []
            assert sizes and max(sizes) < 300_000, sizes

        eventually(has_small_snapshots)
        gauges = dict(re.findall(r"^(flotilla_stored_\w+) (\d+)$", node.metrics(), re.MULTILINE))
        self.assertGreaterEqual(int(gauges["flotilla_stored_runs"]), RUNS)
        self.assertGreater(int(gauges["flotilla_stored_run_bytes"]), RUNS * 300_000)
        fleet.kill(7)
        self.assertIn("every checksum matches", run("storage", "verify", node.data).output)
        self.check(fleet.add(7).wait_until_ready(), "r0")
        joined = fleet.add(12).wait_until_ready()
        self.check(joined, "r1")

        backup, data = fleet.directory / "backup", fleet.directory / "restored"
        joined.run("backup", "create", backup)
        self.finish(joined, "r1")
        run("backup", "restore", backup, "--data", data)
        restored = Node(self.addCleanup, 1, data, []).wait_until_ready()
        self.check(restored, "r2")
        restored.run("fleet", "resume")
        self.finish(restored, "r2")

        fleet.kill(7)
        shutil.rmtree(node.data / "checkpoints")
        for verb in ["verify", "repair"]:
            self.assertIn("restore a backup", run("storage", verb, node.data, status=1).errors)
