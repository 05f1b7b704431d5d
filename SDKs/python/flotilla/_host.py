"""Routes the library's frames to executions, steps, objects and services."""

import asyncio
import contextvars
import decimal
import functools
import os
import threading
from collections.abc import Callable, Iterable
from typing import Any

from . import _attempts, _failures, _foreign, _greenlets, _guard, _interceptors, _reloaders, _subtasks
from . import _frames as frames
from ._connection import Connection
from ._decoding import parse
from ._encoding import warn
from ._execution import Execution
from ._exit_hold import ExitHold
from ._loop import log
from ._objects import Object
from ._services import Service
from ._threads import Threads
from ._witness import Witness
from ._work import Work
from ._workflows import RunInfo, Workflow
from .errors import FlotillaError, Unavailable

#: What a node can run.
Definition = Workflow[Any, Any] | Object[Any] | Service

_TRACEBACKS_MAX = 100
# An async step that has timed out is logged if its cleanup takes longer.
_CLEANUP_SECONDS = 5.0
_CLOSERS_SECONDS = 10.0
_GONE = _failures.describe(Unavailable("the run has stopped on this node"))


def _warn_of_decimal_settings() -> None:
    """The opener's settings are not inherited, because a request's `localcontext` looks like the program's own."""
    # `getcontext` would otherwise give the caller a context, which misses later changes of the default.
    own = contextvars.copy_context().run(decimal.getcontext)
    for name in "prec", "rounding":
        if (theirs := getattr(own, name)) != (default := getattr(decimal.DefaultContext, name)):
            warn(
                f"workflows and steps compute decimals with {name}={default}, but the code that opens their node or "
                f"worker has {theirs}; set decimal.DefaultContext.{name} when the program starts"
            )


class Host(Connection):
    """A connection that also runs the application's code."""

    def __init__(
        self, definitions: Iterable[Definition], threads: int, interceptors: Iterable[_interceptors.Interceptor]
    ) -> None:
        super().__init__()
        self.interceptors = tuple(interceptors)
        # Empty, because the caller that opens a node may be serving a request.
        self.context = contextvars.Context()
        self.threads = Threads(threads)
        self.exit_hold = ExitHold(self)
        self.witness = Witness()
        self.works: dict[int, Work] = {}
        self.has_new_tasks = False
        #: The tasks that close a resource of an execution once their event is set, such as an MCP session.
        self.closers: dict[asyncio.Task[None], asyncio.Event] = {}
        #: Tells the forked child of a step from the step, without a system call before each one.
        self.process = os.getpid()
        #: The tracebacks of the runs that failed here most recently, by workflow ID.
        self.tracebacks: dict[str, str] = {}
        #: The test kit's hook for new executions.
        self.observe: Callable[[Execution], None] | None = None
        self._executions: dict[int, Execution] = {}
        #: The threads to abandon when each execution ends, while the host is stopping.
        self._aborted: dict[int, list[Work]] = {}
        self._workflows = {(each.name, each.version): each for each in definitions if isinstance(each, Workflow)}
        self._objects = {(each.name, each.version): each for each in definitions if isinstance(each, Object)}
        self._services = {(each.name, each.version): each for each in definitions if isinstance(each, Service)}
        _greenlets.separate_loops()
        if self._workflows or self._services:
            _warn_of_decimal_settings()
        if self._workflows:
            _reloaders.admit(self)
            _guard.install()
            _foreign.watch_collector()
        gets_signals = threading.current_thread() is threading.main_thread()
        self._handlers = _foreign.SignalHandlers() if self._workflows and gets_signals else None

    def _read(self, data: bytes) -> None:
        if self._handlers is None:
            return super()._read(data)
        # Once for all turns of an exchange, because it takes system calls.
        try:
            self._handlers.wrap()
            super()._read(data)
        finally:
            self._handlers.unwrap()

    def receive(
        self, kind: int, flags: int, call: int, scope: int, execution: int, name: bytes, options: bytes, payload: bytes
    ) -> None:
        target = self._executions.get(execution)
        if frames.VALUE <= kind <= frames.CHECK:
            if target is not None:
                target.events.append((kind, flags, call, scope, name, options, payload))
        elif kind == frames.TURN:
            if target is not None:
                target.turn(flags, payload)
        elif kind == frames.ATTEMPT:
            if target is not None and scope in target.invocations:
                self.exit_hold.admit(_attempts.Attempt(target, call, scope, flags, name, options, payload))
            else:
                self.send(frames.pack(frames.FAILED, call, payload=_GONE))
        elif kind == frames.BEGIN:
            self._begin(execution, name.decode(), parse(options), payload)
        elif kind == frames.OVER:
            if target is not None:
                self._executions.pop(execution).end()
                self.threads.retire(execution)
                for late in self._aborted.pop(execution, ()):
                    late.abort(may_abandon=True)
        elif kind == frames.CANCELLING:
            if target is not None:
                target.is_cancelled = True
        elif kind == frames.ABORT:
            if work := self.works.get(call):
                self._abort(work, bool(flags & frames.TIMED_OUT))
        elif kind == frames.RECALL:
            if work := self.works.get(call):
                work.recall()
        elif kind == frames.QUERY:
            if target is not None:
                answer = functools.partial(target.answer, flags, name.decode(), options, payload)
                target.run(lambda: self._handle_now(call, answer, is_query=True))
            else:
                self.send(frames.pack(frames.FAILED, call, payload=_GONE))
        elif kind == frames.INVOKE:
            facts = parse(options)
            invoke = self._objects[facts["object"], facts["version"]]._invoke
            self.context.copy().run(self._handle_now, call, functools.partial(invoke, name.decode(), payload))
        elif kind == frames.INSTANCE:
            facts = parse(options)
            self._services[name.decode(), facts["version"]]._start(self, call, facts)

    def _abort(self, work: Work, has_timed_out: bool) -> None:
        # The result of a thread still counts during the grace period.
        is_awaited = self.has_execution(work.owner)
        # A timeout can follow a cancellation, and must not interrupt a task's cleanup.
        if work._task is None or not work.is_aborted:
            work.abort(may_abandon=has_timed_out or (self.is_stopping and not is_awaited))
        if has_timed_out and not work.is_answered and isinstance(work, _attempts.Attempt):
            self.loop.call_later(_CLEANUP_SECONDS, work.warn_if_running)
        elif self.is_stopping and is_awaited:
            self._aborted.setdefault(work.owner, []).append(work)

    def _begin(self, number: int, name: str, facts: dict[str, Any], payload: bytes) -> None:
        execution = self._executions[number] = Execution(self, number)  # type: ignore[abstract]
        execution.has_failed = facts.get("hasFailed", False)
        execution.is_upgraded, execution.patches = facts.get("isUpgraded", True), facts.get("patches")
        info = RunInfo(facts["workflowId"], facts["runId"], name, facts["version"], facts["execution"])
        execution.facts = facts
        object.__setattr__(info, "_facts", facts)
        start = functools.partial(self._workflows[name, info.version]._run, payload)
        if self.interceptors:
            start = functools.partial(_interceptors.around, execution, "workflow", name, start)
        execution.begin(info, start)
        if self.observe is not None:
            self.observe(execution)

    def _handle_now(self, call: int, handler: Callable[[], bytes], is_query: bool = False) -> None:
        """Answers with a query handler or an object's method, which are short."""
        try:
            frame = frames.pack(frames.DONE, call, payload=handler())
        except BaseException as problem:
            is_signal = not isinstance(problem, Exception) and _failures.is_from_signal_handler(problem)
            if is_signal or _failures.is_interrupt(problem):
                raise
            if not isinstance(problem, FlotillaError):
                _failures.make_printable(problem)
                log.info("a query handler or an object's method has raised an exception", exc_info=problem)
            describe = _failures.describe_work if is_query else _failures.describe
            frame = frames.pack(frames.FAILED, call, payload=describe(problem))
        self.send(frame)

    def has_execution(self, number: int) -> bool:
        """Whether an execution may still call steps."""
        return number in self._executions

    def remember_failure(self, workflow_id: str, problem: BaseException) -> None:
        """Keeps a run's traceback for callers of `result` in this process."""
        self.tracebacks[workflow_id] = _failures.trace(problem)
        if len(self.tracebacks) > _TRACEBACKS_MAX:
            del self.tracebacks[next(iter(self.tracebacks))]

    def expects_output(self) -> bool:
        # A flush right behind the new tasks saves a quick step one iteration of the loop.
        expects, self.has_new_tasks = self.has_new_tasks, False
        return expects

    async def stop(self) -> None:
        """Also waits for the `closers`, which the end of the loop would interrupt."""
        await super().stop()
        for end in self.closers.values():
            end.set()
        if self.closers and (await asyncio.wait(self.closers, timeout=_CLOSERS_SECONDS))[1]:
            log.warning("an MCP session has not closed within %g s, so its server may still run", _CLOSERS_SECONDS)

    def did_begin_stop(self) -> None:
        self.threads.decline_waiting()
        for work in list(self.works.values()):
            work.did_begin_stop()
        self.exit_hold.did_begin_stop()

    def did_close(self) -> None:
        for work in list(self.works.values()):
            work.abort(may_abandon=True)
        self.threads.close()
        self.witness.close()
        _subtasks.release(self)
        if asyncio._get_running_loop() is self.loop and asyncio.current_task() is not None:
            # From Python 3.14 on, a task cannot run inside another one.
            self.loop.call_soon(self._end_executions)
        else:
            self._end_executions()

    def _end_executions(self) -> None:
        while self._executions:
            self._executions.popitem()[1].end()
