"""Three stock nodes with TLS, haproxy in front of them, and the workers that connect through it."""

import json
import os
import shutil
import signal
import socket
import sys
from pathlib import Path

from fleet import IDS, Client, Fleet, new_directory, serve
from processes import Settings, eventually, run

NEW_IDS = [41, 5, 1000]
QUEUE = "shop"
HAPROXY = shutil.which("haproxy") or "/usr/sbin/haproxy"

# Each request goes to the next node. haproxy repeats none that it has sent, so that it hides no failure.
# `inter` also limits the TLS handshake of a check, which is slow on a loaded machine.
CONFIGURATION = """
global
    maxconn 400
    nbthread 1
    hard-stop-after 3s
defaults
    mode http
    timeout connect 5s
    timeout client 60s
    timeout server 60s
    timeout check 10s
    option redispatch 1
listen flotilla
    bind {address} ssl crt {certs}/haproxy.pem
    balance roundrobin
    option httpchk GET /health/ready
    default-server ssl ca-file {certs}/ca.crt check inter 2s fall 2 rise 1
"""


def _keep(*_):
    """main.py ends all processes, and a failure also shows the logs of those that had stopped."""


class Balancer:
    def __init__(self, certs, fleet):
        self._certs, self._fleet = certs, fleet
        self._file = new_directory() / "haproxy.cfg"
        # haproxy cannot choose a port. This socket reserves one, and gets no connections because it does not listen.
        self._reservation = socket.socket()
        self._reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        self._reservation.bind(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._reservation.getsockname()[1]}"
        run("certs", "create-proxy", "127.0.0.1", "--certs", certs)
        (certs / "haproxy.pem").write_text((certs / "proxy.crt").read_text() + (certs / "proxy.key").read_text())
        self._configure()
        self.process = serve(_keep, "-W", "-db", "-f", self._file, executable=HAPROXY)
        self._loads = 0
        self._wait_until_loaded()

    def reload(self):
        self._configure()
        self.process.send(signal.SIGUSR2)
        self._wait_until_loaded()

    def _configure(self):
        servers = "".join(f"    server node-{node.id} {node.http}\n" for node in self._fleet)
        self._file.write_text(CONFIGURATION.format(address=self.address, certs=self._certs) + servers)

    def _wait_until_loaded(self):
        self._loads += 1

        def check():
            if self.process.status is not None:
                raise RuntimeError(f"haproxy has ended: {self.process}")
            assert self.process.errors.count("Loading success") >= self._loads, self.process

        eventually(check)


class Deployment:
    def __init__(self, reconnect_window):
        certs = new_directory()
        run("certs", "create-ca", "--certs", certs)
        for node_id in IDS + NEW_IDS:
            run("certs", "create-node", node_id, "127.0.0.1", "--certs", certs)
        self.fleet = Fleet(_keep, options=["--certs", certs], variables={"FLOTILLA_CERTS": str(certs)})
        self.balancer = Balancer(certs, self.fleet)
        self._authority = new_directory()
        shutil.copy(certs / "ca.crt", self._authority)
        self._worker_settings = self._access("worker", "--queues", QUEUE) | {"reconnect_window": reconnect_window}
        self.client_settings = self._access("writer")
        self.ledger = Settings.scratch / "ledger"
        self.ledger.touch()
        # The build of each running worker.
        self.workers = {}
        # A node refuses a token that it has not heard of yet.
        variables = {"FLOTILLA_CERTS": str(self._authority), "FLOTILLA_TOKEN": self.client_settings["token"]}
        for node in self.fleet:
            eventually(lambda node=node: Client(node.http, variables).run("workflow", "list"))

    def _access(self, role, *options):
        token = self.fleet.any.json("token", "create", "--role", role, *options)["token"]
        return {"join": self.balancer.address, "certs": str(self._authority), "token": token}

    def start_worker(self, build):
        settings = json.dumps(self._worker_settings | {"queue": QUEUE, "build": build})
        variables = {name: value for name, value in os.environ.items() if name == "FLOTILLA_LIBRARY"}
        program = Path(__file__).resolve().with_name("shop.py")
        worker = serve(_keep, "-B", program, self.ledger, settings, executable=sys.executable, variables=variables)
        worker.wait_for(r"worker \d+ is open")
        self.workers[worker] = build

    def stop_workers(self, workers):
        for worker in workers:
            worker.send(signal.SIGTERM)
        for worker in workers:
            worker.wait()
            del self.workers[worker]

    def workers_of(self, build):
        return [worker for worker, own in self.workers.items() if own == build]

    def add_node(self, node_id):
        """A restarted node has new ports, as a pod has a new address."""
        self.fleet.add(node_id).wait_until_ready()
        self.balancer.reload()

    def check_voters(self):
        for node in self.fleet:
            status = node.json("status")
            assert status["ready"], status
            assert all(sorted(group["voters"]) == sorted(self.fleet.nodes) for group in status["groups"]), status

    def check_processes(self):
        for process in [self.balancer.process, *self.workers, *(node.process for node in self.fleet)]:
            if process.status is not None:
                raise RuntimeError(f"ended by itself: {process}")
