"""Opening and closing a handle, and sending requests of the HTTP API through it."""

import asyncio
import os
from collections.abc import AsyncIterator, Coroutine, Iterable, Mapping
from datetime import datetime, timedelta
from typing import Any, Self
from urllib.parse import quote, urlencode

from . import _frames as frames
from ._connection import LOG_LEVELS, node_log
from ._decoding import Decoder, convert_output, parse
from ._encoding import duration, encode, moment, options, present, warn
from ._execution import running
from ._host import Definition, Host
from ._interceptors import Interceptor, checked
from ._objects import Object
from ._services import Service
from ._termination import termination
from ._workflows import Workflow
from .errors import AlreadyRunning, InvalidInput, Stopped, Unavailable, UndecodableResult

# Another thread may be about to run that loop.
_IDLE_LOOP_SECONDS = 5.0

_BULK_REQUESTS = ("POST /v1/bulk/", "POST /v1/jobs/retry?", "DELETE /v1/workflows?")
_STRICT_FILTERS = frozenset(
    ("finishedFrom", "finishedBefore", "parent", "queueKey", "attributePrefix", "attributeFrom", "attributeBefore")
)

#: An object of the HTTP API.
Document = dict[str, Any]

#: How long one request waits for an outcome, before it is sent again.
WAIT_SECONDS = 20
WAIT = f"{WAIT_SECONDS}s"


def path(*segments: str) -> str:
    """Returns a path under /v1."""
    for segment in segments:
        if not isinstance(segment, str) or not segment:
            raise InvalidInput(f"an ID or a name must be a string that is not empty, not {segment!r}")
    return "/v1/" + "/".join(quote(segment, safe="", errors="surrogatepass") for segment in segments)


def decoded(decode: Decoder, value: Any, what: str) -> Any:
    """Decodes a value of a response, or raises `UndecodableResult`."""
    try:
        return convert_output(decode, value)
    except ValueError as error:
        raise UndecodableResult(f"{what} does not decode: {error}") from None


def _plain(value: object) -> object:
    if isinstance(value, timedelta):
        return duration(value)
    if isinstance(value, datetime):
        return moment(value)
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    return value


def _setting(value: object) -> object:
    if isinstance(value, Mapping):
        return ",".join(f"{name}={item}" for name, item in value.items()) or None
    return [_plain(item) for item in value] if isinstance(value, list | tuple) else _plain(value)


def members(given: Mapping[str, object]) -> Document:
    """Converts keywords to members of the HTTP API: `time_zone` becomes `timeZone`, and a timedelta becomes text."""
    words = {name: name.rstrip("_").split("_") for name, value in given.items() if value is not None}
    return {parts[0] + "".join(map(str.title, parts[1:])): _plain(given[name]) for name, parts in words.items()}


def _check_selection(request: str, query: Mapping[str, object]) -> None:
    """Reports the parameters that a bulk request would lose. Those that version 0.2.0 had are only logged."""
    if not f"{request}?".startswith(_BULK_REQUESTS):
        return
    for name, value in query.items():
        if value is None or not urlencode({name: value}, doseq=True):
            problem = f"{name} has no value, so it does not limit {request}; give it one, or leave it out"
            if name in _STRICT_FILTERS:
                raise InvalidInput(problem)
            warn(problem)


def addresses(join: str | Iterable[str] | None) -> str | None:
    """Returns the setting `join`."""
    return join if join is None or isinstance(join, str) else ",".join(join) or None


class Session:
    """A handle in one of the library's roles."""

    def __init__(
        self,
        role: str,
        settings: Mapping[str, object],
        definitions: Iterable[Definition] = (),
        threads: int = 64,
        interceptors: Iterable[Interceptor] = (),
        **hello: object,
    ) -> None:
        self._definitions = list(definitions)
        for definition in self._definitions:
            if not isinstance(definition, Workflow | Object | Service):
                raise TypeError(f"{definition!r} is not a workflow, an object or a service; steps need no registration")
            if isinstance(definition, Workflow) and definition._bound is not None:
                raise TypeError(f"{definition!r} has bound arguments; register the workflow itself")
        self._interceptors = tuple(map(checked, interceptors))
        if threads < 1:
            raise InvalidInput(f"threads must be at least 1, not {threads}")
        self._threads = threads
        named = {name.replace("_", "-"): _setting(value) for name, value in settings.items()}
        self._hello = present(protocol=1, role=role, verbatim=True, logLevel=named.pop("log-level", None), **hello)
        self._hello["settings"] = present(**named)
        self._host: Host | None = None

    def _introduce(self) -> bytes:
        threshold = node_log.getEffectiveLevel()
        level = next((name for name, number in LOG_LEVELS.items() if number >= threshold), "critical")
        lists: dict[str, list[Document]] = {"workflows": [], "objects": [], "services": []}
        for each in self._definitions:
            entry: Document = {"name": each.name, "version": each.version}
            if isinstance(each, Object):
                entry |= {"initial": each._initial_json(), "methods": list(each._methods), "checksState": True}
                lists["objects"].append(entry)
            elif isinstance(each, Service):
                lists["services"].append(entry)
            else:
                # An annotation that cannot decode fails now, and not in the first run.
                _ = each._input.annotation.decode if each._input else each._arguments.decode
                lists["workflows"].append(entry | present(strict=each.strict or None, pinned=each.pinned or None))
        return encode({"logLevel": level} | self._hello | lists)

    def _prepare(self, host: Host) -> None:
        """Adjusts the host before it receives frames."""

    async def open(self) -> Self:
        """Opens it on the running event loop, and returns when it is ready. `async with` does this too."""
        if execution := running():
            raise execution.refusal("workflow code cannot open a node or a client; do that in a step")
        if self._host is not None and self._host.failure is None:
            raise AlreadyRunning("this node or client is already open")
        host = Host(self._definitions, self._threads, self._interceptors)
        self._prepare(host)
        host.open(self._introduce())
        self._host = host
        try:
            await host.settled.wait()
        except BaseException:
            host.close()
            raise
        if host.failure is not None:
            raise host.failure
        return self

    async def close(self) -> None:
        """Gives running steps their grace period, hands runs over, and closes. Cancelling this closes at once."""
        if self._host is not None:
            await _on_loop_of(self._host, self._host.stop())

    async def wait_closed(self) -> None:
        """Waits until it is closed. Raises the error if it has stopped by itself."""
        host = self._opened()
        await _on_loop_of(host, host.closed.wait())
        if host.has_crashed and host.failure is not None:
            raise host.failure

    async def serve(self) -> None:
        """Waits for SIGTERM or SIGINT, and then closes. Like `wait_closed`, it also ends with any other close.

        It needs the main thread. The first signal restores the earlier handlers, so a second one goes to them.
        """
        with termination(asyncio.get_running_loop()) as signalled:
            await self._serve_until(signalled)

    async def _serve_until(self, signalled: asyncio.Event) -> None:
        host = self._opened()
        waits = [asyncio.create_task(each) for each in (signalled.wait(), _on_loop_of(host, host.closed.wait()))]
        try:
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for wait in waits:
                wait.cancel()
        await self.close()
        await self.wait_closed()

    async def __aenter__(self) -> Self:
        return await self.open()

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    def _opened(self) -> Host:
        if self._host is None:
            raise Stopped("the node or client is not open; use it in a with statement, or call open()")
        return self._host

    async def _send(self, target: str, payload: bytes, members: bytes = b"", flags: int = 0) -> bytes:
        host, loop = self._opened(), asyncio.get_running_loop()
        if loop is host.loop:
            return await host.request(frames.REQUEST, target, members, payload, flags=flags)
        if execution := running():
            raise execution.refusal(
                "workflow code cannot use a node or a client; use start_child, Signal.send or call, or a step"
            )
        host.check_open()
        if host.loop.is_closed():
            raise Stopped("the event loop that opened this node or client has been closed")
        sending = asyncio.run_coroutine_threadsafe(self._send(target, payload, members, flags), host.loop)
        answer = asyncio.wrap_future(sending)
        try:
            if not host.loop.is_running():
                await asyncio.wait([answer], timeout=_IDLE_LOOP_SECONDS)
                if not answer.done() and not host.loop.is_running():
                    raise Stopped("the event loop that opened this node or client is not running")
            return await answer
        finally:
            answer.cancel()

    async def request(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        query: Mapping[str, object] | None = None,
        idempotent: bool = False,
        traceparent: str | None = None,
    ) -> Any:
        """Calls any route of the HTTP API, and returns its JSON, or its text if it has none.

        While the fleet is unavailable, it is repeated for 30 seconds if its route allows that, or with `idempotent`.
        """
        given = {
            name: int(value) if isinstance(value, bool) else _plain(value) for name, value in (query or {}).items()
        }
        _check_selection(f"{method.upper()} {path}", given)
        if text := urlencode(present(**given), doseq=True, quote_via=quote):
            path += ("&" if "?" in path else "?") + text
        response = await self._send(
            f"{method.upper()} {path}",
            b"" if body is None else encode(body),
            options(traceparent=traceparent),
            frames.IDEMPOTENT if idempotent else 0,
        )
        try:
            return parse(response)
        except ValueError:
            return response.decode(errors="replace")

    async def _document(self, method: str, path: str, body: object = None, **query: object) -> Document:
        document: Document = await self.request(method, path, body, query=query)
        return document

    async def _pages(self, path: str, member: str, query: Mapping[str, object]) -> AsyncIterator[Document]:
        after = None
        while True:
            page = await self.request("GET", path, query={**query, "after": after})
            if page.get("unavailable"):
                raise Unavailable(f"the list would be incomplete: {'; '.join(page['unavailable'])}")
            for item in page[member]:
                yield item
            if not (after := page.get("next")):
                return


async def _on_loop_of(host: Host, coroutine: Coroutine[Any, Any, object]) -> None:
    if asyncio.get_running_loop() is host.loop or not host.loop.is_running() or host.closed.is_set():
        await coroutine
    else:
        await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(coroutine, host.loop))
