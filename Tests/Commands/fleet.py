"""Fleets of node processes, and the base class of the tests that use one."""

import functools
import itertools
import json
import re
import tempfile
import unittest
import urllib.request
from pathlib import Path

from processes import PATIENCE, Process, Settings, eventually, run

# None is 0, 1 or its own index, and one needs two bytes, so an ID that is lost or truncated cannot look right.
IDS = [7, 12, 300]
SLOTS = 4096

# The processes whose logs a failure shows.
servers = []


def new_directory():
    return Path(tempfile.mkdtemp(dir=Settings.scratch))


def ids(items, key="id"):
    return sorted(item[key] for item in items)


def serve(cleanup, *words, **options):
    """Starts a process that keeps running. `cleanup` registers its end."""
    process = Process(words, **options)
    servers.append(process)
    cleanup(servers.remove, process)
    cleanup(process.kill)
    return process


class Client:
    """Sends commands to one address."""

    def __init__(self, http, variables=None):
        self.http = http
        self.variables = {"FLOTILLA_HTTP": http} | (variables or {})

    def run(self, *words, **options):
        return run(*words, variables=self.variables, **options)

    def text(self, *words, **options):
        return self.run(*words, **options).output

    def json(self, *words, **options):
        return self.run(*words, "--json", **options).json

    def start(self, run_id, words, *options):
        """Starts a run of sample_words."""
        return self.json("workflow", "start", "sample_words", "--id", run_id, "--input", json.dumps(words), *options)

    def result(self, run_id):
        return self.run("workflow", "result", run_id).json

    def metrics(self):
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{self.http}/metrics") as page:
            return page.read().decode()

    def request(self, path, body=None):
        """For what no command does, and for setting up many runs cheaply."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"http://{self.http}{path}", data, {"Content-Type": "application/json"})
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=PATIENCE) as response:
            return json.load(response)


class Node(Client):
    def __init__(self, cleanup, node_id, data, options, variables=None):
        self.id, self.data = node_id, data
        self.process = serve(
            cleanup,
            *("node", "run", "--id", node_id, "--data", data, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"),
            *options,
            variables={"FLOTILLA_SAMPLE_TRAPS": "1"},
        )
        started = self.process.wait_for(r"the node has started.*\n")[0]
        self.address = re.search(r" address=(\S+)", started)[1]
        super().__init__(re.search(r" http=(\S+)", started)[1], variables)

    def wait_until_ready(self):
        def check():
            assert self.json("status")["ready"], f"node {self.id} is not ready"

        eventually(check)
        return self


class Fleet:
    def __init__(self, cleanup, node_ids=IDS, *, options=(), policy=(), variables=None):
        self.directory = new_directory()
        self.nodes = {}
        self._cleanup, self._options, self._variables = cleanup, options, variables
        self._turns = itertools.count()
        # A node that a busy machine stalls keeps its memberships.
        policy = ["--voter-timeout", "1h", "--member-timeout", "1h", *policy]
        self.add(node_ids[0], "--bootstrap", *policy).wait_until_ready()
        for node_id in node_ids[1:]:
            self.add(node_id)
        for node in self:
            eventually(lambda node=node: self._check_formed(node))

    def __iter__(self):
        return iter(list(self.nodes.values()))

    def __getitem__(self, node_id):
        return self.nodes[node_id]

    @property
    def any(self):
        """Each node in turn, because every node must answer for the whole fleet."""
        return list(self)[next(self._turns) % len(self.nodes)]

    def add(self, node_id, *options, data=None):
        """Starts a node, or restarts it on its data."""
        seeds = ["--join", ",".join(node.address for node in self)] if self.nodes else []
        data = data or self.directory / str(node_id)
        self.nodes[node_id] = Node(self._cleanup, node_id, data, [*self._options, *seeds, *options], self._variables)
        return self.nodes[node_id]

    def stop(self, node_id):
        self.nodes.pop(node_id).process.stop()

    def kill(self, node_id):
        self.nodes.pop(node_id).process.kill()

    def _check_formed(self, node):
        status = node.json("status")
        assert status["ready"], status
        assert ids(status["fleet"]["nodes"]) == sorted(self.nodes), status
        assert all(sorted(group["voters"]) == sorted(self.nodes) for group in status["groups"]), status


class CommandTest(unittest.TestCase):
    maxDiff = None

    def assert_has(self, value, **members):
        self.assertEqual({name: value.get(name) for name in members}, members, value)

    def until(self, read, **members):
        """Waits until the object that `read` returns has these members, and returns it."""

        def check():
            value = read()
            self.assert_has(value, **members)
            return value

        return eventually(check)

    def until_equal(self, read, expected):
        eventually(lambda: self.assertEqual(read(), expected))


class FleetTest(CommandTest):
    """Has a fleet with two execution clusters, so that lists and counts have parts to merge."""

    # Forming a fleet takes seconds, so only tests that count all of its runs get their own.
    needs_empty_fleet = False

    @classmethod
    def setUpClass(cls):
        cls.fleet = two_cluster_fleet(cls.addClassCleanup) if cls.needs_empty_fleet else _shared_fleet()

    @property
    def cli(self):
        return self.fleet.any


@functools.cache
def _shared_fleet():
    # main.py ends its processes.
    return two_cluster_fleet(lambda *_: None, options=["--programs", "--jobs-allow", "127.0.0.1/32"])


def two_cluster_fleet(cleanup, options=()):
    # A stalled node also keeps its runs, so that tests can count effects.
    options = ["--executor-timeout", "1h", *options]
    # The rebalancer would drain the second cluster after one period.
    fleet = Fleet(cleanup, options=options, policy=["--single-below", "3", "--rebalance-period", "1h"])

    def check(count):
        for node in fleet:
            clusters = node.json("cluster", "list")["clusters"]
            assert len(clusters) == count, clusters
            for cluster in clusters:
                # The cluster that the fleet began with is about to be replaced.
                assert not cluster["spansFleet"], clusters
                assert cluster["phase"] == "active" and sorted(cluster["voters"]) == IDS, clusters
                assert cluster["slots"] == SLOTS // count and not cluster.get("waitsFor"), clusters

    eventually(lambda: check(1))
    fleet.any.run("cluster", "create")
    eventually(lambda: check(2))
    return fleet
