"""Makes a step behave in a graph as its function would, and keeps a node from repeating an at-most-once one."""

import builtins
import contextlib
import copy
import functools
import inspect
import json
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

from langgraph._internal._retry import default_retry_on
from langgraph._internal._runnable import RunnableCallable
from langgraph.errors import GraphBubbleUp

from .. import _error_classes, _failures
from .._annotations import Annotation
from .._execution import in_workflow
from .._steps import Step
from ..errors import FlotillaError, RunCancelled, StepFailed, Unencodable, WrongState
from ._agent_runs import UNRECORDED, noting
from ._calls import is_own_step, seeing_originals
from ._errors import CallFailed, restore, without_inputs
from ._events import has_large_number
from ._langgraph_nodes import enclosing_call
from ._langgraph_repeats import check_start, run_of, running_node
from ._langgraph_results import dump, load
from ._replay import local
from ._sources import package_of


def _recorded(name: str, result: object) -> Any:
    """Plain JSON stays readable on the run's page."""
    with contextlib.suppress(TypeError, ValueError):
        if repr(plain := json.loads(json.dumps(result))) == repr(result) and not has_large_number(plain):
            return {"update": plain}
    try:
        return dump(result)
    except Unencodable as problem:
        raise Unencodable(str(problem).replace("of a tool", f"of step '{name}'", 1)) from None


@contextlib.contextmanager
def _carrying_errors(name: str) -> Iterator[None]:
    try:
        yield
    except GraphBubbleUp:
        raise WrongState(f"step '{name}' interrupts its graph; do that in a node that is no step") from None
    except Exception as problem:
        if isinstance(problem, FlotillaError) or _error_classes.is_registered(problem):
            raise
        raise CallFailed(problem, {}, "") from without_inputs(problem)


def _for_graph(step: Step[..., Any]) -> Step[..., Any]:
    """Returns a copy that ignores the return annotation, which usually names the whole state."""

    async def finish(start: Callable[[], Awaitable[Any]]) -> Any:
        with _carrying_errors(step.name):
            result = await start()
        return _recorded(step.name, result)

    async def on_loop(*args: Any, **kwargs: Any) -> Any:
        return await finish(functools.partial(step.function, *args, **kwargs))

    def on_thread(*args: Any, **kwargs: Any) -> Any:
        with _carrying_errors(step.name):
            result = step.function(*args, **kwargs)
        # A decorator may hide that the function is async.
        return finish(lambda: result) if inspect.isawaitable(result) else _recorded(step.name, result)

    own = step.options(retry=step._retry and seeing_originals(step._retry))
    own.function = functools.wraps(step.function)(on_loop if step._is_async else on_thread)
    own._result = Annotation(_recorded, "return")
    return own


async def _run_node(step: Step[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    try:
        recorded = await _for_graph(step)(*args, **kwargs)
    except (StepFailed, CallFailed) as failure:
        if not isinstance(cause := failure.cause if isinstance(failure, StepFailed) else failure, CallFailed):
            raise
        # A step's `TypeError` is no bug of workflow code.
        _failures.mark_reported(problem := restore(cause.raised))
        raise problem from failure
    return recorded["update"] if "update" in recorded else load(recorded)


_invoke = RunnableCallable.ainvoke


@functools.wraps(_invoke)
async def _invoke_step(self: RunnableCallable, *args: Any, **kwargs: Any) -> Any:
    """Nodes, routers and the functions of `@task` pass here."""
    function: Any = self.func or self.afunc
    bound = function if isinstance(function, functools.partial) else functools.partial(function)
    if in_workflow() and isinstance(step := bound.func, Step) and not step._is_transactional:
        self = copy.copy(self)
        self.afunc = functools.partial(_run_node, step, *bound.args, **bound.keywords)
    return await _invoke(self, *args, **kwargs)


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


async def guard_step(step: Step[..., Any], start: Callable[[], Awaitable[Any]]) -> Any:
    """Refuses an at-most-once step that an earlier run of the node has made. That run may have undone it."""
    if (config := running_node.get()) is None or is_own_step(step):
        return await start()
    run = run_of(config)
    runs = local(("unrepeatable steps", run.task_id, enclosing_call.get(), step.name, step._options), list[Any])
    if any(each is not run for each in runs):
        with noting():
            raise WrongState(
                f"a node runs again, and would repeat at-most-once step '{step.name}'; "
                "call that in a node of its own, or in a @task before an interrupt"
            )
    check_start(config, step.name, step.name, "step")
    runs.append(run)
    try:
        return await start()
    except Exception as problem:
        if not isinstance(problem, (*UNRECORDED, RunCancelled)):
            runs[:] = runs[1:]
        raise


def install() -> None:
    """Sets the hooks."""
    RunnableCallable.ainvoke = _invoke_step  # type: ignore[method-assign]
