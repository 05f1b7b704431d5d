"""What a scenario can do to its run. A move returns after its consequence is durable, so a kill may follow it."""

import json
from abc import ABC, abstractmethod
from dataclasses import dataclass, field
from typing import Any

from .api import Failure, contains, wait_for
from .programs import Line
from .stage import Stage


@dataclass
class Run:
    """A scenario's run on a stage."""

    stage: Stage
    id: str
    #: The effects that the moves so far have allowed, as workflow ID and label. The ledger must have exactly these.
    effects: list[tuple[str, str]] = field(default_factory=list)

    def fill(self, value: Any) -> Any:
        """Replaces `{id}` by the workflow ID in a JSON value."""
        return json.loads(json.dumps(value).replace("{id}", self.id))

    def path(self, target: str) -> str:
        """Completes a target. One that does not begin with `/v1` follows the run's own path."""
        return target.replace("{id}", self.id) if target.startswith("/v1") else f"/v1/workflows/{self.id}{target}"

    def get(self, target: str = "") -> Any:
        """Returns the JSON of a resource, or of the problem with it."""
        return self.stage.request("GET", self.path(target))[1]

    def has_recorded(self, step: str, occurrence: int, attempts: int, child: str = "") -> bool:
        """Whether a step's result, or this many failed attempts of it, are recorded."""
        state = self.get(child)
        outcomes = state["steps"] + [failed for failed in state["failedSteps"] if failed["attempts"] >= attempts]
        return any(contains(outcome, {"name": step, "occurrence": occurrence}) for outcome in outcomes)

    def lines(self) -> list[Line]:
        """Returns the effects of the run and of its children."""
        return [line for line in self.stage.ledger.lines() if line.order.partition("-")[0] == self.id]


class Move(ABC):
    """One action of the driver."""

    @abstractmethod
    def play(self, run: Run) -> None:
        """Acts, or raises `Failure`."""


class Together(Move):
    """Several moves with no kill between them."""

    def __init__(self, *moves: Move) -> None:
        self.moves = moves

    def play(self, run: Run) -> None:
        for move in self.moves:
            move.play(run)


@dataclass(frozen=True)
class Open(Move):
    """Opens a gate, without expecting an effect."""

    label: str

    def play(self, run: Run) -> None:
        (run.stage.gates / f"{run.id}.{self.label}").touch()


@dataclass(frozen=True)
class Effect(Move):
    """Opens a gate, and waits for the line in the ledger. The step is not recorded yet."""

    label: str
    #: The suffix of a child's workflow ID, if the step is the child's.
    child: str = ""

    def play(self, run: Run) -> None:
        self.allow(run)

    def allow(self, run: Run) -> Line:
        """Does the move, and returns the new line."""
        effect = (run.id + self.child, self.label)
        earlier = run.effects.count(effect)
        run.effects.append(effect)
        (run.stage.gates / ".".join(effect)).touch()

        def new_lines() -> list[Line]:
            run.stage.check()
            return [line for line in run.lines() if (line.order, line.step) == effect][earlier:]

        line = wait_for(f"the effect '{self.label}'", new_lines)[0]
        if line.process != run.stage.executor.pid:
            raise Failure(f"'{self.label}' ran in process {line.process}, not in {run.stage.executor.pid}")
        return line


class Step(Effect):
    """Lets one attempt of a step run, and waits until its outcome is recorded."""

    def play(self, run: Run) -> None:
        key = self.allow(run).key
        # A key is EXECUTION/NAME/OCCURRENCE.
        name, _, occurrence = key.partition("/")[2].rpartition("/")
        attempts = len({line.step for line in run.lines() if line.key == key})
        wait_for(f"the record of {key}", lambda: run.has_recorded(name, int(occurrence), attempts, self.child))


@dataclass(frozen=True)
class Until(Move):
    """Waits until a resource contains a value."""

    expected: object
    target: str = ""

    def play(self, run: Run) -> None:
        try:
            wait_for(f"{self.expected}", lambda: contains(run.get(self.target), run.fill(self.expected)))
        except Failure as failure:
            raise Failure(f"{failure} in {run.get(self.target)}") from None


@dataclass(frozen=True)
class Recorded(Move):
    """Waits until the history has an event."""

    kind: str
    name: str
    occurrence: int = 0

    def play(self, run: Run) -> None:
        wanted = {"kind": self.kind, "name": run.fill(self.name), "occurrence": self.occurrence}
        wait_for(f"the event {wanted}", lambda: any(contains(event, wanted) for event in run.get("/history")["events"]))


@dataclass(frozen=True)
class Post(Move):
    """Sends a request, and checks the response."""

    target: str
    body: object = field(default_factory=dict)
    status: int = 200
    expected: object = None

    def play(self, run: Run) -> None:
        status, content = run.stage.request("POST", run.path(self.target), run.fill(self.body))
        if status != self.status or (self.expected is not None and not contains(content, run.fill(self.expected))):
            raise Failure(f"POST {self.target} returned {status} {content}; expected {self.status} {self.expected}")


@dataclass(frozen=True)
class Signal(Move):
    """Sends a signal. `number` counts a scenario's signals from 1, so that a repeated request is dropped."""

    name: str
    value: object
    number: int = 1
    child: str = ""

    def play(self, run: Run) -> None:
        body = {"value": self.value, "sender": "driver", "number": self.number}
        Post(f"{self.child}/signals/{self.name}", body, 204).play(run)


@dataclass(frozen=True)
class Complete(Move):
    """Completes the awakeable whose token is in the checkpoint `token`."""

    body: object

    def play(self, run: Run) -> None:
        values = wait_for("the token", lambda: run.get("/checkpoints/token").get("checkpoints"))
        Post(f"/v1/awakeables/{values[0]['value']}", self.body, 204).play(run)


@dataclass(frozen=True)
class Work(Move):
    """Takes the task `square` from the run's queue as a worker, and answers it."""

    step: str
    input: object
    answer: object
    attempt: int = 1

    def play(self, run: Run) -> None:
        registration = {"queue": run.id, "tasks": ["square"]}
        worker = run.stage.expect("POST", "/v1/workers", registration | {"id": run.id})["id"]
        path, poll = f"/v1/workers/{worker}/poll?wait=1s", registration | {"slots": 1, "running": 0}

        def is_recorded() -> bool:
            return run.has_recorded(self.step, 0, self.attempt)

        def is_answered() -> bool:
            task = wait_for("a task", lambda: run.stage.expect("POST", path, poll)["tasks"])[0]
            if not contains(task, {"input": self.input, "attempt": self.attempt}):
                raise Failure(f"the task is {task}; expected attempt {self.attempt} with the input {self.input}")
            status, problem = run.stage.request("POST", f"/v1/tasks/{task['token']}", self.answer)
            if status not in (204, 409):
                raise Failure(f"the answer to the task returned {status}: {problem}")
            # After an eviction, 409 can mean that the answer was recorded, or that the task is offered again.
            return status == 204 or is_recorded()

        wait_for(f"the task {self.step} to accept its answer", is_answered)
        wait_for(f"the record of the task {self.step}", is_recorded)


class LoggedOnce(Move):
    """Checks that the workflow's log message has appeared exactly once, however often the run was replayed."""

    def play(self, run: Run) -> None:
        log, message = run.stage.folder / "log", f"logged by {run.id}.".encode()
        count = wait_for("the log message", lambda: log.read_bytes().count(message))
        if count != 1:
            raise Failure(f"the log message appears {count} times")


class ReturnsRecordedValues(Move):
    """Checks that the run returns the time, the random number and the UUID in its history, and its run ID."""

    def play(self, run: Run) -> None:
        Until({"status": "completed"}).play(run)
        history = run.get("/history?values=1")
        values = {event["name"]: event.get("value") for event in history["events"]}
        expected = [str(values["$now"] // 1_000_000), str(values["$random"]), values["$uuid"]]
        expected.append(history["workflow"]["run"])
        if history["workflow"]["output"] != expected:
            raise Failure(f"the output is {history['workflow']['output']}; expected {expected}")
