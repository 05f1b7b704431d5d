"""Sites with several workers and PostgreSQL, which are reloaded under load."""

import concurrent.futures
import contextlib
import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

import psycopg
import pytest

from support import ENVIRONMENT, SDK, eventually

RELOADS = int(os.environ.get("FLOTILLA_RELOADS", "3"))
WORKERS = 2


class Postgres:
    """A server that listens on a socket in its own directory."""

    def __init__(self, directory):
        self.directory = directory
        self.environment = {"PGHOST": directory, "PGUSER": "shop", "PGDATABASE": "postgres"}
        programs = sorted(Path("/usr/lib/postgresql").glob("*/bin"))
        assert programs, "install PostgreSQL with: scripts/setup postgresql"
        self._programs = programs[-1]
        # It refuses to run as root.
        self._user = "nobody" if os.geteuid() == 0 else None
        if self._user:
            shutil.chown(directory, self._user)
        self._run("initdb", "--username=shop", "--auth=trust", "--no-sync")

    def _run(self, program, *arguments):
        command = [self._programs / program, f"--pgdata={self.directory}/data", *arguments]
        subprocess.run(command, user=self._user, cwd="/", check=True, stdout=subprocess.DEVNULL, timeout=60)

    def control(self, action):
        options = f"-k {self.directory} -c listen_addresses= -c fsync=off"
        self._run("pg_ctl", action, "--mode=fast", f"--log={self.directory}/log", f"--options={options}")

    def execute(self, statement):
        with psycopg.connect(host=self.directory, user="shop", dbname="postgres") as connection:
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else None


@pytest.fixture
def postgres():
    with tempfile.TemporaryDirectory(prefix="flotilla-postgres-") as directory:
        server = Postgres(directory)
        server.control("start")
        try:
            server.execute("create table orders (id text primary key, customer text)")
            yield server
        finally:
            server.control("stop")


@contextlib.contextmanager
def site(command, directory, environment):
    """Yields the server's main process, and a function that returns the JSON of a GET or None."""
    environment = ENVIRONMENT | environment
    environment["PYTHONPATH"] += f":{SDK}/tests/sites"
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def get(path):
            with contextlib.closing(http.client.HTTPConnection(*listener.getsockname(), timeout=60)) as connection:
                # A worker that ends may close a connection that it has just accepted.
                with contextlib.suppress(ConnectionError):
                    connection.request("GET", path)
                    response = connection.getresponse()
                    assert response.status == 200, response.read()
                    return json.load(response)
                return None

        arguments = [sys.executable, "-m", *command.format(listener.fileno(), WORKERS).split()]
        with subprocess.Popen(
            arguments, cwd=directory, env=environment, pass_fds=[listener.fileno()], start_new_session=True
        ) as process:
            try:
                yield process, get
            finally:
                os.killpg(process.pid, signal.SIGKILL)


def workers_of(process):
    """Returns the children of a server that have opened the data directory."""
    found = set()
    for child in Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split():
        with contextlib.suppress(OSError):
            if "libflotilla" in Path(f"/proc/{child}/maps").read_text():
                found.add(int(child))
    return found


@pytest.mark.parametrize(
    "command",
    [
        "gunicorn --bind fd://{} --workers {} --log-level warning django_site",
        "uvicorn --fd {} --workers {} --log-level warning --timeout-worker-healthcheck 60 fastapi_site:app",
    ],
    ids=["django", "fastapi"],
)
def test_no_run_fails_or_sees_a_request_while_the_site_is_reloaded(command, postgres, tmp_path):
    done = threading.Event()

    def place_orders(name):
        placed = []
        while not done.wait(0.1):
            placed.append(f"{name}-{len(placed)}")
            eventually(lambda: get(f"/orders/{placed[-1]}"))
        return placed

    def reload():
        old = eventually(lambda: workers_of(process))
        process.send_signal(signal.SIGHUP)
        eventually(lambda: (now := workers_of(process)) and not now & old)

    with site(command, tmp_path, postgres.environment) as (process, get):
        with concurrent.futures.ThreadPoolExecutor() as pool:
            clients = [pool.submit(place_orders, name) for name in ("ann", "bob", "eve")]
            try:
                for number in range(RELOADS):
                    reload()
                    if number == RELOADS // 2:
                        postgres.control("restart")
            finally:
                done.set()
        ids = [id for client in clients for id in client.result()]
        counts = eventually(lambda: (found := get("/count")) and not found.get("running") and found)
    assert {status: count for status, count in counts.items() if count} == {"completed": len(ids)}
    expected = {(id + suffix, None) for id in ids for suffix in ("", "/first")}
    assert set(postgres.execute("select * from orders")) == expected
