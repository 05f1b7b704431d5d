"""Makes LangGraph's loop replay. It has no hooks for IDs, time or errors, so this replaces names in its modules.

Nothing changes outside a workflow.
"""

import asyncio
import contextlib
import dataclasses
import functools
import importlib
import importlib.util
import itertools
import random
import time
import traceback
import uuid
from collections.abc import AsyncIterator, Iterator
from contextvars import ContextVar
from datetime import datetime
from typing import Any

from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.runnables import RunnableWithMessageHistory
from langchain_core.runnables.config import ensure_config, var_child_runnable_config
from langchain_core.tracers.context import _configure_hooks, register_configure_hook
from langgraph._internal import _future
from langgraph._internal._runnable import RunnableSeq
from langgraph.errors import GraphBubbleUp, GraphInterrupt
from langgraph.pregel import Pregel, _algo, _checkpoint, _retry, _runner
from langgraph.pregel._loop import AsyncPregelLoop, PregelLoop
from langgraph.pregel._runner import PregelRunner
from langgraph.store.memory import InMemoryStore
from langgraph.types import Command

from .. import _attempts, _loop
from .._execution import Execution, in_workflow, required, running
from ..errors import WrongState
from . import (
    _langgraph_chains,
    _langgraph_numbers,
    _langgraph_refusals,
    _langgraph_routes,
    _langgraph_sagas,
    _langgraph_sends,
    _langgraph_step_nodes,
    _langgraph_steps,
    _langgraph_versions,
)
from ._agent_runs import AgentRun, proceed
from ._approvals import Requests, enclosing_requests
from ._calls import is_in_agent_step, refuse, refuse_in_step
from ._endings import endings
from ._langgraph_answers import answers_of
from ._langgraph_breakpoints import breakpoints
from ._langgraph_configs import discard
from ._langgraph_ids import check_message_ids, checkpoint_id, is_replayed, message_id, record_seed
from ._langgraph_interrupts import interrupt_ids, thread_of
from ._langgraph_nodes import check_end, note_start
from ._langgraph_numbers import next_number, number_of_graph, numbering_of
from ._langgraph_repeats import (
    RUNTIME,
    SCRATCHPAD,
    failed_tasks,
    interrupted_tasks,
    node_input,
    node_of,
    outer_nodes,
    run_of,
    running_graphs,
    running_node,
)
from ._langgraph_retries import drop_unrouted_update, prepare_retry, run_attempts, run_timed, should_retry_on, sleep
from ._langgraph_saver import Saver, requests_of, withdraw
from ._replay import stable_id
from ._request_sequences import check_last_request

#: The key in the metadata of wrapped models and tools.
DURABLE = "flotilla_durable"


class _Guard(BaseCallbackHandler):
    """Refuses the models and tools that workflow code calls without a wrapper."""

    raise_error = run_inline = True
    ignore_chain = True

    def get(self) -> "_Guard | None":
        """LangChain takes this object for a context variable."""
        return self if in_workflow() else None

    def _check(self, kind: str, serialized: dict[str, Any], details: dict[str, Any]) -> None:
        if in_workflow() and (details.get("metadata") or {}).get(DURABLE) != kind:
            refuse(f"every replay would repeat {kind} '{serialized.get('name')}'; wrap it in flotilla.langgraph.{kind}")

    def on_chat_model_start(self, serialized: dict[str, Any], *args: Any, **details: Any) -> None:
        self._check("model", serialized, details)

    def on_llm_start(self, serialized: dict[str, Any], *args: Any, **details: Any) -> None:
        if in_workflow():
            refuse(
                f"every replay would repeat model '{serialized.get('name')}'; call it in a step, or use a chat model"
            )

    def on_tool_start(self, serialized: dict[str, Any], *args: Any, **details: Any) -> None:
        self._check("tool", serialized, details)


class _Overlay:
    """A module with some other members."""

    def __init__(self, module: object, **members: object) -> None:
        vars(self).update(members, _module=module)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._module, name)


def _start_task(loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> Any:
    """From Python 3.12, LangGraph starts tasks eagerly. A workflow needs its own, in one order on all versions."""
    if isinstance(loop, _loop.WorkflowLoop):
        return loop.create_task(coroutine, **options)
    return vars(asyncio)["eager_task_factory"](loop, coroutine, **options)


def _leave_callbacks() -> None:
    """At a step's start: the workflow's callbacks would get the step's events only in the first execution."""
    for variable, *_ in _configure_hooks:
        if isinstance(variable, ContextVar) and variable.get(None) is not None:
            variable.set(None)
    if config := var_child_runnable_config.get():
        settings = config.get("configurable", {})
        if runtime := settings.get(RUNTIME):
            settings = settings | {RUNTIME: runtime.override(stream_writer=discard)}
        var_child_runnable_config.set(config | {"callbacks": None, "configurable": settings})


def _jitter(low: float, high: float) -> float:
    return (random.Random(stable_id("jitter").int).uniform if is_replayed() else random.uniform)(low, high)


def _monotonic() -> float:
    return execution.time() if (execution := running()) else time.monotonic()


def _time() -> float:
    return execution.time() if (execution := running()) else time.time()


def _now(zone: Any) -> datetime:
    return datetime.fromtimestamp(execution.time(), zone) if (execution := running()) else datetime.now(zone)


_enter, _tick = AsyncPregelLoop.__aenter__, AsyncPregelLoop.tick
_invoke, _stream = RunnableSeq.ainvoke, RunnableSeq.astream
_commit = PregelRunner.commit


def _commit_noted(self: PregelRunner, task: Any, exception: BaseException | None) -> None:
    if (execution := running()) and not execution.is_over:
        tasks = interrupted_tasks()
        (tasks.add if isinstance(exception, GraphInterrupt) else tasks.discard)(task.id)
        has_failed = isinstance(exception, Exception) and not isinstance(exception, GraphBubbleUp)
        (failed_tasks().add if has_failed else failed_tasks().discard)(task.id)
        if has_failed and not self._should_route_to_error_handler(task):
            drop_unrouted_update(task)
        if isinstance(exception, GraphInterrupt):
            answers_of(task.id).note_interrupt(task.writes, exception)
            interrupt_ids().note(task, exception)
        else:
            withdraw(requests_of(task.config), task.id)
    _commit(self, task, exception)


def _check_resumable(saver: Any, config: Any) -> None:
    """LangGraph would start the graph with an empty state."""
    if saver.get_tuple(config) is None:
        raise WrongState("this thread has no interrupt to resume; answer an interrupt before continue_as_new")


def _check_checkpoint(saver: Any, config: Any) -> None:
    """IDs count the checkpoints of all threads. LangGraph would start the graph with an empty state."""
    if (id := config["configurable"].get("checkpoint_id")) and saver.get_tuple(config) is None:
        refuse(f"this thread lacks checkpoint '{id}'; its ID changes if a deploy or a set changes what runs before it")


async def _enter_thread(saver: Any, config: Any, given: object) -> None:
    """Precedes a run of a graph that is not nested, and an update of its state."""
    _check_checkpoint(saver, config)
    check_message_ids(given, is_new_thread=not saver.has_thread(config))
    await breakpoints().record_answers(config)


_leave_loop = PregelLoop._suppress_interrupt


def _leave_loop_checked(self: PregelLoop, kind: Any, problem: BaseException | None, traceback: Any) -> bool | None:
    """In a tool's step, a delegate has no parent to interrupt, and would return as if it had finished."""
    if isinstance(problem, GraphInterrupt) and self.checkpointer is None and is_in_agent_step():
        refuse_in_step("a delegate cannot interrupt")
    if isinstance(problem, GraphInterrupt) and in_workflow():
        breakpoints().note(self)
    return _leave_loop(self, kind, problem, traceback)


async def _enter_checked(self: AsyncPregelLoop) -> AsyncPregelLoop:
    if in_workflow() and not isinstance(self.checkpointer, Saver | None):
        refuse("a replay would find the state of this graph's checkpointer; use flotilla.langgraph.checkpointer()")
    if in_workflow() and self.cache is not None:
        refuse("a replay would skip the nodes that this graph has cached; compile it without a cache")
    if in_workflow() and isinstance(self.input, Command) and (answers := self.input.resume) is not None:
        if isinstance(answers, dict):
            interrupt_ids().check(thread_of(self.config), answers)
        if self.checkpointer and not self.is_nested:
            _check_resumable(self.checkpointer, self.checkpoint_config)
            await interrupt_ids().record_answers(thread_of(self.config), answers)
    if in_workflow():
        await record_seed()
        await _langgraph_versions.note_graph()
        _langgraph_routes.note_graph(self)
        if self.checkpointer and not self.is_nested:
            await _enter_thread(self.checkpointer, self.checkpoint_config, self.input)
        # A workflow closes an abandoned stream only at its end, which is too late to save the thread.
        self.durability = "async" if self.durability == "exit" else self.durability
    return await _enter(self)


@contextlib.contextmanager
def _in_node(config: Any, input: object) -> Iterator[None]:
    outer, holders, given = running_node.get(), enclosing_requests.get(), node_input.get()
    asking: contextlib.AbstractContextManager[None] = contextlib.nullcontext()
    numbering, started = asking, None
    if in_workflow() and config and "configurable" in config and (run := run_of(config)):
        running_node.set(config)
        required("a node").revise_result = _langgraph_steps.revise_result
        if (own := requests_of(config).setdefault(run.task_id, Requests())) not in holders:
            enclosing_requests.set((*holders, own))
        if SCRATCHPAD in config["configurable"] and (outer is None or run_of(outer) is not run):
            note_start(started := run)
            node_input.set(input)
            numbering = numbering_of(config)
            answers_of(run.task_id).attach(config["configurable"])
            asking = answers_of(run.task_id).asking_as(None)
    try:
        with asking, numbering:
            yield
        if started is not None:
            check_end(started)
    except GraphInterrupt:
        if started is not None:
            _langgraph_sagas.check_interrupt(started.task_id)
        raise
    finally:
        running_node.set(outer)
        node_input.set(given)
        enclosing_requests.set(holders)


async def _leave_node(config: Any) -> None:
    if in_workflow() and config is not None and running_node.get() is config:
        await check_last_request()


async def _invoke_node(self: RunnableSeq, input: Any, config: Any = None, **kwargs: Any) -> Any:
    with _in_node(config, input):
        await _langgraph_versions.check_node(config)
        result = await _invoke(self, input, config, **kwargs)
        await _leave_node(config)
        return result


async def _stream_node(self: RunnableSeq, input: Any, config: Any = None, **kwargs: Any) -> AsyncIterator[Any]:
    inner: Any = _stream(self, input, config, **kwargs)
    with _in_node(config, input):
        async with contextlib.aclosing(inner):
            await _langgraph_versions.check_node(config)
            async for part in inner:
                yield part
        await _leave_node(config)


_defaults = Pregel._defaults


def _defaults_checked(self: Any, config: Any, **kwargs: Any) -> Any:
    inherited = config.get("configurable", {}).get("__pregel_checkpointer")
    if self.checkpointer is True and inherited is None and is_in_agent_step():
        refuse_in_step("a delegate with checkpointer=True cannot keep its thread")
    return _defaults(self, config, **kwargs)


_update = Pregel.abulk_update_state


async def _update_seeded(self: Any, config: Any, supersteps: Any) -> Any:
    if in_workflow():
        await record_seed()
        if isinstance(self.checkpointer, Saver) and "configurable" in config:
            await _enter_thread(self.checkpointer, config, supersteps)
    return await _update(self, config, supersteps)


def _tick_checked(self: AsyncPregelLoop) -> bool:
    if in_workflow():
        proceed()
    has_tasks = _tick(self)
    _langgraph_routes.note_superstep(self)
    return has_tasks


_prepare_handler = _algo.prepare_node_error_handler_task


def _prepare_own_handler(*args: Any, **kwargs: Any) -> Any:
    """An error handler would pass for its failed node, whose calls and answers are kept by the task's ID."""
    if (task := _prepare_handler(*args, **kwargs)) is not None and in_workflow() and (run := run_of(task.config)):
        settings = task.config["configurable"]
        own = dataclasses.replace(run, task_id=task.id, checkpoint_ns=settings["checkpoint_ns"])
        settings[RUNTIME] = settings[RUNTIME].override(execution_info=own)
    return task


async def _back_off(seconds: float) -> None:
    """Retry middleware also catches the errors that end its agent."""
    if in_workflow():
        proceed()
    await asyncio.sleep(seconds)


async def _record_progress(run: AgentRun) -> None:
    await _langgraph_routes.check_routes(run)
    await interrupt_ids().record()
    await breakpoints().record()


def _as_streamed_agent_run(method: Any) -> Any:
    async def parts(inner: Any, graph: Any, input: object, context: object, draw: Any) -> AsyncIterator[Any]:
        before, caller, graphs = outer_nodes.get(), node_of(ensure_config()), running_graphs.get()
        async with (run := AgentRun()).ending(), contextlib.aclosing(inner):
            with run.entered():
                endings().begin(graph.get_name(), input, context, is_graph=True)
            next_number.set(draw())
            while True:
                # A generator shares its reader's context, and the reader's own calls are no part of the run.
                with run.entered():
                    outer_nodes.set((*before, caller) if run_of(caller) else before)
                    running_graphs.set((*graphs, graph))
                    try:
                        part = await anext(inner)
                    except StopAsyncIteration:
                        break
                    except GraphInterrupt:
                        # A subgraph stops at a breakpoint.
                        await _langgraph_routes.check_routes(run)
                        raise
                    finally:
                        outer_nodes.set(before)
                        running_graphs.set(graphs)
                await _record_progress(run)
                yield part
            await _record_progress(run)

    @functools.wraps(method)
    def stream(graph: Any, input: Any, config: Any = None, **kwargs: Any) -> Any:
        inner = method(graph, input, config, **kwargs)
        if not in_workflow():
            return inner
        # A resumption has no input of its own.
        thread = str(((config or {}).get("configurable") or {}).get("thread_id"))
        given = thread if input is None or isinstance(input, Command) else input
        draw = functools.partial(number_of_graph, graph, input, config)
        return parts(inner, graph, given, kwargs.get("context"), draw)

    return stream


def _is_importing() -> bool:
    """Whether workflow code imports a module, whose top level runs only once."""
    frames = (frame for frame, _ in traceback.walk_stack(None))
    own = itertools.takewhile(lambda frame: frame.f_code is not _loop.WorkflowLoop.run.__code__, frames)
    return any(frame.f_code.co_name == "<module>" for frame in own)


def _outside_workflows(method: Any, problem: str) -> Any:
    @functools.wraps(method)
    def checked(*args: Any, **kwargs: Any) -> Any:
        if in_workflow() and not _is_importing():
            refuse(problem)
        return method(*args, **kwargs)

    return checked


def install() -> None:
    """Sets the hooks."""
    ids, jitter = _Overlay(uuid, uuid4=message_id), _Overlay(random, uniform=_jitter)
    replacements = {"uuid": ids, "uuid4": message_id, "uuid6": checkpoint_id, "random": jitter}
    modules = [f"langgraph.{name}" for name in ("graph.message", "graph.ui", "checkpoint.base", "channels.transcript")]
    modules += [f"langgraph.pregel.{name}" for name in ("_checkpoint", "_messages", "_retry")]
    modules += ["langchain.agents.middleware._retry", "langchain.agents.middleware.summarization"]
    modules += ["langchain_core.utils.utils", "tenacity.wait"]
    for module in modules:
        if importlib.util.find_spec(module.partition(".")[0]):
            names = vars(importlib.import_module(module))
            names.update({name: item for name, item in replacements.items() if name in names})
    for name in ("model", "tool") if importlib.util.find_spec("langchain") else ():
        retrying = importlib.import_module(f"langchain.agents.middleware.{name}_retry")
        vars(retrying)["asyncio"] = _Overlay(asyncio, sleep=_back_off)
    AsyncPregelLoop.__aenter__ = _enter_checked  # type: ignore[method-assign, assignment]
    AsyncPregelLoop.tick = _tick_checked  # type: ignore[method-assign, assignment]
    PregelLoop._suppress_interrupt = _leave_loop_checked  # type: ignore[method-assign, assignment]
    RunnableSeq.ainvoke, RunnableSeq.astream = _invoke_node, _stream_node  # type: ignore[method-assign]
    PregelRunner.commit = _commit_noted  # type: ignore[method-assign]
    Pregel.astream = _as_streamed_agent_run(Pregel.astream)  # type: ignore[method-assign]
    Pregel._defaults = _defaults_checked  # type: ignore[method-assign]
    Pregel.abulk_update_state = _update_seeded  # type: ignore[method-assign]
    vars(importlib.import_module("langgraph.pregel._loop"))["prepare_node_error_handler_task"] = _prepare_own_handler
    _langgraph_chains.install()
    _langgraph_numbers.install()
    _langgraph_refusals.install()
    _langgraph_routes.install()
    _langgraph_sagas.install()
    _langgraph_sends.install()
    _langgraph_step_nodes.install()
    _langgraph_versions.install()
    vars(_retry).update(_should_retry_on=should_retry_on, time=_Overlay(time, monotonic=_monotonic, time=_time))
    vars(_retry).update(_reset_interrupt_counter=prepare_retry, _arun_with_timeout=run_timed)
    vars(_retry).update(asyncio=_Overlay(asyncio, sleep=sleep))
    vars(_checkpoint).update(datetime=_Overlay(datetime, now=_now))
    vars(_runner).update(arun_with_retry=run_attempts)
    vars(_future).update(asyncio=_Overlay(asyncio, eager_task_factory=_start_task))
    # Other stores do I/O, which is refused anyway.
    store = "a replay would find other values in this store; use it in a tool or a step"
    history = "every replay would append to this message history; keep the messages in a list or a Transcript"
    for kind, name, problem in (
        (InMemoryStore, "__init__", "a replay would find this store empty; create it outside the workflow"),
        (InMemoryStore, "batch", store),
        (InMemoryStore, "abatch", store),
        (RunnableWithMessageHistory, "_merge_configs", history),
    ):
        setattr(kind, name, _outside_workflows(getattr(kind, name), problem))
    register_configure_hook(_Guard(), inheritable=False)  # type: ignore[arg-type]
    Execution.guard_step = staticmethod(_langgraph_steps.guard_step)
    _attempts.preparations.extend([_leave_callbacks, _langgraph_steps.inherit_key])
    # LangChain hands each plain function to a thread, even a router or a parser.
    _loop.inline_executor_callers.update(
        ["langchain_core.runnables.config", "langchain_core.callbacks.manager", "langsmith._internal._aiter"]
    )
