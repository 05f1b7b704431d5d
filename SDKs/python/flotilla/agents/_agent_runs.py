"""The rules of one run of an agent or a graph, which hold whatever its framework catches or cancels.

1. A fatal error ends the outermost agent. Each later call raises it again, and so does the agent's end.
2. A framework cannot cancel a tool, but only abandon it. If the agent then fails, the tool's running steps finish.
   If the agent continues or has timed out, the tool is interrupted.
3. If a nested run or an inline tool fails, nothing that starts it over may repeat its at-most-once tools.
"""

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator
from contextvars import ContextVar
from typing import Any

from .. import _cleanup, _failures
from .._attempts import Invocation
from .._calls import Call
from .._cleanup_grace import deadline_around
from .._continuation import is_shielded
from .._encoding import warn
from .._error_classes import causes
from .._execution import required, running
from .._outlasting_steps import OutlastingSteps
from .._transcript_versions import enclosing_readers
from ..errors import FlotillaError, OutcomeUnknown, ResultTooLarge, RunCancelled, Unencodable, WrongState
from ._replay import settled

#: After these errors, a call may have had an effect that the history lacks.
UNRECORDED = (OutcomeUnknown, ResultTooLarge, Unencodable, WrongState)
#: Names the attribute of an error that has the start of the innermost run which it has ended.
STARTED_AT = "_flotilla_agent_start"
#: LangGraph and pydantic-ai do not raise these from an expired timeout of asyncio.
_TIMEOUTS = ("NodeTimeoutError", "RunTimedOut")

_current: ContextVar["AgentRun | None"] = ContextVar("flotilla.agent_run", default=None)
_enclosing_tools: ContextVar[tuple["_Tool", ...]] = ContextVar("flotilla.tools", default=())
#: Whether this is a tool that workflow code has called outside an agent.
_is_in_lone_tool = ContextVar("flotilla.lone_tool", default=False)
#: Gets the tasks of the tools that start. They may finish after their caller was cancelled.
started_tools: ContextVar[list[asyncio.Task[Any]] | None] = ContextVar("flotilla.started_tools", default=None)
#: Identifies the model's response and its call that this task starts or asks about. Providers reuse their own IDs.
origin = ContextVar("flotilla.origin", default="")
#: Tells a call that no model has made from earlier ones with the same arguments, such as those for other customers.
own_place = ContextVar("flotilla.own_place", default="")


def interrupted(name: str) -> OutcomeUnknown:
    """Returns the error for an at-most-once tool that has not answered in time."""
    return OutcomeUnknown(f"tool '{name}' was interrupted, and may have done its work; it does not run again")


@dataclasses.dataclass(eq=False)
class _Effect:
    """A call of an at-most-once tool that has not failed."""

    name: str
    arguments: str
    #: The runs around it, and the keys of the tools around it.
    scopes: list[object]
    #: Whether one of those has failed, so that its caller does not know of the call.
    is_lost: bool = False
    #: The scopes that start over. They may not call the tool at all, because a model can vary the arguments.
    barred: set[object] = dataclasses.field(default_factory=set)


class _Tool:
    def __init__(self, name: str, key: object, body: Callable[[], Awaitable[Any]], is_inline: bool) -> None:
        async def run() -> Any:
            _enclosing_tools.set((*_enclosing_tools.get(), self))
            # What a tool appends to a transcript is not among its agent's messages.
            enclosing_readers.set(())
            with noting():
                return await body()

        self.name, self.key, self.task = name, key, required("a tool").create_task(run())
        self.origin, self.is_inline, self.caller = origin.get(), is_inline, asyncio.current_task()
        self.is_abandoned = self.is_in_doubt = self.is_interrupted = False
        self.item = (execution := required("a tool")).branch().scope.item()
        execution.outlasts_function = _is_in_plain_tool
        execution.outlasting_steps = execution.outlasting_steps or OutlastingSteps(_is_in_tool)

    def steps(self) -> dict[Call, Invocation]:
        return open_steps(lambda step: self in step.context.get(_enclosing_tools, ()))

    def abandon(self) -> None:
        self.is_abandoned = True
        self.is_in_doubt = any(step.at_most_once for step in self.steps().values())
        self.task.add_done_callback(lambda task: task.cancelled() or task.exception())

    def warn_of_lost_result(self) -> None:
        warn(
            f"tool '{self.name}' finishes although its agent has failed, so the agent's messages lack its "
            "result; a later turn may call it again, unless failing tools return their errors to the model"
        )

    def interrupt(self) -> None:
        if not self.is_interrupted and not self.task.done() and not required("a tool").spares(self.task):
            self.is_interrupted = True
            self.task.cancel_after_cleanup()


def _is_in_tool() -> bool:
    """Whether this is the code of a running tool, outside the maps that the tool itself starts."""
    item = required("a tool").branch().scope.item()
    return any(tool.item is item and not tool.task.done() for tool in _enclosing_tools.get()[-1:])


def _is_in_plain_tool(task: object) -> bool:
    """Whether a task is that of an agent's tool, and waits for its step."""

    def is_own(step: Invocation) -> bool:
        return any(tool.task is task and not tool.is_inline for tool in step.context.get(_enclosing_tools, ()))

    return bool(open_steps(is_own))


class AgentRun:
    """One run of an agent. Its code needs both `entered` and `ending` around it."""

    _is_failing = _is_ending = _is_over = False
    #: The retry or the fallback of LangChain that this run stands for, if it has one input.
    wrapper: object = None
    #: The number of that wrapper's attempt.
    attempt = 1
    #: Whether its loop passes each failure on or gives it to the model. A graph's own nodes may handle one.
    is_loop = False
    #: Identifies the latest response of its model.
    response_id = ""
    #: These compare the run's end with the history. They get its error, or None, after its tools have ended.
    check_calls: Callable[[BaseException | None], Awaitable[None]] | None = None
    check_ending: Callable[[BaseException | None], Awaitable[None]] | None = None

    def __init__(self) -> None:
        self._execution, outer = required("an agent"), _current.get()
        self.started_at = self._execution.time()
        self._execution.release_generators(_may_stream_agent)
        if outer is not None and (outer._is_over or outer._allows_cleanup()):
            outer = None
        self._outer: AgentRun | None = outer
        self._root: AgentRun = outer._root if outer else self
        self._enclosing: tuple[_Tool, ...] = _enclosing_tools.get()
        self._owner: AgentRun = outer._owner if outer and outer._enclosing == self._enclosing else self
        self._error: FlotillaError | None = None
        item = self._execution.branch().scope.item()
        #: The cancellation of that scope ends the run, even in a task that the scope's own does not wait for.
        self._item = None if item.is_abandoned else item
        self._tools: list[_Tool] = []
        #: The tasks that run a delegate outside any `_Tool`. A framework may cancel those without awaiting them.
        self._delegates: list[asyncio.Task[Any]] = []
        #: The calls of its latest response whose errors the framework has got.
        self._failed: list[_Tool] = []
        #: The failed steps behind the error that the framework has raised.
        self._causes: list[int] = []
        self._effects: list[_Effect] = outer._effects if outer else []
        #: The calls of models that it has received or taken up, by their IDs, which some providers reuse.
        self.calls: dict[str, set[object]] = {}

    @property
    def is_ending(self) -> bool:
        """Whether its framework has returned or raised."""
        return self._is_ending

    def lose(self, scope: object, problem: BaseException | None = None, *, bars: bool = False) -> None:
        """Notes that a run or a tool has failed, unless it only waits or steers its graph."""
        if "GraphBubbleUp" not in _class_names(problem):
            for each in self._effects:
                if scope in each.scopes:
                    each.is_lost = True
                    each.barred |= {scope} if bars else set()

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Makes the block's calls and tasks part of this run."""
        outer = _current.get()
        _current.set(self)
        try:
            yield
        finally:
            _current.set(outer)

    @contextlib.asynccontextmanager
    async def ending(self) -> AsyncIterator[None]:
        """Ends the tools after the block, and raises the fatal error in place of its outcome."""
        try:
            async with self._ending():
                yield
        except BaseException as problem:
            if self.is_loop and not self._execution.is_over:
                # One retry by an operator then redoes them all.
                _failures.hide(problem, self._unhandled_failures())
            raise

    @contextlib.asynccontextmanager
    async def _ending(self) -> AsyncIterator[None]:
        try:
            yield
        except BaseException as problem:
            if self._execution.is_over:
                raise
            # The framework of an outer agent would turn refused I/O into text for its model.
            self._execution.pause_if_refused(problem)
            vars(problem).setdefault(STARTED_AT, self.started_at)
            self._note(problem)
            self.lose(self, problem)
            self._causes = _failed_steps(problem) if isinstance(problem, Exception) else _failures.hidden(problem)
            await self._end(problem)
            if "NodeCancelledError" in _class_names(problem) and self._item is not None and self._item.is_abandoned:
                raise asyncio.CancelledError from problem
            if not isinstance(problem, Exception) or self._root._error in (None, *causes(problem)):
                raise
        else:
            await self._end(None)
        if self._root._error is not None:
            raise self._root._error

    async def _end(self, problem: BaseException | None) -> None:
        has_timed_out = _is_timeout(problem)
        if problem is None or has_timed_out:
            self._interrupt_abandoned()
        self._is_ending = True
        is_cancelled = isinstance(problem, asyncio.CancelledError)
        is_aborted = is_cancelled and self._execution.branch().is_aborted
        # LangGraph cancels a subgraph whose sibling has failed, so only the outer graph knows the reason.
        if is_cancelled and not is_aborted and (outer := self._running_outer()) is not None:
            outer._tools += self._tools
            outer._delegates += self._delegates
            outer._failed += self._failed
            self._is_over = True
            return
        if problem is not None and (is_aborted or isinstance(problem, Exception)) and not has_timed_out:
            self._warn_of_running_tools(problem)
        try:
            # `gather` leaves the other agents of a node running.
            if isinstance(problem, Exception) and is_own_failure(problem) and (nested := open_steps(self._is_nested)):
                await asyncio.wait(nested)
            if is_aborted:
                await self._finish_aborted_tools()
            while isinstance(problem, Exception | None) and (steps := self._steps()):
                await asyncio.wait(steps)
        finally:
            self._is_over = True
            # After an interrupt of a graph, its next run takes up the tools that still wait.
            while problem is not None and not self._execution.is_over and (tools := self._running()):
                for tool in tools:
                    tool.interrupt()
                await asyncio.wait([tool.task for tool in tools])
            if (is_cancelled or has_timed_out) and self._delegates and not self._execution.is_over:
                await asyncio.wait(self._delegates)
        for check in self.check_calls, self.check_ending:
            if check is not None and isinstance(problem, Exception | None):
                await check(problem)

    async def _finish_aborted_tools(self) -> None:
        """Waits for their steps, until a timeout or a cancellation around the group, the saga or the map."""
        execution = self._execution
        execution.aborted_waits += (own := (execution.branch(), execution.create_future()),)

        def open_tools() -> list[Call]:
            # A framework may leave its delegates before they have passed their tools on.
            return self._steps() or [*open_steps(self._is_nested)]

        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(deadline_around(own[0]) if open_tools() else None):
                    while not own[1].done() and (steps := open_tools()):
                        await asyncio.wait([*steps, own[1]], return_when=asyncio.FIRST_COMPLETED)
        finally:
            execution.aborted_waits = tuple(each for each in execution.aborted_waits if each is not own)

    def _unhandled_failures(self) -> list[int]:
        """Returns the failed steps whose errors have not reached the framework, or have passed all its hooks."""
        tasks: list[Any] = [tool.task for tool in self._tools if tool.is_abandoned and not tool.is_inline]
        tasks += [tool.caller for tool in self._failed]
        problems = [task._exception for task in tasks if task.done() and task._exception is not None]
        return self._causes + [call for each in problems for call in _failed_steps(each)]

    def _running_outer(self) -> "AgentRun | None":
        run = self._outer
        while run is not None and run._is_over:
            run = run._outer
        return run

    def _warn_of_running_tools(self, problem: BaseException) -> None:
        for tool in self._tools if "GraphBubbleUp" not in _class_names(problem) else ():
            if tool.steps():
                tool.warn_of_lost_result()

    def _is_nested(self, step: Invocation) -> bool:
        """Whether a step is that of a tool in a run inside this one."""
        run = step.context.get(_current)
        while run is not None and run._outer is not self:
            run = run._outer
        return run is not None and is_of_tool(step)

    def _steps(self) -> list[Call]:
        return [call for tool in self._tools for call in tool.steps()]

    def _running(self) -> list[_Tool]:
        return [tool for tool in self._tools if not tool.task.done()]

    def _interrupt_abandoned(self) -> None:
        for tool in self._tools:
            if tool.is_abandoned:
                tool.interrupt()
                if tool.is_in_doubt:
                    self._note(interrupted(tool.name))

    def _allows_cleanup(self) -> bool:
        return isinstance(self._root._error, RunCancelled) and _is_cleanup()

    def _note(self, problem: BaseException) -> None:
        root = self._root
        for link in causes(_failures.decisive(problem)):
            # A cancelled child raises `RunCancelled` too.
            if isinstance(link, RunCancelled) and self._execution.has_heard:
                root._error = root._error if isinstance(root._error, RunCancelled) else link
            elif isinstance(link, FlotillaError) and any(isinstance(each, UNRECORDED) for each in (link, link.cause)):
                root._error = root._error or link


def _failed_steps(problem: BaseException) -> list[int]:
    return _failures.origins(problem) + _failures.hidden(problem)


def _may_stream_agent(generator: Any) -> bool:
    """An agent would continue in its own tasks if the loop kept such a generator after its reader has left."""
    return bool(generator.ag_running) or "/langchain_core/" in generator.ag_code.co_filename


def _is_timeout(problem: BaseException | None) -> bool:
    return any(_failures.is_expiry(each) or type(each).__name__ in _TIMEOUTS for each in causes(problem))


def is_own_failure(problem: BaseException) -> bool:
    """Whether an agent has failed by itself, and was not stopped or interrupted."""
    is_stopped = _is_timeout(problem) or any(isinstance(each, RunCancelled) for each in _failures.chain(problem))
    return not is_stopped and "GraphBubbleUp" not in _class_names(problem)


def _class_names(value: object) -> list[str]:
    return [each.__name__ for each in type(value).__mro__]


def _is_cleanup() -> bool:
    return is_shielded.get() or required("an agent").branch().cleans_for is not None or _cleanup.is_running()


@contextlib.asynccontextmanager
async def agent_run(wrapper: object = None, *, is_loop: bool = False) -> AsyncIterator[None]:
    """Makes its block one run of an agent."""
    async with (run := AgentRun()).ending():
        run.wrapper, run.is_loop = wrapper, is_loop
        with run.entered():
            yield


@contextlib.contextmanager
def running_delegate() -> Iterator[None]:
    """Makes a stopped agent wait for this task, in which a delegate ends its own tools."""
    delegates = run._delegates if (run := _current.get()) else []
    delegates.append(task := required("an agent").branch())
    try:
        yield
    finally:
        delegates.remove(task)


def current_agent() -> AgentRun | None:
    """Returns the innermost run."""
    return _current.get()


def is_of_tool(step: Invocation) -> bool:
    """Whether a step is a tool, or belongs to an inline one."""
    return bool(step.context.get(_is_in_lone_tool) or step.context.get(_enclosing_tools))


def open_steps(selects: Callable[[Invocation], bool]) -> dict[Call, Invocation]:
    """Returns the selected ones that a cancellation of the run would not interrupt."""
    execution = required("an agent")
    return {
        call: step
        for number, step in execution.invocations.items()
        if isinstance(call := execution.calls.get(number), Call)
        and selects(step)
        and not (call.done() or (step.retry and step.retry.cancel_with_run))
    }


def enclosing_origin() -> str:
    """Returns the `origin` of the inline tool around the running code."""
    return "".join(tool.origin for tool in _enclosing_tools.get()[-1:])


def owner() -> AgentRun | None:
    """Returns the outermost run inside the current tool. Its subgraphs and chains share their tool calls."""
    run = _current.get()
    return run._owner if run and run._enclosing == _enclosing_tools.get() else None


def ends_agent(problem: BaseException) -> bool:
    """Takes an error that a framework may catch. Returns whether this or an earlier one is fatal."""
    if (run := _current.get()) is None:
        return False
    run._note(problem)
    return run._root._error is not None


@contextlib.contextmanager
def noting() -> Iterator[None]:
    """Passes the block's error to `ends_agent`."""
    try:
        yield
    except Exception as problem:
        # Middleware would take refused I/O for a failure of the call.
        if (execution := running()) is not None and not execution.is_over:
            execution.pause_if_refused(problem)
        ends_agent(problem)
        raise


def proceed() -> None:
    """Precedes each call of an agent, and raises if the agent has to end."""
    required("an agent").release_generators(_may_stream_agent)
    if (run := _current.get()) is None or run._allows_cleanup():
        return
    if run._root._error is None and not run._is_ending:
        run._interrupt_abandoned()
    if run._root._error is not None:
        raise run._root._error
    is_stopped = run._is_failing or (run._item is not None and run._item.is_abandoned)
    if (is_stopped or any(tool.is_abandoned for tool in _enclosing_tools.get())) and not _is_cleanup():
        raise asyncio.CancelledError


@contextlib.contextmanager
def finishing_callers(problem: BaseException | None) -> Iterator[list[object]]:
    """Yields the tasks that wait for the step of a tool which finishes in spite of the agent's error.

    During the block, their hooks can start no other call and ask for no approval.
    """
    if (run := _current.get()) is None or not isinstance(problem, Exception) or _is_timeout(problem):
        yield []
        return
    tools = [tool for tool in run._tools if not tool.is_inline and not tool.is_abandoned and tool.steps()]
    run._is_failing = bool(tools)
    try:
        yield [tool.caller for tool in tools]
    finally:
        run._is_failing = False
    for tool in tools:
        if tool.caller is not None and tool.caller.cancelled() and not tool.is_abandoned:
            tool.warn_of_lost_result()


async def await_callers(callers: Collection[asyncio.Task[Any]]) -> None:
    """Returns when those tasks have ended, or wait for anything but a tool or a step. A hook may wait for days."""
    execution, run = required("an agent"), _current.get()
    while run is not None and not all(each.done() for each in callers):
        await settled()
        calls = [execution.calls.get(number) for number in execution.invocations]
        busy = [tool.task for tool in run._running() if tool.caller in callers]
        steps = [each for each in calls if isinstance(each, Call) and each.branch in callers and not each.done()]
        if not (busy or steps):
            return
        await asyncio.wait([*busy, *steps], return_when=asyncio.FIRST_COMPLETED)


def start_over(wrapper: object) -> None:
    """Precedes another attempt of a retry or a fallback."""
    if (run := _current.get()) is not None and run.wrapper is wrapper:
        run.lose(run, bars=True)
        run.attempt += 1


def attempts_of_chains() -> list[tuple[object, int]]:
    """Returns the retries and fallbacks around the running code with their attempts, from the outermost."""
    run, attempts = _current.get(), list[tuple[object, int]]()
    while run is not None:
        attempts[:0] = [] if run.wrapper is None else [(run, run.attempt)]
        run = run._outer
    return attempts


@contextlib.contextmanager
def unrepeated(name: str, arguments: str) -> Iterator[None]:
    """Encloses the step of an at-most-once tool."""
    if (run := _current.get()) is None:
        yield
        return
    effects, scopes = run._effects, [tool.key for tool in _enclosing_tools.get()[:-1]]
    while run is not None:
        scopes.append(run)
        run = run._outer
    lost = [each for each in effects if each.is_lost and each.name == name]
    if any(each.arguments == arguments or each.barred.intersection(scopes) for each in lost):
        raise WrongState(
            f"a failed agent or inline tool has already called at-most-once tool '{name}', so it cannot start over; "
            "give the call that has failed a retry of its own"
        )
    effects.append(effect := _Effect(name, arguments, scopes))
    try:
        yield
    except Exception:
        effects.remove(effect)
        raise


def forget_failures() -> None:
    """Precedes a model request, which holds the errors that the agent has handled."""
    if (run := _current.get()) is not None:
        run._failed.clear()


async def run_tool(name: str, arguments: str, body: Callable[[], Awaitable[Any]], is_inline: bool) -> Any:
    """Runs a tool in a task that belongs to the agent's run."""
    proceed()
    if (run := _current.get()) is None or run._is_over:
        outer = _is_in_lone_tool.get()
        _is_in_lone_tool.set(True)
        try:
            return await body()
        finally:
            _is_in_lone_tool.set(outer)
    run._tools.append(tool := _Tool(name, (name, arguments), body, is_inline))
    if (started := started_tools.get()) is not None:
        started.append(tool.task)
    try:
        await asyncio.wait([tool.task])
    except asyncio.CancelledError:
        tool.abandon()
        raise
    run._tools.remove(tool)
    if (problem := tool.task.exception()) is not None:
        run.lose(tool.key, problem, bars=True)
        run._failed += [tool] if run.is_loop else []
    return tool.task.result()
