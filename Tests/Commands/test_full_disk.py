"""The runbook for a full disk, on a small tmpfs."""

import base64
import contextlib
import os
import random
import re
import shutil
import signal
import subprocess
import urllib.error
from pathlib import Path

from fleet import Client, CommandTest, Node, new_directory, serve
from processes import Settings, eventually


def child_of(pid):
    return int(Path(f"/proc/{pid}/task/{pid}/children").read_text().split()[0])


class FullDisk(CommandTest):
    def small_node(self, *wrapper, size=400 << 20):
        """Returns the first node of a fleet, its process, and its disk as seen from outside."""
        disk = new_directory()
        sandbox = [
            "--die-with-parent",
            "--dev-bind",
            "/",
            "/",
            "--size",
            str(size),
            "--tmpfs",
            disk,
        ]
        if not shutil.which("bwrap") or subprocess.run(["bwrap", *sandbox, "true"], check=False).returncode != 0:
            self.skipTest("bubblewrap is not installed, or makes no sandbox here")
        options = [
            "--data",
            disk / "data",
            "--listen",
            "127.0.0.1:0",
            "--http",
            "127.0.0.1:0",
            "--run-cache",
            0,
        ]
        process = serve(
            self.addCleanup,
            *sandbox,
            *wrapper,
            Settings.executable,
            "node",
            "run",
            "--id",
            7,
            "--bootstrap",
            *options,
            executable="bwrap",
        )
        node = Client(re.search(r" http=(\S+)", process.wait_for(r"the node has started.*\n")[0])[1])
        self.until(lambda: node.json("status"), ready=True)
        return node, process, Path(f"/proc/{child_of(process.pid)}/root{disk}")

    def start_large(self, node, started):
        """Returns the ID of a waiting run of 1 MB, or None if the disk is full."""
        # A failed request may have taken effect, so its repetition has the same ID and input.
        noise = random.Random(len(started)).randbytes(750_000)
        words = ["signal", "emit:" + base64.b64encode(noise).decode()]
        body = {"type": "sample_words", "id": f"r{len(started)}", "input": words}
        try:
            started.append(node.request("/v1/workflows", body)["id"])
        except urllib.error.HTTPError as error:
            self.assertIn("disk", error.read().decode())
            return None
        return started[-1]

    def test_terminating_the_active_runs_does_not_use_up_the_reserve(self):
        node, _, disk = self.small_node()
        started = []
        # A held run stays active.
        node.run("fleet", "hold")
        while len(started) < 90:
            eventually(lambda: self.assertTrue(self.start_large(node, started)))
        (disk / "filler").write_bytes(bytes(shutil.disk_usage(disk).free - (30 << 20)))
        eventually(lambda: self.assertIsNone(self.start_large(node, started)))
        for run_id in started:
            node.request(f"/v1/workflows/{run_id}/terminate", {})
        self.assertGreater(shutil.disk_usage(disk).free, 16 << 20)
        node.run("workflow", "prune", "--finished")
        eventually(lambda: self.assertTrue(self.start_large(node, started)))

    def test_a_node_restarts_after_a_killed_compaction_has_filled_it(self):
        node, process, disk = self.small_node("sh", "-c", '"$@"; exec "$@"', "twice")
        node.start("r", ["step:a"])
        result = node.result("r")
        eventually(lambda: self.assertRegex(node.metrics(), r"flotilla_stored_runs\S* 1\n"))
        leftover = disk / "data/checkpoints/000900.sst"
        leftover.write_bytes(bytes(shutil.disk_usage(disk).free - (200 << 10)))
        os.kill(child_of(child_of(process.pid)), signal.SIGKILL)
        node = Client(process.wait_for(r"(?s)the node has started.*the node has started[^\n]* http=(\S+)\s")[1])
        self.until(lambda: node.json("status"), ready=True)
        self.assertEqual(node.result("r"), result)
        eventually(lambda: self.assertFalse(leftover.exists()))

    def test_one_node_of_three_stops_no_run_and_gives_up_its_leadership(self):
        node, process, disk = self.small_node()
        join = ["--join", re.search(r" address=(\S+)", process.wait_for(r"the node has started.*\n")[0])[1]]
        others = [Node(self.addCleanup, number, new_directory(), join).wait_until_ready() for number in (8, 9)]
        self.until_equal(lambda: {len(group["voters"]) for group in node.json("status")["groups"]}, {3})
        (disk / "filler").write_bytes(bytes(shutil.disk_usage(disk).free - (30 << 20)))
        self.until_equal(lambda: {group["role"] for group in node.json("status")["groups"]}, {"follower"})
        for number in range(6):
            node.start(f"r{number}", ["step:a", "signal"])
        for number in range(6):
            others[0].run("workflow", "signal", f"r{number}", "word", "--value", '"hi"')
            self.assertEqual(others[0].result(f"r{number}")[-1], "hi")

    def test_a_prune_frees_it_although_the_active_runs_exceed_the_reserve(self):
        node, process, _ = self.small_node()
        started = []

        def start():
            return self.start_large(node, started)

        def start_one():
            run_id = start()
            assert run_id, process
            return run_id

        for _ in range(160):
            node.request(f"/v1/workflows/{eventually(start_one)}/terminate", {})
        waiting = list(iter(lambda: eventually(start), None))
        self.assertEqual(node.text("workflow", "prune", "--finished"), "Removed 160 workflows.\n")
        eventually(start_one)
        self.assertEqual(node.json("workflow", "count")["count"], len(waiting) + 1)

    def test_a_prune_frees_a_disk_of_64_mib_that_holds_streams(self):
        node, _, disk = self.small_node(size=64 << 20)
        for number in range(30):
            noise = base64.b64encode(random.Random(number).randbytes(150_000)).decode()
            node.request("/v1/workflows", {"type": "sample_words", "id": f"r{number}", "input": ["emit:" + noise]})
            node.result(f"r{number}")
        eventually(lambda: self.assertRegex(node.metrics(), r"flotilla_stored_runs\S* 30\n"))

        def folder_bytes(pattern):
            total = 0
            for path in disk.glob(pattern):
                # A compaction may have deleted the file since it was listed.
                with contextlib.suppress(FileNotFoundError):
                    total += path.stat().st_size
            return total

        def fill():
            with (disk / "filler").open("ab") as filler:
                filler.write(bytes(max(0, shutil.disk_usage(disk).free - (7 << 20))))

        def check_size(pattern, limit):
            fill()
            self.assertLess(folder_bytes(pattern), limit)

        eventually(lambda: check_size("data/log/*", 6 << 20))
        self.assertGreater(folder_bytes("data/checkpoints/*.sst"), 4 << 20)
        self.assertEqual(node.text("workflow", "prune", "--finished"), "Removed 30 workflows.\n")
        eventually(lambda: check_size("data/checkpoints/*.sst", 1 << 20))
