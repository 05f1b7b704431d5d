"""The ways in which scenarios are run. All scenarios of a mode share one node, and run concurrently."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import replace

from . import history
from .api import Failure, contains, wait_for
from .moves import Post, Run, Step, Until
from .programs import Program
from .scenarios import Scenario
from .stage import Stage

#: The slowest comes first, so that the others run meanwhile.
MODES = ("stop", "straight", "worker", "socket", "evict", "kill", "from-swift", "to-swift")


class Play:
    """The progress of one run through its scenario."""

    def __init__(self, stage: Stage, scenario: Scenario, cut: int = 0) -> None:
        self.scenario = scenario
        #: In a handover, the number of moves that the first program makes.
        self.cut = cut
        self.run = Run(stage, f"{scenario.name}_at{cut}")
        self.played = 0
        self.problem: str | None = None
        self.history: list[str] = []

    def advance(self, until: int) -> None:
        """Makes the moves up to a number. After the last one, it checks how the run ends."""
        moves = self.scenario.moves
        if self.problem or self.played == len(moves):
            return
        try:
            if self.played == 0:
                start = {"type": self.scenario.workflow, "id": self.run.id, "input": self.scenario.input}
                self.run.stage.expect("POST", "/v1/workflows", start | {"headers": self.scenario.headers or {}})
            for move in moves[self.played : until]:
                move.play(self.run)
                self.played += 1
            if self.played == len(moves):
                self._finish()
        except (Failure, KeyError) as failure:
            self.problem = f"after {self.played} of {len(moves)} moves: {failure!s}"

    def _finish(self) -> None:
        wait_for("the run's end", lambda: self.run.get()["status"] != "running")
        if not contains(state := self.run.get(), self.scenario.end):
            actual = {name: state[name] for name in ("status", "output", "failure", "reason") if name in state}
            raise Failure(f"the run ended as {actual}; expected {self.scenario.end}")
        self.history = history.read(self.run, self.scenario)

    def check_effects(self) -> None:
        """Checks the ledger after the node has stopped, so that a late repetition counts too."""
        lines = self.run.lines()
        if (effects := [(line.order, line.step) for line in lines]) != self.run.effects:
            raise Failure(f"the effects are {effects}; expected {self.run.effects}")
        tokens = [line.token for line in lines if line.order == self.run.id]
        if tokens != sorted(tokens):
            raise Failure(f"the fencing tokens decrease: {tokens}")


def applies(mode: str, language: str) -> bool:
    """Whether a language has a mode."""
    return not (mode == "socket" and language != "go" or mode == "to-swift" and language == "swift")


def _each(plays: list[Play], action: Callable[[Play], None]) -> None:
    with ThreadPoolExecutor(48) as pool:
        list(pool.map(action, plays))


def _to_end(play: Play) -> None:
    play.advance(len(play.scenario.moves))


def _evict_by_pause(play: Play) -> None:
    """Swift has no `replayAlways`, but a pause also ends the execution."""
    moves = play.scenario.moves
    for count in range(1, len(moves) + 1):
        play.advance(count)
        if play.problem or play.run.stage.request("POST", play.run.path("/pause"), {})[0] != 200:
            continue
        with ThreadPoolExecutor(1) as pool:
            if count + 1 < len(moves) and isinstance(moves[count], Step):
                # A resume would keep an execution whose step is running, so that step finishes first.
                # If it has not begun, the execution has ended already, and the move needs the resume.
                wait([pool.submit(play.advance, count + 1)], timeout=0.5)
            Post("/resume").play(play.run)


def _check_evictions(plays: list[Play], language: str) -> None:
    """A program that ignored the mode would pass every scenario."""
    for play in plays:
        # The attempts of one step can share an execution.
        tokens = list({line.key: line.token for line in play.run.lines()}.values())
        # A pause lets a running step finish, so two steps can share an execution.
        executions = 2 if language == "swift" else len(tokens)
        if play.scenario.name == "errors" and not play.problem and len(set(tokens)) < executions:
            play.problem = f"the run was not evicted between its steps: the fencing tokens are {tokens}"


def check_service(stage: Stage) -> None:
    """Starts the service `beacon`, reads its endpoint and its log, and stops it."""
    run = Run(stage, "beacon")
    stage.expect("PUT", "/v1/services", {"services": {"beacon": {"version": 1, "instances": 1}}})
    Until({"endpoints": [{"address": "beacon.invalid:80"}]}, "/v1/services/beacon/endpoints").play(run)
    wait_for("the service's log", lambda: "found beacon.invalid:80" in str(run.get("/v1/services/beacon/logs")))
    if run.lines():
        raise Failure("the service has stopped by itself")
    stage.expect("PUT", "/v1/services", {"services": {"beacon": {"version": 1, "instances": 0}}})
    wait_for("the service to stop", run.lines)


def hand_over(stage: Stage, first: Program, second: Program, scenarios: list[Scenario]) -> list[Play]:
    """Begins a run for each point of each scenario in one program, kills that, and finishes the runs in the other."""
    plays = [
        Play(stage, scenario, cut)
        for scenario in scenarios
        if not scenario.needs_new_code
        for cut in range(1, len(scenario.moves))
    ]
    stage.start_node(first, OLD_CODE="1")
    _each(plays, lambda play: play.advance(play.cut))
    stage.kill()
    stage.start_node(second)
    _each(plays, _to_end)
    return plays


def run_mode(mode: str, stage: Stage, program: Program, swift: Program, scenarios: list[Scenario]) -> list[Play]:
    """Runs the scenarios that fit a mode. Raises `Failure` for a problem that is not one scenario's."""
    if mode == "from-swift":
        return hand_over(stage, swift, program, scenarios)
    if mode == "to-swift":
        return hand_over(stage, program, swift, scenarios)
    plays = [Play(stage, scenario) for scenario in scenarios if not scenario.needs_restart]
    if mode in ("kill", "stop"):
        end_node = stage.kill if mode == "kill" else stage.stop
        for count in range(1, max((len(play.scenario.moves) for play in plays), default=0) + 1):
            if count > 1:
                end_node()
            stage.start_node(program)
            _each(plays, lambda play: play.advance(play.played + 1))
    elif mode == "evict":
        # A step that has passed its gate must finish within the grace period, or its effect is repeated.
        stage.start_node(program, grace="2s", REPLAY_ALWAYS="1")
        _each(plays, _evict_by_pause if program.language == "swift" else _to_end)
        _check_evictions(plays, program.language)
    elif mode == "worker":
        stage.start_node(swift, "--workflows-on=conformance")
        stage.start_worker(program, "conformance")
        _each(plays, _to_end)
    else:
        stage.start_node(replace(program, command=(program.command[0] + "-socket",)) if mode == "socket" else program)
        _each(plays, _to_end)
    return plays
