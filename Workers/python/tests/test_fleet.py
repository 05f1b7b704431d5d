"""Workers of this version and of the last release, against real nodes."""

from __future__ import annotations

import shutil
import signal
import subprocess
import time
import unittest
from pathlib import Path

from failover import measure
from fleet import EXECUTABLE, ROOT, Fleet, until

RELEASE = "2257115"
GATEWAY_TIMEOUT = b"HTTP/1.1 504 Gateway Timeout\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
SLOW_TASK = """
@worker.task("{name}")
def _():
    print("began", file=open("{name}", "a"), flush=True)
    time.sleep(4)
    return 1
"""


def released(fleet: Fleet, path: str) -> Path:
    """Copies a file of the last release from the repository's history."""
    copy = fleet.folder / "released" / path
    copy.parent.mkdir(parents=True, exist_ok=True)
    shown = subprocess.run(["git", "show", f"{RELEASE}:{path}"], cwd=ROOT, capture_output=True, check=False)
    if shown.returncode != 0:
        raise unittest.SkipTest(f"this checkout lacks commit {RELEASE}, as a shallow clone does")
    copy.write_bytes(shown.stdout)
    return copy


def build_go(fleet: Fleet, source: Path) -> str:
    program = str(fleet.folder / "go-worker")
    subprocess.run(["go", "build", "-o", program, str(source)], check=True)
    return program


class OneNodeTests(unittest.TestCase):
    def setUp(self) -> None:
        self.fleet = Fleet()
        self.addCleanup(self.fleet.close)

    def run_task(self, name: str, **fields: object) -> str:
        return self.fleet.result(self.fleet.submit({name: {"attempts": 1, **fields}}))

    def test_an_outcome_that_cannot_be_recorded_is_one_failure_with_its_cause(self) -> None:
        self.fleet.python_worker("""
def fail():
    raise ValueError(os.fsdecode(b"caf\\xe9"))
outcomes = {"integer": lambda: 2**100, "text": lambda: "\\udce9", "large": lambda: "x" * 9_000_000, "error": fail}
for name, outcome in outcomes.items():
    worker.task(name)(lambda _, task: print(file=open(task.name, "a"), flush=True) or outcomes[task.name]())
""")
        program = """program=echo >> program; echo '{"a": 1, "a": 2}'"""
        self.fleet.start(EXECUTABLE, "worker", "run", "--join", self.fleet.addresses[0], program)
        causes = {"integer": "64 bits", "text": "no JSON", "large": "too large", "error": "caf", "program": "twice"}
        for name, cause in causes.items():
            self.assertIn(cause, self.run_task(name, attempts=1 if name == "error" else 3))
            self.assertEqual(len(self.fleet.lines(name)), 1, name)

    def test_the_next_attempt_gets_the_last_progress_of_a_failed_one(self) -> None:
        self.fleet.python_worker("""
@worker.task()
def scan(_, task):
    state = {"done": 7}
    task.heartbeat(state)
    state["done"] = object()
    return task.last_progress or 1 / 0
""")
        self.assertEqual(self.run_task("scan", attempts=2), '{"scan":{"done":7}}')

    def test_progress_that_the_node_refuses_silences_no_task(self) -> None:
        code = SLOW_TASK.format(name="slow").replace("sleep(4)", "sleep(9)")
        code += 'worker.task("odd")(lambda _, task: [task.heartbeat(2**100) or time.sleep(1) for _ in range(9)])'
        self.fleet.python_worker(code, concurrency=2)
        run = self.fleet.submit({"odd": {}, "slow": {"timeouts": {"heartbeat": "6s"}}})
        self.assertIn('"slow":1', self.fleet.result(run))
        self.assertEqual(self.fleet.lines("slow"), ["began"])

    def test_forked_processes_can_be_terminated(self) -> None:
        self.fleet.python_worker("""
import multiprocessing
forking = multiprocessing.get_context("fork")

@worker.task()
def forks():
    codes = set()
    for _ in range(20):
        child = forking.Process(target=time.sleep, args=(60,))
        child.start()
        child.terminate()
        child.join()
        codes.add(child.exitcode)
    with forking.Pool(2) as pool:
        return pool.map(abs, codes)
""")
        self.assertEqual(self.run_task("forks"), '{"forks":[15]}')

    def test_the_released_python_worker_works(self) -> None:
        library = released(self.fleet, "Workers/python/flotilla/__init__.py").parents[1]
        code = """
assert "released" in flotilla.__file__
worker.task("double")(lambda number, task: 2 * number if task.attempt > 1 else 1 / 0)
"""
        worker = self.fleet.python_worker(code, concurrency=4, library=library)
        fields = {"each": [1, 2, 3], "input": {"$from": "item"}, "attempts": 2, "timeouts": {"run": "1m"}}
        self.assertEqual(self.run_task("double", **fields), '{"double":[2,4,6]}')
        worker.send_signal(signal.SIGTERM)
        self.assertEqual(worker.wait(30), 0)

    @unittest.skipUnless(shutil.which("go"), "needs Go")
    def test_the_released_and_the_current_go_worker_work(self) -> None:
        for source in released(self.fleet, "Workers/go/main.go"), ROOT / "Workers/go/main.go":
            worker = self.fleet.start(build_go(self.fleet, source), f"http://{self.fleet.addresses[0]}")
            self.assertEqual(self.run_task("upcase", input="abc"), '{"upcase":"ABC"}')
            self.assertIn("cannot unmarshal", self.run_task("upcase", input=1))
            worker.send_signal(signal.SIGTERM)
            self.assertEqual(worker.wait(30), 0)


class ThreeNodeTests(unittest.TestCase):
    def setUp(self) -> None:
        self.fleet = Fleet(nodes=3)
        self.addCleanup(self.fleet.close)

    def test_the_tasks_of_a_killed_worker_move_long_before_the_heartbeat_timeout(self) -> None:
        for kind in "python", "program":
            self.assertLess(measure(self.fleet, kind, 0), 5)

    def test_workers_behind_a_balancer_that_drops_idle_connections_lose_nothing(self) -> None:
        fleet, names = self.fleet, []
        library = released(fleet, "Workers/python/flotilla/__init__.py").parents[1]
        for number, farewell in enumerate([b"", GATEWAY_TIMEOUT]):
            address = fleet.balancer(idle=1, farewell=farewell)
            python, old, program = (f"{kind}{number}" for kind in ("python", "old", "program"))
            fleet.python_worker(SLOW_TASK.format(name=python), address)
            fleet.python_worker(SLOW_TASK.format(name=old), address, library=library)
            fleet.start(EXECUTABLE, "worker", "run", "--join", address, f"{program}=echo began >> {program}; sleep 4")
            names += [python, old, program]
        until(lambda: len(fleet.get("/v1/workers")["workers"]) == len(names))
        # The balancer drops several polls of each worker meanwhile.
        time.sleep(3.5)
        self.assertTrue(fleet.result(fleet.submit({name: {"attempts": 1} for name in names})).startswith("{"))
        self.assertEqual({name: fleet.lines(name) for name in names}, {name: ["began"] for name in names})
