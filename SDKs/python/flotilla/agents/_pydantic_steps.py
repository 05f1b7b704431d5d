"""The surroundings of pydantic-ai's code in a step."""

import copy
import dataclasses
import functools
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

import anyio
from anyio.to_thread import run_sync
from pydantic import ValidationError
from pydantic_ai import ApprovalRequired, CallDeferred, RunContext, ToolFailed, _enqueue, _utils
from pydantic_ai import durable_exec as durable
from pydantic_ai.messages import ModelResponse
from pydantic_ai.usage import RunUsage, UsageLimits

from .._encoding import warn
from .._nested_keys import nested_call
from ._calls import Body
from ._left_threads import watched
from ._tool_threads import has_slot

#: A tool's own copy of the run's usage, which tells its delegates' requests from those of parallel tools.
tool_usage: ContextVar[RunUsage | None] = ContextVar("flotilla.usage", default=None)
#: The providers whose streams pydantic-ai takes as complete without a finish reason.
_UNCHECKED = ("bedrock", "cohere", "groq", "huggingface")
_RECORDED = (ApprovalRequired, CallDeferred, ToolFailed, ValidationError)
#: Refuse what the running step has changed in its `RunContext`.
step_checks: ContextVar[list[Callable[[], None]]] = ContextVar("flotilla.checks")


async def detached(body: Body) -> Any:
    """Resets the context variables that a step inherits from the workflow."""
    _utils._disable_threads.set(False)
    # Events of `ctx.emit` then come back with the result, and do not wake the workflow from the step.
    _enqueue._UNIT_BODIES_RUN_HERE.set(None)
    step_checks.set(checks := list[Callable[[], None]]())
    result = await body()
    for check in checks:
        check()
    return result


@dataclasses.dataclass
class _Group:
    """The tools of a run whose steps overlap. A finished one stays, because its usage reaches the run only later."""

    #: The run's usage before the first of them.
    before: RunUsage
    counts: list["_Count"] = dataclasses.field(default_factory=list)
    running: int = 0


class _Count:
    """The usage of one tool."""

    def __init__(self, group: _Group, usage: RunUsage) -> None:
        self._group, self.total = group, copy.deepcopy(usage)
        #: The part of `total` that the rest of the run has used.
        self.others = copy.deepcopy(usage)

    def catch_up(self) -> None:
        news = self._group.before - self.others
        for each in self._group.counts:
            if each is not self:
                news.incr(each.total - each.others)
        self.others.incr(news)
        self.total.incr(news)


#: By the ID of a run's usage.
_groups: dict[int, _Group] = {}
_count: ContextVar[_Count | None] = ContextVar("flotilla.count", default=None)


class ToolUsage:
    """Counts the usage of one call's delegates."""

    def __init__(self, ctx: RunContext[Any]) -> None:
        self._usage = ctx.usage
        self._latest: _Count | None = None

    async def counting(self, body: Body) -> Any:
        """Runs an attempt of the tool's step."""
        group = _groups.setdefault(id(self._usage), _Group(copy.deepcopy(self._usage)))
        count = _Count(group, self._usage)
        if (earlier := self._latest) is not None:
            count.total.incr(earlier.total - earlier.others)
        group.counts = [*(each for each in group.counts if each is not earlier), count]
        group.running += 1
        self._latest = count
        _count.set(count)
        tool_usage.set(count.total)
        try:
            return await detached(body)
        finally:
            group.running -= 1
            if not group.running:
                del _groups[id(self._usage)]

    def dump(self) -> object:
        if (count := self._latest) is None or count.total == count.others:
            return None
        return durable.JSON_CODEC.dump(RunUsage, count.total - count.others)

    def add(self, recorded: Any) -> None:
        self._usage.incr(durable.JSON_CODEC.load(RunUsage, recorded))


def _with_parallel_tools(check: Callable[..., None]) -> Any:
    """Lets a delegate's limit see what the delegates of parallel tools have used."""

    @functools.wraps(check)
    def checked(self: UsageLimits, usage: RunUsage) -> None:
        if (count := _count.get()) is not None and usage is count.total:
            count.catch_up()
        check(self, usage)

    return checked


def warn_of_enqueued(tool: str, problem: Exception) -> None:
    """pydantic-ai records a tool's messages only with a result, or with an error of its own."""
    effects = _enqueue.recorded_unit_side_effects() if nested_call.get() is None else None
    if effects and effects.enqueued and not isinstance(problem, _RECORDED):
        warn(
            f"tool '{tool}' has raised an error, and loses the messages that it has enqueued; raise ToolFailed instead"
        )


def is_cut(streamed: object, response: ModelResponse) -> bool:
    """Whether a stream has ended before its provider's last event."""
    if any(kind.__module__.removeprefix("pydantic_ai.models.") in _UNCHECKED for kind in type(streamed).__mro__):
        return response.finish_reason is None and "finish_reason" not in (response.provider_details or {})
    # pydantic-ai fills in the missing finish reason of a chat completion.
    return response.state == "incomplete" or not getattr(streamed, "_has_finish_reason", True)


def is_def(function: Any) -> bool:
    """Whether pydantic-ai runs a function on a thread."""
    return function is not None and not _utils.is_async_callable(function)


async def _run_sync(function: Callable[..., Any], *args: Any, **options: Any) -> Any:
    """A tool with a slot does not wait for anyio's limit. It keeps anyio's thread, which `from_thread` needs."""
    # The attempt decides whether its end waits for that thread.
    own = {"limiter": anyio.CapacityLimiter(1), "abandon_on_cancel": True} if has_slot() else {}
    run = functools.partial(run_sync, **options | own)
    if options.get("abandon_on_cancel") and tool_usage.get() is not None:
        return await watched(run, functools.partial(function, *args))
    return await run(function, *args)


def install() -> None:
    """Sets the hooks."""
    vars(_utils)["run_sync"] = _run_sync
    for name in ("check_before_request", "check_tokens"):
        setattr(UsageLimits, name, _with_parallel_tools(getattr(UsageLimits, name)))
