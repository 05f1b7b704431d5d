"""A client's handle to one run."""

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Callable, Mapping
from datetime import datetime
from typing import Any, Generic, Literal, TypeVar, overload

from . import _failures, _headers
from ._codec import ANY
from ._decoding import Decoder, decoder, unchanged
from ._encoding import Duration, duration, present, seconds
from ._interceptors import outgoing
from ._messages import Query, Signal, Update
from ._records import Stream
from ._saved_values import UNDECLARED
from ._session import WAIT, WAIT_SECONDS, Document, Session, decoded, path
from ._streams import Retraction, StreamEvent, StreamToken, changes_in
from ._typing import JSON, Reply, TypeForm, Value
from .errors import FlotillaError, TimedOut, WrongState

T = TypeVar("T")
In = TypeVar("In")
Out = TypeVar("Out")

# This delays a timeout only if the cluster does not answer.
_DESCRIBE_SECONDS = 0.1
_ANSWER_SECONDS = 2.0


def signal_members(signal: Signal[Any] | str, value: object) -> tuple[str, Document]:
    """Returns a signal's name, and the body of its request."""
    name, codec = (signal, UNDECLARED) if isinstance(signal, str) else (signal.name, signal._codec)
    return name, {"value": codec.plain(value, is_internal=True)}


def _input(message: Update[Any, Any] | Query[Any, Any] | str, input: object) -> Document:
    return {"input": UNDECLARED.plain(input, True) if isinstance(message, str) else message._sent(input)}


def _is_answered(update: Document) -> bool:
    return update["status"] in ("completed", "rejected")


class UpdateHandle(Generic[T]):
    """An update that was sent, by its ID. It is handled whether or not anything waits for it."""

    def __init__(self, run: "Run[Any]", update: Update[Any, T] | str, id: str) -> None:
        #: The update's ID.
        self.id = id
        self._run = run
        self._name, self._output = (update, ANY) if isinstance(update, str) else (update.name, update._output)
        self._answer: Document | None = None

    def __repr__(self) -> str:
        return f"<update {self.id} of run {self._run.id}>"

    def _take(self, answer: Document) -> Document:
        if answer["status"] == "rejected":
            failure = answer["failure"]
            raise _failures.exception({"code": "rejected", "message": failure["message"], "failure": failure})
        self._answer = answer
        return answer

    async def result(self, *, timeout: Duration | None = None) -> T:
        """Waits for the reply. Raises `Rejected`, or `TimedOut` after `timeout`."""
        what, target = f"the reply to update '{self._name}'", self._run._path("updates", self._name)
        answer = self._answer or self._take(
            await self._run._wait(what, target, _is_answered, timeout, updateId=self.id)
        )
        output: T = decoded(self._output.decode, answer.get("output"), what)
        return output


class Run(Generic[Out]):
    """A run, by its workflow ID. It continues whether or not anything waits for it."""

    def __init__(self, session: Session, id: str, decode: Decoder = unchanged) -> None:
        #: The workflow ID.
        self.id = id
        self._session = session
        self._decode = decode

    def __repr__(self) -> str:
        return f"<run {self.id}>"

    def _path(self, *segments: str) -> str:
        return path("workflows", self.id, *segments)

    async def result(self, *, timeout: Duration | None = None) -> Out:
        """Waits for the output. Raises `RunFailed`, `RunCancelled`, `RunTerminated`, or `TimedOut` after `timeout`."""
        try:
            async with asyncio.timeout(None if timeout is None else seconds(timeout)) as limit:
                while True:
                    outcome = await self._session._document("GET", self._path("result"), wait=WAIT)
                    if outcome["status"] in ("completed", "failed", "cancelled", "terminated"):
                        break
                    if outcome["status"] == "continued":
                        raise WrongState(f"workflow '{self.id}' has continued as new, so it has no result")
        except TimeoutError:
            if not limit.expired():
                raise
            raise TimedOut(f"workflow '{self.id}' has not finished in time{await self._pause_note()}") from None
        if outcome["status"] != "completed":
            raise self._error(outcome)
        output: Out = decoded(self._decode, outcome.get("output"), f"the output of '{self.id}'")
        return output

    async def _wait(
        self, what: str, target: str, is_there: Callable[[Document], bool], timeout: Duration | None, **query: object
    ) -> Document:
        """The node measures the time, so a timeout of zero still gets what is there."""
        left = math.inf if timeout is None else seconds(timeout)
        try:
            async with asyncio.timeout(None if timeout is None else left + _ANSWER_SECONDS) as limit:
                while left >= 0:
                    wait = duration(min(left, WAIT_SECONDS))
                    if is_there(answer := await self._session._document("GET", target, wait=wait, **query)):
                        return answer
                    left -= WAIT_SECONDS
        except TimeoutError:
            if not limit.expired():
                raise
        raise TimedOut(f"workflow '{self.id}' has not recorded {what} in time{await self._pause_note()}")

    async def _pause_note(self) -> str:
        with contextlib.suppress(FlotillaError, TimeoutError):
            async with asyncio.timeout(_DESCRIBE_SECONDS):
                facts = await self.describe()
            if facts["status"] == "paused":
                return f"; it is paused: {facts['reason']}" if facts.get("reason") else "; it is paused"
        return ""

    def _error(self, outcome: Document) -> BaseException:
        status, failure = outcome["status"], outcome.get("failure")
        reason = f"{failure['type']}: {failure['message']}" if failure else outcome.get("reason")
        message = f"workflow '{self.id}' {'has' if status == 'failed' else 'was'} {status}"
        error = _failures.exception(
            {"code": status, "message": f"{message}: {reason}" if reason else message, "failure": failure}
        )
        if status == "failed" and (trace := self._session._opened().tracebacks.get(self.id)):
            error.add_note(f"\nThe workflow function:\n{trace}")
        return error

    @overload
    async def signal(
        self,
        signal: Signal[T] | str,
        value: T,
        *,
        sender: str | None = None,
        number: int | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> None: ...
    @overload
    async def signal(
        self,
        signal: Signal[None],
        *,
        sender: str | None = None,
        number: int | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> None: ...
    async def signal(
        self,
        signal: Signal[Any] | str,
        value: object = None,
        *,
        sender: str | None = None,
        number: int | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> None:
        """Sends a signal, and returns when it is durable. A repeat with the same `sender` and `number` is dropped."""
        name, body = signal_members(signal, value)
        if sender:
            body |= {"sender": sender, "number": 1 if number is None else number}
        with outgoing(self._session._interceptors, "signal", name, self.id, headers) as call:
            if headers := _headers.checked(call.headers if call else headers):
                body["headers"] = headers
            await self._session.request("POST", self._path("signals", name), body)

    @overload
    async def update(
        self, update: Update[In, T], input: In, *, id: str | None = None, headers: Mapping[str, str] | None = None
    ) -> T: ...
    @overload
    async def update(
        self, update: Update[None, T], *, id: str | None = None, headers: Mapping[str, str] | None = None
    ) -> T: ...
    @overload
    async def update(
        self, update: str, input: object = None, *, id: str | None = None, headers: Mapping[str, str] | None = None
    ) -> Any: ...
    async def update(
        self,
        update: Update[Any, Any] | str,
        input: object = None,
        *,
        id: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Any:
        """Sends an update, and waits for the reply. Raises `Rejected`. Updates are deduplicated by `id`."""
        return await (await self._send_update(update, input, id, headers, waits=True)).result()

    @overload
    async def start_update(
        self, update: Update[In, T], input: In, *, id: str | None = None, headers: Mapping[str, str] | None = None
    ) -> UpdateHandle[T]: ...
    @overload
    async def start_update(
        self, update: Update[None, T], *, id: str | None = None, headers: Mapping[str, str] | None = None
    ) -> UpdateHandle[T]: ...
    @overload
    async def start_update(
        self, update: str, input: object = None, *, id: str | None = None, headers: Mapping[str, str] | None = None
    ) -> UpdateHandle[Any]: ...
    async def start_update(
        self,
        update: Update[Any, Any] | str,
        input: object = None,
        *,
        id: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> UpdateHandle[Any]:
        """Sends an update, and returns when it is durable. Raises `Rejected` if it is rejected by then."""
        return await self._send_update(update, input, id, headers, waits=False)

    async def _send_update(
        self,
        update: Update[Any, Any] | str,
        input: object,
        id: str | None,
        headers: Mapping[str, str] | None,
        waits: bool,
    ) -> UpdateHandle[Any]:
        handle = self.get_update(update, id or "")
        target, body = self._path("updates", handle._name), _input(update, input)
        with outgoing(self._session._interceptors, "update", handle._name, self.id, headers) as call:
            body |= present(id=id or None, headers=_headers.checked(call.headers if call else headers))
            while True:
                answer = await self._session._document("POST", target, body, wait=WAIT if waits else "0s")
                handle.id = body["id"] = answer["id"]
                if _is_answered(answer):
                    handle._take(answer)
                if handle._answer or not waits:
                    return handle

    def get_update(self, update: Update[Any, Reply] | str, id: str) -> UpdateHandle[Reply]:
        """Returns the handle of an update that was sent, without a request."""
        return UpdateHandle(self, update, id)

    @overload
    async def query(self, query: Query[In, T], input: In | None = None) -> T: ...
    @overload
    async def query(self, query: str, input: object = None) -> Any: ...
    async def query(self, query: Query[Any, Any] | str, input: object = None) -> Any:
        """Returns the workflow's answer to a query."""
        name, output = (query, ANY) if isinstance(query, str) else (query.name, query._output)
        with outgoing(self._session._interceptors, "query", name, self.id):
            answer = await self._session.request("POST", self._path("queries", name), _input(query, input))
        return decoded(output.decode, answer.get("output"), f"the answer to query '{name}'")

    @overload
    def stream(
        self, stream: Stream[T], *, after: str | None = None, retractions: Literal[False] = False
    ) -> AsyncIterator[StreamEvent[T]]: ...
    @overload
    def stream(
        self, stream: str = "progress", *, after: str | None = None, retractions: Literal[False] = False
    ) -> AsyncIterator[StreamEvent[Any]]: ...
    @overload
    def stream(
        self, stream: Stream[T], *, after: str | None = None, retractions: bool
    ) -> AsyncIterator[StreamEvent[T] | Retraction]: ...
    @overload
    def stream(
        self, stream: str = "progress", *, after: str | None = None, retractions: bool
    ) -> AsyncIterator[StreamEvent[Any] | Retraction]: ...
    async def stream(
        self, stream: Stream[Any] | str = "progress", *, after: str | None = None, retractions: bool = False
    ) -> AsyncIterator[StreamEvent[Any] | Retraction]:
        """Yields what the run has emitted and will emit, until it ends or closes the stream.

        With `retractions`, a `Retraction` follows the events of each attempt that has ended without a result.
        """
        name, decode = (stream, unchanged) if isinstance(stream, str) else (stream.name, stream._decode)
        while True:
            page = await self._session._document("GET", self._path("stream"), stream=name, after=after, wait=WAIT)
            for change in changes_in(page, name, decode):
                if retractions or not isinstance(change, Retraction):
                    yield change
            if page["ended"]:
                return
            after = page.get("next") or after

    async def stream_token(self, *, expires: Duration | None = None) -> StreamToken:
        """Lets a browser read this run's streams, for 15 minutes by default and for at most 24 hours."""
        token = await self._session._document("POST", self._path("tokens"), present(expires=duration(expires)))
        return StreamToken(token["path"], datetime.fromisoformat(token["expiresAt"]))

    async def checkpoint(self, key: str, type: TypeForm[Value] = JSON, *, timeout: Duration | None = None) -> Value:
        """Returns the last value under a key, or waits for the first. Raises `TimedOut` after `timeout`."""
        decode, what = decoder(type), f"checkpoint '{key}'"
        latest = await self._wait(what, self._path("checkpoints", key, "latest"), lambda each: "value" in each, timeout)
        value: Value = decoded(decode, latest["value"], what)
        return value

    async def checkpoints(self, key: str, type: TypeForm[Value] = JSON) -> list[Value]:
        """Returns all values that the run keeps under a key, oldest first."""
        values: list[Value] = []
        decode, start = decoder(type), None
        while True:
            page = await self._session.request("GET", self._path("checkpoints", key), query={"from": start})
            if page["checkpoints"] and page["checkpoints"][0]["number"] != start:
                # The run has dropped the earlier pages meanwhile.
                values.clear()
            values += [decoded(decode, each["value"], f"checkpoint '{key}'") for each in page["checkpoints"]]
            if not page["checkpoints"] or (start := page.get("next")) is None:
                return values

    async def describe(self) -> Document:
        """Returns the run's status, what it waits for, and its recent steps."""
        return await self._session._document("GET", self._path())

    async def history(self) -> Document:
        """Returns the whole history with its values, which `flotilla.testing.replay` takes."""
        return await self._session._document("GET", "/host/history/" + path(self.id).removeprefix("/v1/"))

    async def _control(self, action: str, reason: str | None, **members: object) -> None:
        body = present(reason=reason, **members)
        await self._session.request("POST", self._path(action), body)

    async def cancel(self, reason: str | None = None) -> None:
        """Raises `RunCancelled` in the workflow, which may then clean up."""
        await self._control("cancel", reason)

    async def terminate(self, reason: str | None = None) -> None:
        """Ends the run at once, without cleanup."""
        await self._control("terminate", reason)

    async def pause(self, reason: str | None = None) -> None:
        """Stops executing the run until it is resumed."""
        await self._control("pause", reason)

    async def resume(self, *, accept: bool = False) -> None:
        """Continues a paused run.

        With `accept`, it continues a run that was paused for an intended difference between code and history.
        """
        await self._control("resume", None, accept=True if accept else None)

    async def retry(self) -> None:
        """Continues a failed run, and redoes the steps that caused its failure."""
        await self._control("retry", None)

    async def fork(self, step: str, *, id: str | None = None, version: int | None = None) -> "Run[Out]":
        """Starts a new run with this run's records from before a step, on its version or on `version`."""
        body = present(id=id, version=version) | {"from": step}
        forked = await self._session.request("POST", self._path("fork"), body)
        return Run(self._session, forked["id"], self._decode)

    async def delete(self) -> None:
        """Deletes a finished run."""
        await self._session.request("DELETE", self._path())
