"""flotilla backup. The nodes are the executable under test, and the client may be another one."""

import re
import signal
import socket
import subprocess

from fleet import FleetTest, Node, new_directory
from processes import Settings, run

RUNS_PER_KIND = 6
KINDS = {
    "completed": ["step:a", "emit:b", "step:c"],
    "failed": ["step:a", "nonsense"],
    "running": ["step:a", "signal", "step:c"],
    "paused": ["signal"],
    "cancelled": ["signal"],
}


class Backups(FleetTest):
    needs_empty_fleet = True

    def test_one_signal_ends_a_backup_whose_node_does_not_answer(self):
        directory = new_directory()
        with socket.create_server(("127.0.0.1", 0)) as server:
            server.settimeout(30)
            address = f"127.0.0.1:{server.getsockname()[1]}"
            command = [Settings.executable, "backup", "create", directory / "backup", "--http", address]
            with subprocess.Popen(command) as process, server.accept()[0]:
                process.send_signal(signal.SIGTERM)
                self.assertEqual(process.wait(timeout=10), 128 + signal.SIGTERM)
        self.assertEqual(list(directory.iterdir()), [])

    def populate(self):
        for status, words in KINDS.items():
            for number in range(RUNS_PER_KIND):
                body = {"type": "sample_words", "id": f"{status}-{number}", "input": words}
                self.cli.request("/v1/workflows", body)
        for number in range(RUNS_PER_KIND):
            self.cli.run("workflow", "pause", f"paused-{number}")
            self.cli.run("workflow", "cancel", f"cancelled-{number}")
        self.cli.run("object", "call", "counter", "page", "add", "--input", 42)
        self.cli.run("schedule", "create", "leap", "sample_words", "--cron", "0 9 29 2 *", "--input", "[]")
        self.cli.run("job", "create", "--id", "later", "--url", f"http://{self.cli.http}/", "--delay", "3650d")
        for status in KINDS:
            for number in range(RUNS_PER_KIND):
                self.until(lambda path=f"/v1/workflows/{status}-{number}": self.cli.request(path), status=status)
        for number in range(RUNS_PER_KIND):
            self.until_equal(lambda path=f"/v1/workflows/running-{number}": len(self.cli.request(path)["steps"]), 1)

    @staticmethod
    def runs(node):
        listed = node.json("workflow", "list", "--limit", 1000)["workflows"]
        return {entry["id"]: (entry["run"], entry["type"], entry["status"]) for entry in listed}

    @staticmethod
    def histories(node, runs):
        return {
            run_id: node.request(f"/v1/workflows/{run_id}/history")["events"]
            for run_id in runs
            if run_id.partition("-")[0] in KINDS
        }

    def back_up(self, node, client, path, runs):
        created = node.text("backup", "create", path, executable=client)
        self.assertRegex(created, rf"^Backed up {len(runs)} runs")
        verified = run("backup", "verify", path, executable=client).output
        self.assertIn("with 3 nodes", verified)
        open_count = sum(status in ("running", "parked", "paused") for _, _, status in runs.values())
        self.assertRegex(verified, rf"runs +{len(runs)}, of which {open_count} are open")

    def test_backups_in_a_row_through_every_node_hold_every_run_and_the_last_is_restored(self):
        self.populate()
        directory, nodes, clients = new_directory(), list(self.fleet), Settings.backup_clients
        for number in range(Settings.backup_count):
            # One more run each time, so that a stale capture cannot pass.
            self.cli.start(f"completed-before-{number}", ["step:a"], "--wait")
            runs = self.runs(self.cli)
            self.assertEqual(len(runs), len(KINDS) * RUNS_PER_KIND + 3 + number + 1, runs)
            client, path = clients[number % len(clients)], directory / f"backup-{number}"
            self.back_up(nodes[number % len(nodes)], client, path, runs)
        self.assertEqual(len(list(directory.iterdir())), Settings.backup_count)

        data = directory / "restored"
        self.assertIn("on hold", run("backup", "restore", path, "--data", data, executable=client).output)
        restored = Node(self.addCleanup, 1, data, []).wait_until_ready()
        self.assertEqual(self.runs(restored), runs)
        self.assertEqual(self.histories(restored, runs), self.histories(self.cli, runs))
        restored.run("fleet", "resume")
        restored.run("workflow", "signal", "running-0", "word", "--value", '"b"')
        self.assertEqual(restored.result("running-0"), ["a", "b", "c"])
        self.assertEqual(restored.run("object", "call", "counter", "page", "add", "--input", 1).json, 43)

        piped = self.cli.run("backup", "create", "-", executable=clients[0]).bytes
        summary = run("backup", "restore", "-", "--data", directory / "piped", stdin=piped, executable=clients[0])
        self.assertEqual(re.findall(r"runs +(\d+),", summary.output), [str(len(runs))])
