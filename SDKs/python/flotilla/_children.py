"""Calls from a workflow to child workflows, objects and task workers."""

from collections.abc import Mapping
from typing import Any, Generic, Literal, TypedDict, TypeVar, Unpack, cast, overload

from . import _encoding, _headers
from . import _frames as frames
from ._calls import Call
from ._cleanup_waits import finish_in_cleanup
from ._decoding import Decoder, decoder, parse
from ._encoding import Duration, checked_attributes, duration, present
from ._execution import required
from ._interceptors import outgoing
from ._objects import Method, identify_method, method_codec
from ._saved_values import UNDECLARED
from ._sent_values import encode_in_run
from ._steps import Retry
from ._typing import JSON, TypeForm, Value
from ._unset import warn_of_nulls
from ._workflows import StartOptions, Workflow, identify, input_of
from .errors import InvalidInput

In = TypeVar("In")
Out = TypeVar("Out")


class ChildSettings(TypedDict, total=False):
    """The keywords of `start_child` and `child`."""

    #: The child's workflow ID. The default is the parent's ID followed by the name.
    id: str | None
    #: The call's name in the history. The default is the workflow's name.
    name: str | None
    #: For a workflow that is given by name. The default is 1.
    version: int | None
    attributes: Mapping[str, str] | None
    options: StartOptions | None
    #: The default is "terminate", or "cancel" with `cancel_with_caller`.
    when_parent_ends: Literal["terminate", "cancel", "abandon"]
    #: Added to the headers that the child inherits.
    headers: Mapping[str, str] | None


class AwaitedChildSettings(ChildSettings, total=False):
    """The keywords of `child`."""

    #: Whether cancelling the call cancels the child. The call then lasts until the child has finished.
    cancel_with_caller: bool


class Child(Generic[Out]):
    """A run that the current workflow has started."""

    def __init__(self, id: str, run_id: str, call: int, decode: Decoder, cancels_with_caller: bool = False) -> None:
        self.id = id
        self.run_id = run_id
        self._call = call
        self._decode = decode
        self._cancels_with_caller = cancels_with_caller

    async def result(self) -> Out:
        """Waits for the child's output. Raises `RunFailed`, `RunCancelled` or `RunTerminated`."""
        execution = required("result")
        # A cancellation that the start has delayed must reach such a child too.
        make = execution.call_before_owed if self._cancels_with_caller else execution.call
        call = make(frames.AWAIT, "", _encoding.options(of=self._call))
        if call.branch.owed:
            call.withdraw()
        payload = await call.reply()
        output: Out = await execution.decode(self._decode, payload, f"the output of child '{self.id}'")
        warn_of_nulls(output, payload)
        return output

    async def cancel(self, *, wait: bool = True) -> None:
        """Cancels the child, and waits until it has cleaned up. `result` then tells how it has ended."""
        execution = required("cancel")

        def make() -> Call:
            call = execution.call_before_owed(frames.CANCEL_CHILD, "", _encoding.options(of=self._call, wait=wait))
            call.is_cancellable = not call.branch.owed
            return call

        await finish_in_cleanup(execution, make)


@overload
async def start_child(workflow: Workflow[In, Out], input: In, **settings: Unpack[ChildSettings]) -> Child[Out]: ...
@overload
async def start_child(workflow: Workflow[None, Out], **settings: Unpack[ChildSettings]) -> Child[Out]: ...
@overload
async def start_child(
    workflow: str, input: object = None, *, returns: object = Any, **settings: Unpack[ChildSettings]
) -> Child[Any]: ...
async def start_child(
    workflow: Workflow[Any, Any] | str,
    input: object = None,
    *,
    returns: object = Any,
    **settings: Unpack[ChildSettings],
) -> Child[Any]:
    """Starts a child workflow exactly once, and returns after it has started."""
    if "cancel_with_caller" in settings:
        raise TypeError(
            "start_child does not take cancel_with_caller; use flotilla.child, in branches (asyncio tasks) for "
            "several children, or cancel the child in cleanup"
        )
    return await _start(workflow, input, returns, cast(AwaitedChildSettings, settings))


async def _start(
    workflow: Workflow[Any, Any] | str, input: object, returns: object, settings: AwaitedChildSettings
) -> Child[Any]:
    if unknown := settings.keys() - AwaitedChildSettings.__annotations__.keys():
        raise TypeError(f"a child has no setting {min(unknown)!r}")
    name, version = identify(workflow, settings.get("version"))
    decode = decoder(returns) if isinstance(workflow, str) else workflow._output.decode
    start, cancels = settings.get("options"), settings.get("cancel_with_caller", False)
    members = present(
        version=1 if version is None else version,
        name=settings.get("name"),
        id=settings.get("id"),
        attributes=checked_attributes(settings.get("attributes")),
        whenParentEnds=settings.get("when_parent_ends"),
        options=start._json() if start else None,
        cancelsWithCaller=cancels or None,
    )
    payload = await encode_in_run(*input_of(workflow, version, input), is_internal=True)
    execution, headers = required("start_child"), settings.get("headers")
    with outgoing(execution.host.interceptors, "child", name, settings.get("id"), headers, execution) as intercepted:
        headers = _headers.inherited(intercepted.headers if intercepted else headers)
        call = execution.call(frames.CHILD, name, _encoding.options(**members, headers=headers), payload)
        started = parse(await call.reply())
        if intercepted:
            intercepted.workflow_id = started["id"]
    return Child(started["id"], started["runId"], call.number, decode, cancels)


@overload
async def child(workflow: Workflow[In, Out], input: In, **settings: Unpack[AwaitedChildSettings]) -> Out: ...
@overload
async def child(workflow: Workflow[None, Out], **settings: Unpack[AwaitedChildSettings]) -> Out: ...
@overload
async def child(
    workflow: str, input: object = None, *, returns: object = Any, **settings: Unpack[AwaitedChildSettings]
) -> Any: ...
async def child(
    workflow: Any, input: object = None, *, returns: object = Any, **settings: Unpack[AwaitedChildSettings]
) -> Any:
    """Starts a child workflow, and waits for its output."""
    return await (await _start(workflow, input, returns, settings)).result()


@overload
async def call(method: Method[In, Out], key: str, input: In, *, name: str | None = None) -> Out: ...
@overload
async def call(method: Method[None, Out], key: str, *, name: str | None = None) -> Out: ...
@overload
async def call(
    method: str, key: str, input: object = None, *, name: str | None = None, returns: object = Any
) -> Any: ...
async def call(
    method: Method[Any, Any] | str, key: str, input: object = None, *, name: str | None = None, returns: object = Any
) -> Any:
    """Calls a durable object's method exactly once. `name` is the call's name in the history."""
    execution = required("call")
    owner, version, label, decode = identify_method(method, returns)
    members = _encoding.options(object=owner, version=version, key=key, step=name)
    given = await encode_in_run(method_codec(method), input, is_internal=True)
    payload = await execution.call(frames.CALL_OBJECT, label, members, given).reply()
    output = await execution.decode(decode, payload, f"the output of {owner}.{label}")
    warn_of_nulls(output, payload)
    return output


async def task(
    task: str,
    input: object = None,
    *,
    returns: TypeForm[Value] = JSON,
    queue: str = "default",
    retry: Retry | None = None,
    queue_timeout: Duration | None = None,
    run_timeout: Duration | None = None,
    heartbeat_timeout: Duration | None = None,
    labels: Mapping[str, str] | None = None,
    resources: Mapping[str, int] | None = None,
    priority: int | None = None,
    tenant: str | None = None,
    name: str | None = None,
) -> Value:
    """Has a `Worker` of a queue run a task, and returns its result. `name` is the step's name in the history."""
    execution, decode = required("task"), decoder(returns)
    if retry is not None and retry.retry_after is not None:
        raise InvalidInput("retry_after works only for steps, because the exception of a task is in another process")
    timeouts = present(queue=duration(queue_timeout), run=duration(run_timeout), heartbeat=duration(heartbeat_timeout))
    members = _encoding.options(
        queue=queue,
        retry=retry._json() if retry else None,
        timeouts=timeouts or None,
        labels=labels,
        resources=resources,
        priority=priority,
        tenant=tenant,
        step=name,
    )
    payload = await execution.call(frames.TASK, task, members, await encode_in_run(UNDECLARED, input)).reply()
    result: Value = await execution.decode(decode, payload, f"the result of task '{task}'")
    return result


async def graph(graph: Mapping[str, Any], input: object = None, *, returns: TypeForm[Value] = JSON) -> Value:
    """Runs a graph of tasks, which is given as in the HTTP API, and returns its output."""
    execution, decode = required("graph"), decoder(returns)
    given = await encode_in_run(UNDECLARED, input)
    payload = await execution.call(frames.GRAPH, "", _encoding.options(graph=graph), given).reply()
    output: Value = await execution.decode(decode, payload, "the output of a graph")
    return output
