"""Services: long-running functions whose instances the fleet places and restarts."""

import asyncio
import inspect
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, overload

from . import _frames as frames
from ._decoding import parse
from ._encoding import options
from ._loop import log
from ._work import Work

if TYPE_CHECKING:
    from ._host import Host

_Function = Callable[["Instance"], Coroutine[Any, Any, None]]


class Instance:
    """One running instance of a service. Its task is cancelled when it must stop."""

    def __init__(self, work: Work, facts: dict[str, Any]) -> None:
        self._work = work
        self.number: int = facts["number"]
        #: The ID of the node that runs it.
        self.node: int = facts["node"]
        #: The host name under which other nodes reach this one.
        self.host: str = facts["host"]

    async def ready(self, address: str = "") -> None:
        """Reports that the instance is ready, and the address at which it serves."""
        await self._work.request(frames.SERVICE_READY, address)

    async def endpoints(self, service: str) -> list[dict[str, Any]]:
        """Returns the ready instances of a service, each with its `address`."""
        endpoints: list[dict[str, Any]] = parse(await self._work.request(frames.ENDPOINTS, service))
        return endpoints

    def report(self, *, succeeded: bool | None = None, load: float | None = None) -> None:
        """Reports the outcome of a request for rollouts, or the instance's load for scaling."""
        self._note(frames.REPORT, options(succeeded=succeeded, load=load), b"")

    def log(self, text: str, *, level: str = "info") -> None:
        """Adds a line to the service's log in the fleet."""
        self._note(frames.SERVICE_LOG, options(level=level), text.encode(errors="replace"))

    def _note(self, kind: int, members: bytes, payload: bytes) -> None:
        frame = frames.pack(kind, scope=self._work.number, options=members, payload=payload)
        self._work.on_loop(lambda: self._work.host.send(frame))


class Service:
    """A service's function with its name and version. A blueprint decides how many instances run."""

    def __init__(self, function: _Function, name: str | None, version: int) -> None:
        if not inspect.iscoroutinefunction(function):
            raise TypeError(f"a service must be an async def function, not {function!r}")
        self.function: _Function = function
        self.name: str = function.__name__ if name is None else name
        self.version = version

    def _start(self, host: "Host", number: int, facts: dict[str, Any]) -> None:
        work = Work(host, number)

        async def run() -> None:
            try:
                await self.function(Instance(work, facts))
            except asyncio.CancelledError:
                raise
            except BaseException:
                log.exception("instance %s of service %s has failed", facts["number"], self.name)
                raise

        work.start(run, True, host.context.copy())


@overload
def service(function: _Function, /, *, name: str | None = None, version: int = 1) -> Service: ...
@overload
def service(*, name: str | None = None, version: int = 1) -> Callable[[_Function], Service]: ...
def service(function: _Function | None = None, /, *, name: str | None = None, version: int = 1) -> Any:
    """Declares a service: an async function that takes an `Instance`, and runs until it is cancelled."""
    if function is None:
        return lambda function: Service(function, name, version)
    return Service(function, name, version)
