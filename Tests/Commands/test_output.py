"""A command either delivers all of its output or fails, and a backup replaces no file."""

import fcntl
import os
import shutil
import signal
import struct
import subprocess
import termios
from pathlib import Path

from fleet import CommandTest, Fleet, new_directory
from processes import PATIENCE, Process, Settings, eventually, run

# More than a pipe holds.
LARGE = "x" * 200_000


class OutputTests(CommandTest):
    @classmethod
    def setUpClass(cls):
        cls.node = Fleet(cls.addClassCleanup, [7]).any
        cls.node.request("/v1/workflows", {"type": "sample_words", "id": "large", "input": ["signal"]})
        cls.node.run("workflow", "signal", "large", "word", "--value", "-", stdin=f'"{LARGE}"'.encode())
        cls.node.result("large")

    def spawn(self, *words, **options):
        command = [Settings.executable, *words, "--http", self.node.http]
        process = self.enterContext(subprocess.Popen(command, stderr=subprocess.PIPE, text=True, **options))
        self.addCleanup(process.kill)
        return process

    def assert_ends(self, process, status, message):
        errors = process.communicate(timeout=PATIENCE)[1]
        self.assertEqual(process.returncode, status, errors)
        self.assertIn(message, errors)

    def test_a_full_disk_fails_the_command(self):
        for words in ["status"], ["workflow", "list", "--json"], ["workflow", "--help"], ["backup", "create", "-"]:
            with self.subTest(words), open("/dev/full", "w") as full:
                self.assert_ends(self.spawn(*words, stdout=full), 1, "No space left on device")

    def test_a_command_that_follows_a_stream_ends_when_its_output_is_lost(self):
        self.node.start("open", ["emit:a", "signal"])
        with open("/dev/full", "w") as full:
            self.assert_ends(self.spawn("workflow", "follow", "open", stdout=full), 1, "No space left on device")

    def test_a_closed_output_fails_the_command(self):
        for words in ["status"], ["workflow", "result", "large"], ["backup", "create", "-"]:
            with self.subTest(words):
                self.assert_ends(self.spawn(*words, preexec_fn=lambda: os.close(1)), 1, "standard output")

    def test_no_file_of_a_node_gets_the_number_of_a_closed_stream(self):
        data = new_directory()
        words = ["node", "run", "--id", "7", "--bootstrap", "--listen", "127.0.0.1:0", "--data", data]
        for executable in {Settings.executable, *Settings.backup_clients}:
            with subprocess.Popen(["sh", "-c", 'exec "$@" <&- >&- 2>&-', "sh", executable, *words]) as node:
                try:
                    files = Path(f"/proc/{node.pid}/fd")
                    eventually(lambda files=files: self.assertGreater(len(list(files.iterdir())), 8))
                    self.assertEqual({os.readlink(files / name) for name in "012"}, {"/dev/null"})
                finally:
                    node.kill()

    def test_without_proc_a_command_fails_instead_of_ignoring_its_arguments(self):
        sandbox = ["bwrap", "--dev-bind", "/", "/", "--tmpfs", "/proc"]
        if not shutil.which("bwrap") or subprocess.run([*sandbox, "true"], check=False).returncode != 0:
            self.skipTest("bubblewrap is not installed, or makes no sandbox here")
        command = [*sandbox, Settings.executable, "backup", "verify", "none"]
        ended = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
        self.assertEqual((ended.returncode, ended.stdout), (1, ""))
        self.assertIn("mount /proc", ended.stderr)

    def test_a_pipe_without_a_reader_ends_the_command_quietly_even_if_sigpipe_is_ignored(self):
        reader, writer = os.pipe()
        os.close(reader)
        with open(writer, "wb") as pipe:
            # Python ignores SIGPIPE.
            process = self.spawn("workflow", "result", "large", stdout=pipe, restore_signals=False)
        self.assertEqual((process.communicate(timeout=PATIENCE)[1], process.returncode), ("", 141))

    def test_a_slow_reader_of_a_non_blocking_pipe_gets_everything(self):
        reader, writer = os.pipe()
        os.set_blocking(writer, False)
        capacity = fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ)
        with open(writer, "wb") as pipe:
            process = self.spawn("workflow", "result", "large", stdout=pipe)
        with open(reader) as pipe:

            def unread():
                return struct.unpack("i", fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)))[0]

            self.until_equal(unread, capacity)
            self.assertEqual(pipe.read().count("x"), len(LARGE))
        self.assert_ends(process, 0, "")

    def test_a_backup_is_whole_if_standard_error_goes_to_the_same_file(self):
        path = new_directory() / "merged"
        with path.open("wb") as file:
            command = [Settings.executable, "backup", "create", "-", "--http", self.node.http]
            subprocess.run(command, stdout=file, stderr=subprocess.STDOUT, timeout=PATIENCE, check=True)
        run("backup", "verify", path)

    def test_backups_whose_reader_has_gone_do_not_block_the_next_one(self):
        reader, writer = os.pipe()
        os.close(reader)
        with open(writer, "wb") as pipe:
            for _ in range(9):
                self.assert_ends(self.spawn("backup", "create", "-", stdout=pipe), 1, "Broken pipe")
        self.node.run("backup", "create", new_directory() / "next")

    def test_standard_input_is_read_from_where_the_caller_has_left_it(self):
        self.node.start("rest", ["signal"])
        path = new_directory() / "lines"
        path.write_text('header\n"body"')
        with path.open("rb", buffering=0) as file:
            file.seek(len("header\n"))
            signalling = self.spawn(
                "workflow", "signal", "rest", "word", "--value", "-", stdin=file, stdout=subprocess.PIPE
            )
            self.assert_ends(signalling, 0, "")
        self.assertEqual(self.node.result("rest"), ["body"])

    def test_a_file_name_that_is_not_utf_8_is_refused_instead_of_changed(self):
        folder = new_directory()
        self.assert_ends(
            self.spawn("backup", "create", os.fsencode(folder) + b"/caf\xe9"), 1, "argument 3 is not valid UTF-8"
        )
        self.assertEqual(os.listdir(folder), [])

    def test_a_backup_keeps_a_file_that_gets_its_name_in_the_meantime(self):
        folder = new_directory()
        self.node.process.send(signal.SIGSTOP)
        try:
            backup = Process(["backup", "create", folder / "friday"], variables=self.node.variables)
            self.addCleanup(backup.kill)
            eventually(lambda: self.assertTrue(list(folder.glob("*.partial"))))
            (folder / "friday").write_text("another program's")
        finally:
            self.node.process.send(signal.SIGCONT)
        self.assertIn("a backup replaces nothing", backup.wait(1).errors)
        self.assertEqual([file.read_text() for file in folder.iterdir()], ["another program's"])

    def test_a_backup_does_not_follow_a_dangling_link(self):
        folder = new_directory()
        (folder / "latest").symlink_to(folder / "nowhere")
        refusal = run("backup", "create", folder / "latest", variables=self.node.variables, status=1)
        self.assertIn("a backup replaces nothing", refusal.errors)
        self.assertEqual(os.listdir(folder), ["latest"])
