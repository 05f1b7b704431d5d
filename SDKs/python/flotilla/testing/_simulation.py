"""A simulated fleet with virtual time and injected faults."""

import secrets
import warnings
from collections.abc import Iterable
from datetime import datetime
from typing import Any

from .. import _failures
from .._client import Client
from .._decoding import parse
from .._encoding import Duration, duration, present
from .._execution import Execution
from .._host import Definition, Host
from .._interceptors import Interceptor
from .._session import Document, Session
from .._steps import Step
from .._workflows import RunInfo
from ..errors import InvalidInput, NotFound
from . import _state
from ._replay import Recording, check, check_with_hash_seed


def _code(definition: Definition) -> object:
    return getattr(getattr(definition, "function", None), "__code__", None)


class Simulation(Client):
    """A fleet of simulated nodes, numbered from 1, with all methods of `Client`. Steps really run.

    Waiting for a result skips to the next deadline, unless `skips_time` is false. When the `async with` block ends,
    every run is replayed and its calls and arguments are compared, unless `check_replay` is false. With `hash_seed`,
    that is repeated in a new interpreter. Other keywords are settings of the nodes.
    """

    def __init__(
        self,
        definitions: Iterable[Definition],
        *,
        seed: int | None = 1,
        nodes: int = 3,
        skips_time: bool = True,
        check_replay: bool = True,
        hash_seed: int | None = None,
        evict_after: Duration | None = None,
        replay_always: bool = False,
        interceptors: Iterable[Interceptor] = (),
        **settings: object,
    ) -> None:
        #: Decides the simulation's random choices. It is random itself if it was given as None.
        self.seed = secrets.randbits(31) if seed is None else seed
        Session.__init__(
            self,
            "simulation",
            settings,
            definitions,
            interceptors=interceptors,
            seed=self.seed,
            nodes=nodes,
            skipsTime=skips_time,
            evictAfter=duration(evict_after),
            replayAlways=replay_always,
        )
        self._checks_replay = check_replay
        self._hash_seed = hash_seed
        self._traces: dict[str, tuple[RunInfo, list[str], list[_state.Snapshot]]] = {}

    def _prepare(self, host: Host) -> None:
        if self._checks_replay:
            host.observe = self._observe

    def _observe(self, execution: Execution) -> None:
        execution.trace = []
        self._traces[execution.info.id] = (execution.info, execution.trace, _state.watch(execution))

    async def __aexit__(self, *exception: object) -> None:
        try:
            if isinstance(exception[1], BaseException):
                _failures.add_note(exception[1], f"The simulation's seed was {self.seed}.")
            recordings = await self._recordings() if exception[1] is None else []
        finally:
            await self.close()
        if recordings:
            await check(self._definitions, recordings, self._interceptors)
            if self._hash_seed is not None:
                await check_with_hash_seed(self._definitions, recordings, self._hash_seed, self._interceptors)

    async def _recordings(self) -> list[Recording]:
        if not self._traces or self._opened().failure is not None:
            return []
        # Histories can only be read from a fleet with a quorum.
        state = await self._act("state")
        await self.heal()
        for node in sorted(set(state["nodes"]) - set(state["running"])):
            await self.restart(node)
        recordings = []
        for id in list(self._traces):
            try:
                history = await self.get_run(id).history()
            except NotFound:
                continue
            run, (info, trace, snapshots) = history["workflow"], self._traces[id]
            if (run["run"], run["execution"]) == (info.run_id, info.execution):
                recordings.append(Recording(history, list(trace), list(snapshots)))
        return recordings

    async def _act(self, action: str, **members: object) -> Document:
        return await self._document("POST", f"/host/simulation/{action}", present(**members))

    async def skip(self, length: Duration) -> None:
        """Moves all clocks forward at once."""
        await self._act("skip", duration=duration(length))

    async def advance(self, length: Duration) -> None:
        """Simulates every moment of a period, with its heartbeats and elections."""
        await self._act("advance", duration=duration(length))

    async def now(self) -> datetime:
        """Returns the virtual time."""
        return datetime.fromisoformat((await self._act("state"))["now"])

    async def running_nodes(self) -> list[int]:
        """Returns the nodes that are up."""
        return list((await self._act("state"))["running"])

    async def crash(self, node: int, *, power_loss: bool = False) -> None:
        """Kills a node. A power loss also drops what it has not synced to its disk."""
        await self._act("crash", node=node, powerLoss=power_loss)

    async def stop(self, node: int) -> None:
        """Stops a node gracefully."""
        await self._act("stop", node=node)

    async def restart(self, node: int, *, definitions: Iterable[Definition] | None = None) -> None:
        """Starts a node that is down. To simulate a deployment, give it only some of the simulation's definitions."""
        await self._act("restart", node=node, workflows=self._named(definitions))

    async def add_node(self, *, definitions: Iterable[Definition] | None = None) -> int:
        """Adds a node to the fleet, and returns its number."""
        return int((await self._act("addNode", workflows=self._named(definitions)))["node"])

    def _named(self, definitions: Iterable[Definition] | None) -> list[Document] | None:
        if definitions is None:
            return None
        known = {(type(each), each.name, each.version): each for each in self._definitions}
        named = []
        for each in definitions:
            if (own := known.get((type(each), each.name, each.version), each)) is not each:
                problem = f"a simulation cannot swap the code of '{each.name}'; test a change with testing.replay"
                if _code(own) != _code(each):
                    raise InvalidInput(problem)
                # A factory may have made the same workflow twice.
                warnings.warn(problem, stacklevel=3)
            named.append({"name": each.name, "version": each.version})
        return named

    async def partition(self, side: Iterable[int], other: Iterable[int]) -> None:
        """Cuts the network between two groups of nodes."""
        await self._act("partition", side=list(side), other=list(other))

    async def heal(self) -> None:
        """Ends all partitions."""
        await self._act("heal")

    async def fail_step(
        self,
        step: Step[..., Any] | str,
        error: Exception | None = None,
        *,
        times: int = 1,
        after_effect: bool = False,
        workflow_id: str | None = None,
    ) -> None:
        """Makes the next attempts of a step fail: instead of running, or with `after_effect` after they have run."""
        await self._act(
            "failStep",
            step=step if isinstance(step, str) else step.name,
            error=None if error is None else parse(_failures.describe(error)),
            times=times,
            afterEffect=after_effect,
            workflowId=workflow_id,
        )


#: The usual spelling: `async with flotilla.testing.simulation([order]) as sim`.
simulation = Simulation
