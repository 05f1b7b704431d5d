"""Tests the programs that use the library: the `flotilla` command, `flotilla host` and the example.

FLOTILLA names the command, and FLOTILLA_EXAMPLE the compiled example.
"""

import http.server
import json
import os
import shutil
import signal
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

HEADER = struct.Struct("<IHHIIIIQ")
HELLO, STOP, REQUEST, READY, LOG, CLOSED, RESPONSE = 1, 2, 3, 100, 101, 102, 103


def frame(kind: int, name: str = "", options: object = None, payload: bytes = b"", call: int = 0) -> bytes:
    parts = [name.encode(), b"" if options is None else json.dumps(options).encode(), payload]
    size = HEADER.size + sum(map(len, parts))
    return HEADER.pack(size, kind, 0, len(parts[0]), len(parts[1]), call, 0, 0) + b"".join(parts)


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def eventually(condition: Callable[[], object]) -> None:
    """Polls until the condition holds. A refused connection counts as not yet."""
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except OSError:
            pass
        time.sleep(0.02)
    raise AssertionError("the condition did not hold within 30 seconds")


def fetch(address: str, path: str) -> bytes:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{address}{path}", timeout=30) as response:
        return bytes(response.read())


class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.send_response(204)
        self.end_headers()

    def log_message(self, format: str, *args: Any) -> None:
        pass


class ProgramTest(unittest.TestCase):
    """Gives each test a folder, and ends the processes that it starts."""

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.command = os.environ["FLOTILLA"]
        self.address = ""

    def spawn(self, *words: str, **options: Any) -> "subprocess.Popen[bytes]":
        process = self.enterContext(subprocess.Popen(words, cwd=self.folder, **options))
        self.addCleanup(process.kill)
        return process

    def start_node(self, *options: str, **variables: str) -> "subprocess.Popen[bytes]":
        self.address = address = f"127.0.0.1:{free_port()}"
        words = ["node", "run", "--id=1", "--bootstrap", f"--listen=127.0.0.1:{free_port()}", f"--http={address}"]
        words += [f"--data={tempfile.mkdtemp(dir=self.folder)}", "--log-level=critical", "--jobs-allow=127.0.0.0/8"]
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("SSL_", "FLOTILLA"))}
        node = self.spawn(self.command, *words, *options, env=inherited | variables)
        eventually(lambda: fetch(address, "/health/ready"))
        return node

    def call(self, *words: str) -> str:
        return subprocess.check_output([self.command, *words, f"--http={self.address}"], cwd=self.folder, text=True)

    def make_certificate(self, name: str) -> Path:
        path = self.folder / f"{name}.pem"
        words = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        words += ["-subj", f"/CN={name}", "-addext", "subjectAltName=IP:127.0.0.1"]
        subprocess.run([*words, "-out", path, "-keyout", path.with_suffix(".key")], check=True, capture_output=True)
        return path

    def delivers_to(self, certificate: Path) -> bool:
        """Returns whether the node delivers a job to an HTTPS server that has this certificate."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, certificate.with_suffix(".key"))
        with http.server.HTTPServer(("127.0.0.1", 0), Receiver) as server:
            server.socket = context.wrap_socket(server.socket, server_side=True)
            threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
            job = f"job-{time.monotonic_ns()}"
            try:
                self.call(
                    "job", "create", f"--id={job}", f"--url=https://127.0.0.1:{server.server_port}/", "--attempts=1"
                )

                def status() -> str:
                    return str(json.loads(fetch(self.address, f"/v1/jobs/{job}"))["status"])

                eventually(lambda: status() in ("delivered", "dead"))
                return status() == "delivered"
            finally:
                server.shutdown()


class CommandTests(ProgramTest):
    def test_a_node_on_rocksdb_serves_the_dashboard_and_stops_on_sigterm(self) -> None:
        node = self.start_node("--storage=rocksdb")
        self.assertIn(b"<html", fetch(self.address, "/"))
        self.assertIn(self.address, self.call("status", "--json"))
        node.terminate()
        self.assertEqual(node.wait(30), 0)

    def test_a_node_loads_rocksdb_at_its_start_so_that_its_file_may_be_removed_later(self) -> None:
        self.assertIn("libflotilla-rocksdb", Path(f"/proc/{self.start_node().pid}/maps").read_text())

    def test_a_node_without_the_bundled_rocksdb_does_not_start(self) -> None:
        if not Path(self.command).with_name("libflotilla.so").exists():
            self.skipTest("the command is the wheel's launcher")
        copy = shutil.copytree(
            Path(self.command).parent, self.folder / "library", ignore=shutil.ignore_patterns("*rocksdb.so*")
        )
        words = ["node", "run", "--id=1", "--bootstrap", "--listen=127.0.0.1:0", f"--data={self.folder}/data"]
        ended = subprocess.run([copy / "flotilla", *words], capture_output=True, text=True, timeout=60, check=False)
        self.assertEqual(ended.returncode, 1)
        self.assertIn("install the package again", ended.stderr)

    def test_a_node_runs_programs_and_they_end_when_it_is_killed(self) -> None:
        node = self.start_node("--programs")
        port = free_port()
        server = [sys.executable, "-m", "http.server", str(port), "--bind", "127.0.0.1"]
        (self.folder / "web.json").write_text(json.dumps({"services": {"web": {"command": server}}}))
        self.call("service", "apply", "web.json")
        eventually(lambda: fetch(f"127.0.0.1:{port}", "/"))
        node.kill()
        eventually(lambda: self.enterContext(socket.create_server(("127.0.0.1", port))))

    def test_https_trusts_the_authorities_in_ssl_cert_file_and_no_others(self) -> None:
        known, unknown = self.make_certificate("known"), self.make_certificate("unknown")
        self.start_node(SSL_CERT_FILE=str(known))
        self.assertTrue(self.delivers_to(known))
        self.assertFalse(self.delivers_to(unknown))

    def test_further_authorities_leave_those_of_the_system_trusted(self) -> None:
        system, further = self.make_certificate("system"), self.make_certificate("further")
        (self.folder / "trusted").mkdir()
        (self.folder / "trusted/system.pem").symlink_to(system)
        subprocess.run(["openssl", "rehash", self.folder / "trusted"], check=True)
        self.start_node(f"--jobs-ca-file={further}", SSL_CERT_DIR=str(self.folder / "trusted"))
        self.assertTrue(self.delivers_to(system))
        self.assertTrue(self.delivers_to(further))

    def test_further_authorities_leave_a_system_bundle_without_hashed_names_trusted(self) -> None:
        system, further, unknown = map(self.make_certificate, ["system", "further", "unknown"])
        self.start_node(f"--jobs-ca-file={further}", SSL_CERT_FILE=str(system), SSL_CERT_DIR=str(self.folder / "none"))
        self.assertEqual([self.delivers_to(server) for server in (system, further, unknown)], [True, True, False])

    def test_further_authorities_work_on_a_system_that_has_none(self) -> None:
        further, none = self.make_certificate("further"), str(self.folder / "none")
        self.start_node(f"--jobs-ca-file={further}", SSL_CERT_FILE=none, SSL_CERT_DIR=none)
        self.assertTrue(self.delivers_to(further))


class HostTests(ProgramTest):
    def start_host(self, **options: object) -> "subprocess.Popen[bytes]":
        self.socket, theirs = socket.socketpair()
        self.enterContext(self.socket).settimeout(60)
        with theirs:
            host = self.spawn("sh", "-c", 'exec "$0" host 3<&0 </dev/null', self.command, stdin=theirs)
        self.stream = self.enterContext(self.socket.makefile("rb"))
        hello = {"protocol": 1, "role": "node", "exclusive": True, "settings": {"data": "data"}}
        self.socket.sendall(frame(HELLO, options=hello | options))
        self.receive(READY)
        return host

    def receive(self, wanted: int) -> tuple[int, bytes]:
        """Skips to the next frame of a kind, and returns its call and its payload."""
        while True:
            size, kind, _, name_size, options_size, call, _, _ = HEADER.unpack(self.stream.read(HEADER.size))
            payload = self.stream.read(size - HEADER.size)[name_size + options_size :]
            if kind == wanted:
                return call, payload

    def test_signals_are_left_to_the_parent_which_stops_it(self) -> None:
        host = self.start_host()
        for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
            host.send_signal(number)
        self.socket.sendall(frame(REQUEST, "GET /v1/workflows", call=1))
        self.receive(RESPONSE)
        self.socket.sendall(frame(STOP))
        self.assertEqual(self.receive(CLOSED), (0, b""))
        self.assertEqual(host.wait(30), 0)

    def test_it_ends_when_the_socket_closes_with_frames_unread(self) -> None:
        host = self.start_host()
        self.socket.sendall(b"".join(frame(REQUEST, "GET /openapi.json", call=call) for call in range(1, 20)))
        self.receive(RESPONSE)
        self.stream.close()
        self.socket.close()
        self.assertEqual(host.wait(30), 0)

    def test_a_parent_may_write_megabytes_before_it_reads_megabytes(self) -> None:
        self.start_host()
        calls = range(1, 101)
        for call in calls:
            self.socket.sendall(frame(REQUEST, "GET /openapi.json", payload=b" " * 200_000, call=call))
        answers = dict(self.receive(RESPONSE) for _ in calls)
        self.assertEqual(sorted(answers), list(calls))
        self.assertEqual(len(set(answers.values())), 1)
        self.assertIn("paths", json.loads(answers[1]))

    def test_a_parent_that_stops_reading_counts_as_stalled(self) -> None:
        self.start_host(stallTimeout="300ms", logLevel="warning", workflows=[{"name": "idle", "version": 1}])
        self.socket.sendall(frame(REQUEST, "POST /v1/workflows", payload=b'{"type":"idle","id":"a","input":0}', call=1))
        self.receive(RESPONSE)
        # The first answer stays unread, and the second is work that comes during the stall.
        self.socket.sendall(frame(REQUEST, "GET /v1/workflows", call=2))
        self.socket.sendall(frame(REQUEST, "GET /v1/workflows/a/result?wait=2s", call=3))
        time.sleep(5)
        self.assertIn(b"has not served its node", self.receive(LOG)[1])

    def test_a_malformed_frame_is_answered_before_it_ends(self) -> None:
        host = self.start_host()
        self.socket.sendall(b"\xff" * 64)
        self.assertIn(b"protocolError", self.receive(CLOSED)[1])
        self.assertEqual(host.wait(30), 0)

    def test_without_a_socket_it_explains_itself(self) -> None:
        result = subprocess.run([self.command, "host"], capture_output=True, text=True, check=False)
        self.assertEqual(result.returncode, 2)
        self.assertIn("file descriptor 3", result.stderr)


class ExampleTests(ProgramTest):
    def run_example(self) -> list[str]:
        return subprocess.check_output([os.environ["FLOTILLA_EXAMPLE"]], cwd=self.folder, text=True).splitlines()

    def test_it_continues_after_a_kill_and_repeats_no_recorded_step(self) -> None:
        first = self.spawn(os.environ["FLOTILLA_EXAMPLE"], stdout=subprocess.PIPE)
        assert first.stdout is not None
        self.assertRegex(first.stdout.readline(), b"^charging")
        self.assertRegex(first.stdout.readline(), b"^shipping")
        first.kill()
        first.wait()
        *steps, result = self.run_example()
        self.assertEqual(json.loads(result)["output"], "shipped")
        self.assertEqual([step for step in steps if step.startswith("charging")], [])
        self.assertEqual(self.run_example(), [result])
