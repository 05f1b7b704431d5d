"""The steps of a node: its retry policy judges their errors, keeps their keys, and repeats no at-most-once one."""

import asyncio
import builtins
import contextlib
import functools
import sys
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from typing import Any

from langchain_core.runnables.config import var_child_runnable_config
from langgraph._internal._retry import default_retry_on
from langgraph._internal._runnable import KWARGS_CONFIG_KEYS

from .._execution import Execution
from .._steps import Step
from ..errors import RunCancelled, StepFailed, WrongState
from ._agent_runs import UNRECORDED, noting
from ._calls import is_own_step
from ._changing_ids import checking_order
from ._decisions import OpenCall, starting_call
from ._langgraph_messages import with_present_ids
from ._langgraph_nodes import enclosing_call
from ._langgraph_partial_states import refusing_partial_states
from ._langgraph_repeats import RUNTIME, check_start, direct_call_of, run_of, running_node
from ._langgraph_step_nodes import as_plain_result, is_node
from ._langgraph_step_subjects import named_values, owner_of, reading_code
from ._repeated_keys import Repeats, note_cleanup
from ._replay import digest, local
from ._sources import package_of
from ._step_arguments import Arguments

StepStart = Callable[[], Coroutine[Any, Any, Any]]
#: These arguments of a node differ between its attempts.
_INJECTED = frozenset(name for name, *_ in KWARGS_CONFIG_KEYS)
_repeats: ContextVar[Repeats | None] = ContextVar("flotilla.step_repeats", default=None)


def _subclasses(kinds: object) -> list[Any]:
    """Leaves out those of other packages, which only the step may have imported. A replay would lack them."""
    given = kinds if isinstance(kinds, list | tuple) else [kinds]
    found = [each for each in given if isinstance(each, type) and issubclass(each, Exception)]
    for each in found:
        found += [kind for kind in each.__subclasses__() if package_of(kind) == package_of(each)]
    return found


def judged_errors(retry_on: object, problem: Exception) -> list[Exception]:
    """Returns what a node's policy gets. The history has only the name of an unregistered error of a step."""
    if not isinstance(problem, StepFailed) or problem.failure is None:
        return [problem]
    own, name = problem.cause, problem.failure.type
    if own is None:
        kinds = _subclasses(vars(builtins).get(name) if retry_on is default_retry_on else retry_on)
        with contextlib.suppress(StopIteration, TypeError):
            own = (kind := next(each for each in kinds if each.__name__ == name)).__new__(kind)
    if not isinstance(own, Exception):
        return [problem]
    return [own] if retry_on is default_retry_on else [problem] if _is_predicate(retry_on) else [problem, own]


def _is_predicate(retry_on: object) -> bool:
    return callable(retry_on) and not isinstance(retry_on, type)


def guard_step(step: Step[..., Any], execution: Execution, args: Any, kwargs: Any) -> Coroutine[Any, Any, Any]:
    """Encloses each step of a workflow."""
    config = running_node.get()
    if (innermost := var_child_runnable_config.get() or config) is None or is_own_step(step):
        return step._record(execution, args, kwargs)
    context = getattr(config and config["configurable"].get(RUNTIME), "context", None)
    own, owner = step if step._is_transactional else refusing_partial_states(step), owner_of(context, innermost)
    code = reading_code(step.function, is_node(step))
    named, changing = named_values(code, context, innermost) if code else ({}, [])
    if subject := [*owner.items(), *named.items()]:
        own = own._copy()
        own._describer = step._describer.at(digest(sorted(subject, key=repr)))
    start: StepStart = functools.partial(own._record, execution, args, kwargs)
    if (handled := sys.exception()) is not None:
        note_cleanup(handled)
    # The table of a SQL step knows whether it has committed.
    if not step._is_transactional:
        start = functools.partial(_keeping_key, step, args, kwargs, owner, start)
    if changing:
        call = digest([sorted(subject, key=repr), step._options, step._describer.describe(args, kwargs)])
        start = functools.partial(checking_order, step.name, changing, call, start)
    return _at_most_once(step, config, start) if step._at_most_once and config else start()


async def _keeping_key(step: Step[..., Any], args: Any, kwargs: Any, owner: object, start: StepStart) -> Any:
    """Gives a step that a retry of its node, its chain or its inline tool repeats the key of its failed call."""
    named = [item for name, item in kwargs.items() if not (is_node(step) and name in _INJECTED)]
    instance = getattr(step.function, "__self__", None)
    arguments = Arguments([owner, instance, *step._describer.bound_values(), *args, *named])
    direct = direct_call_of(arguments, running_node.get(), None)
    if isinstance(tool := starting_call.get(), OpenCall) and tool.decisions[-1:] == ["inline"]:
        direct = direct._replace(attempts=(direct.attempts[0], (tool, len(tool.decisions)), *direct.attempts[1:]))
    description = "" if is_node(step) else digest([step._options, step._describer.describe(args, kwargs)])
    with (repeats := Repeats("step", step.name, description, None, direct)).noting_failure():
        await repeats.find_key()
        _repeats.set(repeats)
        try:
            return await start()
        except (Exception, asyncio.CancelledError):
            # The node may change them before its retry.
            arguments.marks()
            raise
        finally:
            _repeats.set(None)


def inherit_key() -> None:
    """Precedes each attempt of a step."""
    if (repeats := _repeats.get()) is not None:
        repeats.inherit_key()


async def _at_most_once(step: Step[..., Any], config: Any, start: StepStart) -> Any:
    """Refuses a step that an earlier run of the node has made. That run may have undone it."""
    run = run_of(config)
    runs = local(("unrepeatable steps", run.task_id, enclosing_call.get(), step.name, step._options), list[Any])
    if any(each is not run for each in runs):
        with noting():
            raise WrongState(
                f"a node runs again, and would repeat at-most-once step '{step.name}'; "
                "give it a node that does nothing else and that no timeout or failing sibling cancels, "
                "or call it in a @task before an interrupt"
            )
    check_start(config, step.name, step.name, "step")
    runs.append(run)
    try:
        return await start()
    except Exception as problem:
        if not isinstance(problem, (*UNRECORDED, RunCancelled)):
            runs[:] = runs[1:]
        raise


async def revise_result(step: Step[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any], payload: bytes) -> bytes:
    """Follows each step. One that is itself a node records its messages by reference."""
    if is_own_step(step) or is_node(step):
        return payload
    payload = await as_plain_result(step, args, kwargs, payload)
    return await with_present_ids(step.name, {str(place): each for place, each in enumerate(args)} | kwargs, payload)
