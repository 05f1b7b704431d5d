"""Runs `benchmark_steps` on nodes of any language, and observes it only through the HTTP API."""

import contextlib
import http.client
import itertools
import json
import re
import statistics
import time
from collections.abc import Iterator, Sequence
from datetime import datetime
from pathlib import Path
from typing import Any

from processes import BenchmarkError, free_ports, running, wait_for

ENDLESS = 1_000_000_000


class Node:
    """One connection to a node. It is not thread-safe."""

    def __init__(self, port: int, pid: int) -> None:
        self.port, self.pid = port, pid
        self._connection = http.client.HTTPConnection("127.0.0.1", port, timeout=90)

    def close(self) -> None:
        self._connection.close()

    def request(self, path: str, body: object = None) -> tuple[int, str]:
        try:
            if body is None:
                self._connection.request("GET", path)
            else:
                self._connection.request("POST", path, json.dumps(body).encode(), {"Content-Type": "application/json"})
            response = self._connection.getresponse()
            return response.status, response.read().decode()
        except OSError:
            self.close()
            raise

    def call(self, path: str, body: object = None) -> Any:
        status, text = self.request(path, body)
        if status >= 300:
            raise BenchmarkError(f"{path} answered {status}: {text}")
        return json.loads(text or "null")

    def start(self, name: str, steps: int) -> int:
        """Starts a run, and returns the node that owns it."""
        run = self.call("/v1/workflows", {"type": "benchmark_steps", "id": name, "input": {"steps": steps}})
        return int(run.get("owner") or 0)

    def terminate(self, name: str) -> None:
        self.call(f"/v1/workflows/{name}/terminate", {})

    def recorded_steps(self) -> tuple[int, float]:
        """Returns the steps that the cluster has recorded, and when. Only its leader counts them."""
        before = time.monotonic()
        counts = re.findall(r"^flotilla_cluster_checkpoints_total\S* (\d+)$", self.request("/metrics")[1], re.MULTILINE)
        if len(counts) != 1:
            raise BenchmarkError(f"the node leads {len(counts)} clusters instead of one")
        return int(counts[0]), (before + time.monotonic()) / 2


class Fleet:
    """Nodes that form one cluster. `leader` leads it, and has the ID `leader_id`."""

    def __init__(self, nodes: list[Node], workflow: str | None) -> None:
        self._nodes, self._workflow = nodes, workflow
        self._ids = list(range(1, len(nodes) + 1))
        self.addresses = ",".join(f"127.0.0.1:{node.port}" for node in nodes)
        wait_for("the nodes to be ready", lambda: all(node.request("/health/ready")[0] == 200 for node in nodes))
        self.leader_id = wait_for("a cluster of all nodes", self._settled_leader)
        self.leader = nodes[self.leader_id - 1]

    def is_everywhere(self, workflow: str) -> bool:
        versions = self._nodes[0].call("/v1/workflow-versions")["versions"]
        return [version["nodes"] for version in versions if version["type"] == workflow] == [self._ids]

    def _settled_leader(self) -> int | None:
        clusters = self._nodes[0].call("/v1/clusters")["clusters"]
        if len(clusters) != 1 or sorted(clusters[0]["voters"]) != self._ids:
            return None
        if self._workflow and not self.is_everywhere(self._workflow):
            return None
        return int(clusters[0].get("leader") or 0)

    def expect_undisturbed(self, owners: dict[str, int]) -> None:
        """Fails unless exactly these runs are running, on these nodes, under the same leader."""
        runs = self.leader.call("/v1/workflows?status=running&limit=100")["workflows"]
        if {run["id"]: run.get("owner") for run in runs} != owners or self._settled_leader() != self.leader_id:
            raise BenchmarkError("runs have ended or moved, or the leader has changed")

    def throughput(self, owners: dict[str, int], seconds: float) -> float:
        """Returns the steps a second of the runs that are running."""
        first, start = self.leader.recorded_steps()
        time.sleep(seconds)
        last, end = self.leader.recorded_steps()
        self.expect_undisturbed(owners)
        return (last - first) / (end - start)

    def latency(self, on_leader: bool, warmup: float, seconds: float) -> float:
        """Returns the median milliseconds from one recorded step of a single run to the next."""
        # A run goes to the node with the fewest runs, so one of these is on the wanted node.
        names = [f"alone-{on_leader}-{number}" for number in range(len(self._nodes))]
        owners = {name: self.leader.start(name, ENDLESS) for name in names}
        kept = next(name for name in names if (owners[name] == self.leader_id) == on_leader)
        for name in set(names) - {kept}:
            self.leader.terminate(name)
        time.sleep(warmup)
        since = time.time()
        time.sleep(seconds)
        until = time.time()
        self.expect_undisturbed({kept: owners[kept]})
        self.leader.terminate(kept)
        times = [moment for moment in self._record_times(kept) if since <= moment <= until]
        if len(times) < 2:
            raise BenchmarkError("the run has recorded no steps")
        return 1000 * statistics.median(later - earlier for earlier, later in itertools.pairwise(times))

    def _record_times(self, name: str) -> Iterator[float]:
        after = ""
        while True:
            page = self.leader.call(f"/v1/workflows/{name}/history?limit=1000{after}")
            for event in page["events"]:
                if event["kind"] == "step":
                    yield datetime.fromisoformat(event["time"]).timestamp()
            if page.get("next") is None:
                return
            after = f"&after={page['next']}"


@contextlib.contextmanager
def fleet_of(
    program: Sequence[str],
    size: int,
    folder: Path,
    settings: Sequence[str] = (),
    workflow: str | None = "benchmark_steps",
) -> Iterator[Fleet]:
    """Starts nodes with new data in `folder`, waits until all have `workflow`, and kills them when the block ends."""
    ports = free_ports(2 * size)
    with contextlib.ExitStack() as stack:
        nodes = []
        for number, (listen, api) in enumerate(zip(ports[:size], ports[size:], strict=True), start=1):
            words = [f"--id={number}", f"--listen=127.0.0.1:{listen}", f"--http=127.0.0.1:{api}", *settings]
            words += [f"--data={folder}/{number}", "--bootstrap" if number == 1 else f"--join=127.0.0.1:{ports[0]}"]
            process = stack.enter_context(running([*program, "node", "run", *words], folder / f"node-{number}.log"))
            nodes.append(stack.enter_context(contextlib.closing(Node(api, process.pid))))
        yield Fleet(nodes, workflow)
