"""Makes a step behave as the node of a graph as its function would. Its result is treated as a tool's `Command`."""

import contextlib
import copy
import functools
import inspect
import json
from collections.abc import Awaitable, Iterator
from typing import Any

from langgraph._internal._runnable import RunnableCallable
from langgraph.errors import GraphBubbleUp
from langgraph.types import Command

from .. import _error_classes, _failures
from .._annotations import Annotation
from .._encoding import encode
from .._execution import in_workflow, required
from .._steps import Step
from ..errors import FlotillaError, StepFailed, Unencodable, WrongState
from ._calls import seeing_originals
from ._errors import CallFailed, restore, without_inputs
from ._events import has_large_number
from ._langgraph_messages import with_messages
from ._langgraph_repeats import run_of, running_node
from ._langgraph_results import dump, load
from ._langgraph_states import GivenState, StateCopies, has_members

#: A result from before the import of the adapter lacks this key.
_KEY = "flotilla.node"


class _Update(Command[Any]):
    """Stands for a result that is no `Command`."""


def _dump(name: str, result: object) -> Any:
    """Plain JSON stays readable on the run's page."""
    with contextlib.suppress(TypeError, ValueError):
        if repr(plain := json.loads(json.dumps(result))) == repr(result) and not has_large_number(plain):
            return {"update": plain}
    try:
        return dump(result)
    except Unencodable as problem:
        raise Unencodable(str(problem).replace("of a tool", f"of step '{name}'", 1)) from None


def _as_commands(result: object) -> Any:
    """Gives any update the form in which a tool returns one."""
    has_command = any(isinstance(each, Command) for each in (result if isinstance(result, list) else [result]))
    return result if has_command else _Update(update=result)


def _recorded(name: str, result: object, copies: StateCopies) -> Any:
    commands = _as_commands(result)
    try:
        edits = copies.check(name, commands)
    except WrongState:
        raise WrongState(f"step '{name}' has changed its input in place, and its result lacks that change") from None
    commands, places = copies.with_references(commands)
    recorded = _dump(name, commands.update if isinstance(commands, _Update) else commands)
    return {_KEY: recorded | {key: item for key, item in {"edits": edits, "places": places}.items() if item}}


def _restored(name: str, recorded: Any, state: GivenState) -> Any:
    commands = _as_commands(recorded["update"] if "update" in recorded else load(recorded))
    if places := recorded.get("places"):
        commands = with_messages(name, commands, places, state.bases)
    if edits := recorded.get("edits"):
        state.merge(name, commands, edits, object(), (config := running_node.get()) and run_of(config))
    return commands.update if isinstance(commands, _Update) else commands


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


def _for_graph(step: Step[..., Any], state: GivenState, is_disposable: bool) -> Step[..., Any]:
    """Returns a copy whose attempts get copies of the `state`. It ignores the return annotation, a whole state."""

    async def finish(result: Awaitable[Any], copies: StateCopies) -> Any:
        with _carrying_errors(step.name):
            value = await result
        return _recorded(step.name, value, copies)

    def start(*args: Any, **kwargs: Any) -> Any:
        own = (copies := StateCopies(state)).copies
        own = {name: copy.copy(each) if is_disposable and has_members(each) else each for name, each in own.items()}
        with _carrying_errors(step.name):
            result = step.function(
                *(own.get(str(place), each) for place, each in enumerate(args)),
                **{name: own.get(name, each) for name, each in kwargs.items()},
            )
        return finish(result, copies) if inspect.isawaitable(result) else _recorded(step.name, result, copies)

    async def on_loop(*args: Any, **kwargs: Any) -> Any:
        return await start(*args, **kwargs)

    node = step.options(retry=step._retry and seeing_originals(step._retry))
    node.function = functools.wraps(step.function)(on_loop if step._is_async else start)
    node._result = Annotation(_recorded, "return")
    return node


def _is_disposable(node: RunnableCallable, input: object) -> bool:
    """Whether LangGraph has built an input for this call alone, as it does from the members of a state."""
    with contextlib.suppress(KeyError, TypeError):
        if running_node.get()["configurable"]["__pregel_read"](["__root__"]).get("__root__") is input:
            return False
    return not node.explode_args


async def _run_node(bound: functools.partial[Any], node: RunnableCallable, /, *args: Any, **kwargs: Any) -> Any:
    step: Any = bound.func
    given = {str(place): each for place, each in enumerate(args, len(bound.args))}
    state = GivenState(given | {name: each for name, each in kwargs.items() if name not in node.func_accepts}).take()
    own = _for_graph(step, state, _is_disposable(node, args and args[0]))
    try:
        recorded = await own(*bound.args, *args, **bound.keywords | kwargs)
    except (StepFailed, CallFailed) as failure:
        if not isinstance(cause := failure.cause if isinstance(failure, StepFailed) else failure, CallFailed):
            raise
        # A step's `TypeError` is no bug of workflow code.
        _failures.mark_reported(problem := restore(cause.raised))
        raise problem from failure
    if isinstance(recorded, dict) and _KEY in recorded:
        return _restored(step.name, recorded[_KEY], state)
    return await required("a node").decode(step._result.decode, encode(recorded), f"the result of step '{step.name}'")


_invoke = RunnableCallable.ainvoke


@functools.wraps(_invoke)
async def _invoke_step(self: RunnableCallable, *args: Any, **kwargs: Any) -> Any:
    """Nodes, routers and the functions of `@task` pass here."""
    function: Any = self.func or self.afunc
    bound = function if isinstance(function, functools.partial) else functools.partial(function)
    if in_workflow() and isinstance(bound.func, Step) and not bound.func._is_transactional:
        self = copy.copy(self)
        self.afunc = functools.partial(_run_node, bound, self)
    return await _invoke(self, *args, **kwargs)


def install() -> None:
    """Sets the hooks."""
    RunnableCallable.ainvoke = _invoke_step  # type: ignore[method-assign]
