"""Starts and finds runs, completes awakeables and calls objects."""

import contextlib
import functools
import itertools
import math
from collections.abc import AsyncIterator, Iterable, Mapping
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from typing import Any, TypedDict, TypeVar, Unpack, overload
from uuid import UUID

from . import _failures, _field_sets, _headers
from ._decoding import decoder, parse
from ._encoding import assignment, checked_attributes, encode, present
from ._fleet import FleetRequests
from ._interceptors import Interceptor, outgoing
from ._messages import Signal
from ._objects import Method, Object, identify_method, method_codec
from ._runs import Run, signal_members
from ._saved_values import UNDECLARED
from ._session import WAIT, Document, addresses, decoded, members, path
from ._workflows import StartOptions, Workflow, identify, input_of
from .errors import Conflict, FlotillaError, InvalidInput, Unavailable

S = TypeVar("S")
In = TypeVar("In")
Out = TypeVar("Out")


class StartSettings(TypedDict, total=False):
    """The keywords of `start`."""

    #: The workflow ID. A repeated start with the same ID and input returns the existing run. The default is random.
    id: str | None
    #: For a workflow that is given by name. The default is the newest.
    version: int | None
    attributes: Mapping[str, str] | None
    options: StartOptions | None
    #: A signal and its value, which are delivered whether or not the run already exists.
    signal: tuple[Signal[Any] | str, object] | None
    #: The W3C trace context that the run's spans belong to.
    traceparent: str | None
    #: Strings that the run, its steps and its children read with `flotilla.headers()`.
    headers: Mapping[str, str] | None


class RunFilter(TypedDict, total=False):
    """The keywords of `list_runs` and `count_runs`."""

    workflow: Workflow[Any, Any] | str
    version: int
    #: The build that runs are pinned to.
    build: str
    status: str
    id_prefix: str
    attributes: Mapping[str, str]
    started_from: datetime
    started_before: datetime
    finished_from: datetime
    finished_before: datetime
    #: The ID of the workflow whose children match.
    parent: str
    #: The `key` that runs were started with in a queue.
    queue_key: str
    #: The texts that attributes must start with.
    attribute_prefixes: Mapping[str, str]
    #: The lowest values of attributes. A decimal number matches only numbers, by value. Other texts compare by bytes.
    attributes_from: Mapping[str, str]
    #: The values that attributes must be below, compared in the same way.
    attributes_before: Mapping[str, str]
    #: Whether to include the runs behind schedules, jobs and bulk operations.
    internal: bool


_COMPARISONS = {
    "attribute_prefixes": "attributePrefix",
    "attributes_from": "attributeFrom",
    "attributes_before": "attributeBefore",
}


def _comparison(keyword: str, name: str, value: object) -> str:
    if not name or "=" in name or value in (None, ""):
        raise InvalidInput(f"{keyword} needs a name without '=' and a value, not {name!r}: {value!r}")
    if isinstance(value, datetime):
        raise InvalidInput(
            f"{keyword} cannot compare {name!r} with a datetime, because its text does not sort by time; "
            "store and compare str(value.timestamp())"
        )
    is_number = isinstance(value, int | float) and not isinstance(value, bool) and abs(value) < math.inf
    if not is_number and not isinstance(value, str | Decimal | date | UUID | Enum):
        raise InvalidInput(f"{keyword} needs a text or a finite number for {name!r}, not {value!r}")
    return assignment(name, value)


def _queries(filter: RunFilter) -> list[Document]:
    """Returns a query for each text that the attributes may have. No run matches two of them."""
    given: Document = {"internal": False, **filter}
    for keyword in ("finished_from", "finished_before", "parent", "queue_key", *_COMPARISONS):
        if keyword in given and not given[keyword]:
            raise InvalidInput(f"{keyword} is {given[keyword]!r}; give it a value, or leave it out")
    for keyword in ("parent", "queue_key"):
        if not isinstance(given.get(keyword, ""), str | UUID):
            raise InvalidInput(f"{keyword} must be a string, not {given[keyword]!r}")
    for keyword, parameter in _COMPARISONS.items():
        given[parameter] = [_comparison(keyword, *entry) for entry in given.pop(keyword, {}).items()]
    if "workflow" in given:
        given["type"] = identify(given.pop("workflow"), None)[0]
    # Programs for version 0.2.0 store str(value), and filter by the value.
    texts = [
        sorted({assignment(name, value), f"{name}={value}"}) for name, value in given.pop("attributes", {}).items()
    ]
    return [members(given | {"attribute": list(choice)}) for choice in itertools.product(*texts)]


async def _merged(lists: list[AsyncIterator[Document]], newest_first: bool) -> AsyncIterator[Document]:
    heads = {runs: await anext(runs, None) for runs in lists}
    while left := [(runs, run) for runs, run in heads.items() if run]:
        runs, run = (max if newest_first else min)(left, key=lambda head: datetime.fromisoformat(head[1]["startedAt"]))
        yield run
        heads[runs] = await anext(runs, None)


class Client(FleetRequests):
    """A client of other nodes, over HTTP. `Node` has the same methods.

    `join` lists the HTTP addresses of nodes. `certs` is a directory of certificates.
    """

    def __init__(
        self,
        join: str | Iterable[str] | None = None,
        *,
        token: str | None = None,
        certs: object = None,
        interceptors: Iterable[Interceptor] = (),
    ) -> None:
        super().__init__("client", {"join": addresses(join), "token": token, "certs": certs}, interceptors=interceptors)

    @overload
    async def start(self, workflow: Workflow[In, Out], input: In, **settings: Unpack[StartSettings]) -> Run[Out]: ...
    @overload
    async def start(self, workflow: Workflow[None, Out], **settings: Unpack[StartSettings]) -> Run[Out]: ...
    @overload
    async def start(
        self, workflow: str, input: object = None, *, returns: object = Any, **settings: Unpack[StartSettings]
    ) -> Run[Any]: ...
    async def start(
        self,
        workflow: Workflow[Any, Any] | str,
        input: object = None,
        *,
        returns: object = Any,
        **settings: Unpack[StartSettings],
    ) -> Run[Any]:
        """Starts a run, and returns when the start is durable. Raises `Conflict` if the ID has a different input."""
        if unknown := settings.keys() - StartSettings.__annotations__.keys():
            raise TypeError(f"start has no setting {min(unknown)!r}; a queue, delay or timeout goes into options=")
        name, version = identify(workflow, settings.get("version"))
        decode = decoder(returns) if isinstance(workflow, str) else workflow._output.decode
        id, options, signal = settings.get("id"), settings.get("options"), settings.get("signal")
        codec, input = input_of(workflow, version, input)
        body = {"type": name, "input": codec.plain_input(input)} | present(
            id=id,
            version=version,
            attributes=checked_attributes(settings.get("attributes")),
            options=options._json() if options else None,
        )
        if signal:
            label, value = signal_members(*signal)
            body["signal"] = {"name": label} | value
        headers, traceparent = settings.get("headers"), settings.get("traceparent")
        with outgoing(self._interceptors, "start", name, id, headers, traceparent=traceparent) as call:
            if headers := _headers.checked(call.headers if call else headers):
                body["headers"] = headers
            run: Run[Any] = Run(self, await self._start(body, input, traceparent), decode)
            if call:
                call.workflow_id = run.id
        return run

    async def _start(self, body: Document, input: object, traceparent: str | None) -> str:
        send = functools.partial(self.request, "POST", "/v1/workflows", traceparent=traceparent)
        try:
            started = await send(body)
        except Conflict:
            recorded = await self._listed_input(body.get("id"), body["input"])
            # Version 0.2.0 and untyped callers also record the unset fields of a model.
            other = input if recorded is None else recorded
            if encode(other) == encode(body["input"]):
                raise
            started = await send(body | {"input": other})
        return str(started["id"])

    async def _listed_input(self, id: str | None, input: object) -> object:
        """Returns a run's input, if it differs from this one only in which of its defaults were set."""
        # The caller may not be allowed to read the run.
        with contextlib.suppress(FlotillaError):
            recorded = (await self._document("GET", path("workflows", id or ""))).get("input")
            if _field_sets.comparable(recorded) == _field_sets.comparable(input):
                return recorded
        return None

    @overload
    def get_run(self, id: str, returns: Workflow[Any, Out] | type[Out]) -> Run[Out]: ...
    @overload
    def get_run(self, id: str, returns: object = Any) -> Run[Any]: ...
    def get_run(self, id: str, returns: object = Any) -> Run[Any]:
        """Returns the handle of a run, without a request. `returns` is its workflow, or the type of its output."""
        return Run(self, id, returns._output.decode if isinstance(returns, Workflow) else decoder(returns))

    def list_runs(self, *, newest_first: bool = False, **filter: Unpack[RunFilter]) -> AsyncIterator[Document]:
        """Yields the runs that match a filter."""
        order = {"order": "newest" if newest_first else None}
        lists = [self._pages("/v1/workflows", "workflows", query | order) for query in _queries(filter)]
        return lists[0] if len(lists) == 1 else _merged(lists, newest_first)

    async def count_runs(self, **filter: Unpack[RunFilter]) -> int:
        """Counts the runs that match a filter."""
        total = 0
        for query in _queries(filter):
            counts = await self.request("GET", "/v1/workflow-count", query=query)
            if counts.get("unavailable"):
                raise Unavailable(f"the count would be incomplete: {'; '.join(counts['unavailable'])}")
            total += int(counts["count"])
        return total

    async def resolve(self, token: str, value: object) -> None:
        """Completes an awakeable with a value."""
        await self.request("POST", path("awakeables", token), {"value": UNDECLARED.plain(value)})

    async def reject(self, token: str, reason: str | Exception) -> None:
        """Completes an awakeable, so that the workflow gets `Rejected`."""
        rejection: object = reason
        if not isinstance(reason, str):
            described = parse(_failures.describe(reason))
            rejection = {"type": described["type"], "message": described["message"]}
        await self.request("POST", path("awakeables", token), {"reject": rejection})

    async def heartbeat(self, token: str) -> None:
        """Reports that the work behind an awakeable is still in progress."""
        await self.request("POST", path("awakeables", token, "heartbeat"))

    @overload
    async def call(self, method: Method[In, Out], key: str, input: In, *, id: str | None = None) -> Out: ...
    @overload
    async def call(self, method: Method[None, Out], key: str, *, id: str | None = None) -> Out: ...
    @overload
    async def call(
        self, method: str, key: str, input: object = None, *, id: str | None = None, returns: object = Any
    ) -> Any: ...
    async def call(
        self,
        method: Method[Any, Any] | str,
        key: str,
        input: object = None,
        *,
        id: str | None = None,
        returns: object = Any,
    ) -> Any:
        """Calls a durable object's method. A repeat with the same `id` returns the first call's output."""
        owner, _, name, decode = identify_method(method, returns)
        target, body = (
            path("objects", owner, key, name),
            {"input": method_codec(method).plain(input, True)} | present(id=id or None),
        )
        while True:
            answer = await self.request("POST", target, body, query={"wait": WAIT})
            body["id"] = answer["id"]
            if "output" in answer:
                return decoded(decode, answer["output"], f"the output of {owner}.{name}")

    async def state(self, object: Object[S], key: str) -> S:
        """Returns the state of a durable object's key."""
        answer = await self.request("GET", path("objects", object.name, key))
        state: S = decoded(object._decode, answer["state"], f"the state of {object.name}")
        return state
