"""Fleets that process the demo's orders while their nodes are killed."""

import json
import random
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise, permutations
from pathlib import Path
from typing import Any

from .api import Failure, contains, send, wait_for
from .programs import ROOT, Ledger, Line, Process, Program, free_port

STEPS = ["reserve", "charge", "pack", "ship", "notify"]
EXTRA_WAVES_MAX = 30


class Fleet:
    """One node for each program, all in one cluster."""

    def __init__(self, folder: Path, programs: list[Program]) -> None:
        folder.mkdir(parents=True)
        self.folder = folder
        self.programs = programs
        self.ledger = Ledger(folder)
        self.running: dict[int, Process] = {}
        #: The node of every process that has run.
        self.nodes: dict[int, int] = {}
        self.killed: set[int] = set()
        self._ports = [(free_port(), free_port()) for _ in programs]

    def start(self, node: int) -> None:
        """Starts a node, counted from 0, and waits until it is ready."""
        listen, http = self._ports[node]
        settings = [f"--id={node + 1}", f"--listen=127.0.0.1:{listen}", f"--http=127.0.0.1:{http}"]
        settings.append(f"--data={self.folder / str(node + 1)}")
        settings.append(f"--join=127.0.0.1:{self._ports[0][0]}" if node else "--bootstrap")
        process = self.running[node] = Process(self.programs[node], "node", settings, self.folder)
        self.nodes[process.pid] = node
        process.wait_until_ready(http)

    def wait_until_whole(self) -> None:
        """Waits until every node can run orders, and the fleet can lose one of them."""

        def is_whole() -> bool:
            versions = self.request("GET", "/v1/workflow-versions")["versions"]
            able = [version["nodes"] for version in versions if version["type"] == "order_processing"]
            status = self.request("GET", "/v1/status?fleet=1")
            return bool(able) and len(able[0]) == len(self.programs) and _is_redundant(status)

        wait_for("all nodes to join", is_whole)

    def kill(self, node: int) -> None:
        """Kills a node with SIGKILL."""
        process = self.running.pop(node)
        self.killed.add(process.pid)
        process.kill(self._ports[node][1])

    def close(self) -> None:
        """Ends all nodes."""
        for process in self.running.values():
            process.close()

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Sends an idempotent request to one node after another, until one has the answer."""

        def answer() -> tuple[int, Any] | None:
            status, content = send(self._ports[random.choice(list(self.running))][1], method, path, body)
            return None if status in (0, 202, 502, 503) else (status, content)

        status, content = wait_for(f"an answer to {method} {path}", answer)
        if status >= 300:
            raise Failure(f"{method} {path} returned {status}: {content}")
        return content

    def run(self, workflow: str, identifier: str, value: object) -> None:
        """Starts a run."""
        self.request("POST", "/v1/workflows", {"type": workflow, "id": identifier, "input": value})

    def result(self, identifier: str) -> Any:
        """Waits for the end of a run."""
        return self.request("GET", f"/v1/workflows/{identifier}/result?wait=5s")


def _is_redundant(status: Any) -> bool:
    return not status["fleet"]["problems"] and all(len(group["voters"]) >= 3 for group in status["groups"])


def _run_wave(fleet: Fleet, orders: list[Any], victim: int) -> None:
    """Kills a node while it is in the middle of several orders, and restarts it after the others have finished them."""
    pid = fleet.running[victim].pid

    def is_busy() -> bool:
        lines = fleet.ledger.lines()
        begun = {line.order for line in lines if line.process == pid}
        return len(begun - {line.order for line in lines if line.step in ("ship", "notify")}) >= 6

    with ThreadPoolExecutor(32) as pool:
        starts = pool.map(lambda order: fleet.run("order_processing", order["order"], order), orders)
        wait_for(f"node {victim + 1} to run several orders", is_busy)
        fleet.kill(victim)
        list(starts)
        list(pool.map(lambda order: fleet.result(order["order"]), orders))
    fleet.start(victim)
    fleet.wait_until_whole()


def _check_order(fleet: Fleet, order: Any, lines: list[Line]) -> None:
    name = order["order"]
    history = fleet.request("GET", f"/v1/workflows/{name}/history?values=1")
    # The orders have members that some of the programs do not read.
    history["events"] = [event for event in history["events"] if not event["name"].startswith("$inner/ignored")]
    recorded = [event["name"] for event in history["events"]]
    if recorded != [*STEPS[:3], "sleep", *STEPS[3:]]:
        raise Failure(f"{name} has recorded {recorded}")
    references = []
    for step in STEPS:
        executions = [line for line in lines if line.step == step]
        if len({line.key for line in executions}) != 1:
            raise Failure(f"{name}/{step} needs effects with one idempotency key, and has {executions}")
        tokens = [line.token for line in executions]
        if len(set(tokens)) < len(tokens):
            raise Failure(f"{name}/{step} ran twice under one fencing token: {tokens}")
        event = history["events"][recorded.index(step)]
        if max(tokens) > event["epoch"]:
            raise Failure(f"{name}/{step} ran under token {max(tokens)}, after it was recorded under {event['epoch']}")
        references.append(f"{step}-{executions[0].key}")
    receipt = dict(zip(("reservation", "charge", "parcel", "trackingCode"), references))
    total = sum(item["quantity"] * item["priceCents"] for item in order["items"])
    expected = {"status": "completed", "output": {**receipt, "order": name, "totalCents": total}}
    if not contains(history["workflow"], expected):
        raise Failure(f"{name} ended as {history['workflow']}; expected {expected}")


def _by_order(fleet: Fleet) -> dict[str, list[Line]]:
    by_order = defaultdict(list)
    for line in fleet.ledger.lines():
        by_order[line.order].append(line)
    return by_order


def _moves(fleet: Fleet) -> list[tuple[int, int]]:
    """Returns the source and the target of each run that left a killed node."""
    return [
        (fleet.nodes[before.process], fleet.nodes[after.process])
        for lines in _by_order(fleet).values()
        for before, after in pairwise(lines)
        if before.process != after.process and before.process in fleet.killed
    ]


def process_orders(fleet: Fleet, victims: list[int]) -> str:
    """Runs the orders in one wave for each node to kill, checks every order, and returns a summary."""
    samples = [json.loads(line) for line in (ROOT / "Benchmarks/orders.jsonl").read_text().splitlines()]
    orders = list(samples)
    for node in range(len(fleet.programs)):
        fleet.start(node)
    fleet.wait_until_whole()
    for wave, victim in enumerate(victims):
        _run_wave(fleet, samples[wave :: len(victims)], victim)

    def without_takeover() -> set[int]:
        everyone = set(victims) if len(victims) == len(fleet.programs) else set()
        return everyone - {target for _, target in _moves(fleet)}

    # The least loaded node takes a run over. The waves stay small, because a large one leaves a backlog on a slow node.
    for wave in range(EXTRA_WAVES_MAX):
        if not (idle := without_takeover()):
            break
        extra = [{**order, "order": f"{order['order']}-{wave}"} for order in samples[:: len(victims)]]
        _run_wave(fleet, extra, next((node for node in victims if node not in idle), victims[0]))
        orders += extra

    by_order, moves = _by_order(fleet), _moves(fleet)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda order: _check_order(fleet, order, by_order[order["order"]]), orders))
    if idle := set(victims) - {source for source, _ in moves}:
        raise Failure(f"no run moved away from the killed nodes {sorted(node + 1 for node in idle)}")
    if idle := without_takeover():
        raise Failure(f"no run moved to the nodes {sorted(node + 1 for node in idle)}")
    repeated = sum(map(len, by_order.values())) - len(orders) * len(STEPS)
    return (
        f"{len(orders)} orders, {len(fleet.killed)} kills, {len(moves)} runs moved, {repeated} steps repeated, "
        "none lost or recorded twice"
    )


def start_children(fleet: Fleet) -> str:
    """Has a parent in each language start a child in each other one, and returns a summary."""
    pairs = list(permutations(enumerate(program.language for program in fleet.programs), 2))
    for (_, parent), (_, child) in pairs:
        fleet.run(f"parent_{parent}", f"{parent}-{child}", f"only_{child}")
    for (parent_node, parent), (child_node, child) in pairs:
        if not contains(result := fleet.result(f"{parent}-{child}"), {"status": "completed", "output": child}):
            raise Failure(f"the {parent} parent of a {child} child ended as {result}")
        for suffix, node in (("", parent_node), ("-child", child_node)):
            events = fleet.request("GET", f"/v1/workflows/{parent}-{child}{suffix}/history")["events"]
            if (owners := {event["owner"] for event in events}) != {node + 1}:
                raise Failure(f"{parent}-{child}{suffix} ran on the nodes {owners}; expected {node + 1}")
    return f"{len(pairs)} children in another language"


def send_values(fleet: Fleet) -> str:
    """Sends the portable types from each language to each other one and back, and returns a summary."""
    pairs = list(permutations((program.language for program in fleet.programs), 2))
    for sender, receiver in pairs:
        fleet.run(f"send_portable_{sender}", f"values-{sender}-{receiver}", f"portable_{receiver}")
    for sender, receiver in pairs:
        result = fleet.result(f"values-{sender}-{receiver}")
        if not contains(result, {"status": "completed", "output": True}):
            raise Failure(f"the values from {sender} to {receiver} and back ended as {result}")
    return f"portable values between {len(pairs)} pairs of languages"
