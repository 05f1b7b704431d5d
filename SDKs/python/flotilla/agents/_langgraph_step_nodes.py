"""Makes a step behave as the node of a graph as its function would. Its result is treated as a tool's `Command`."""

import contextlib
import copy
import functools
import inspect
import json
from collections.abc import Iterator
from typing import Any

from langgraph._internal._runnable import RunnableCallable
from langgraph.types import Command

from .. import _error_classes, _failures
from .._annotations import Annotation
from .._encoding import encode
from .._execution import Execution, in_workflow, required
from .._steps import Step
from ..errors import FlotillaError, StepFailed, Unencodable, WrongState
from ._aliases import lost_attribute, parts_of
from ._calls import seeing_originals
from ._decisions import decisions
from ._errors import CallFailed, restore, without_inputs
from ._events import has_large_number
from ._langgraph_configs import ConfigCopies, discard, is_for_graph
from ._langgraph_message_edits import check_edited_messages
from ._langgraph_messages import has_references, with_messages, with_named_ids
from ._langgraph_node_kinds import bound_function
from ._langgraph_nodes import refuse_idle_timeout
from ._langgraph_renames import channels, check_names, drop_added_fields, fields_in, names_in, names_of_route
from ._langgraph_repeats import RUNTIME, place_of_node, run_of, running_graphs, running_node
from ._langgraph_results import dump, load
from ._langgraph_sends import Branches
from ._langgraph_states import GivenState, SharingUpdate, StateCopies, commands_in, has_members
from ._langgraph_step_inputs import reachable_members, with_members
from ._langgraph_step_subjects import data_of
from ._langgraph_versions import check_step, routers_of
from ._links import links_in, with_links
from ._outlines import exact_data
from ._replay import digest, local

#: Has the node's name in a recorded result. One from before the import of the adapter lacks it.
_KEY = "flotilla.node"
_START = f'{{"{_KEY}":'.encode()
_PREVIEW_MAX = 500


class _Update(Command[Any]):
    """Stands for a result that is no `Command`."""


def is_node(step: Step[..., Any]) -> bool:
    """Whether a step records a call by a graph."""
    return hasattr(step.function, _KEY)


async def _was_node(name: str, place: object, is_one_now: bool) -> bool:
    """Whether a graph has called a step from that place. A plain step may return outside data with `_KEY`."""
    known, key = local("steps as nodes", dict[str, bool]), f"step as node:{digest([name, place])}"
    if key not in known:
        known[key] = await decisions().fixed(key, is_one_now, 0)
    return known[key]


async def as_plain_result(step: Step[..., Any], args: object, kwargs: object, payload: bytes) -> bytes:
    """Follows each step, which may have been a node before a deploy."""
    if not payload.startswith(_START) or is_node(step):
        return payload
    if not await _was_node(step.name, (recorded := json.loads(payload))[_KEY], is_one_now=False):
        return payload
    if recorded.keys() - {_KEY, "names", "branch", "ids"} != {"update"}:
        await required("a step").pause_and_wait(
            f"step '{step.name}' was recorded as a node or a task of a graph, and its result does not suit a plain "
            "call; roll back and resume the run, or guard the change with 'patched'"
        )
    return encode(recorded["update"])


def _dump(name: str, result: object) -> Any:
    """Plain JSON stays readable on the run's page, and other results get a preview."""
    with contextlib.suppress(TypeError, ValueError):
        plain = json.loads(json.dumps(result))
        if repr(plain) == repr(result) and exact_data(plain) == exact_data(result) and not has_large_number(plain):
            return {"update": plain}
    try:
        return {"preview": repr(result)[:_PREVIEW_MAX]} | dump(result)
    except Unencodable as problem:
        raise Unencodable(str(problem).replace("of a tool", f"of step '{name}'", 1)) from None


def _as_commands(result: object) -> Any:
    """Gives any update the form in which a tool returns one."""
    return result if commands_in(result) else _Update(update=result)


def _uniform(result: object) -> object:
    """A node may return commands in a tuple, and updates between them."""
    if isinstance(result, list | tuple) and any(isinstance(each, Command) for each in result):
        return [each if isinstance(each, Command) else Command(update=each) for each in result]
    return result


def _is_disposable(node: RunnableCallable, input: object) -> bool:
    """Whether LangGraph has built an input for this call alone, as it does from the members of a state."""
    with contextlib.suppress(KeyError, TypeError):
        if running_node.get()["configurable"]["__pregel_read"](["__root__"]).get("__root__") is input:
            return False
    return not node.explode_args


class _NodeCall:
    """One call of a step by its graph."""

    def __init__(self, step: Step[..., Any], node: RunnableCallable, given: dict[str, Any], injected: set[str]) -> None:
        self._step, self._injected = step, injected
        self._config: Any = None
        routers = (each for graph in running_graphs.get()[-1:] for each in routers_of(graph))
        self._router = next((each for each in routers if each.path is node), None)
        #: Several nodes may share a function, and differ in its object.
        self._place = place_of_node(
            config := running_node.get() or {"metadata": {}}, step.name if self._router else str(node.name)
        )
        #: The result of a `@task` goes to its caller, and not to the graph.
        self._channels, self._is_task = channels(), node.explode_args
        self._node_config, self._branches = config, Branches(config)
        #: Whether the input is an object of the state, such as a job, which the update cannot name.
        self._is_sent = not (self._is_task or self._router) and self._branches.has_object_of_state()
        self._is_disposable = not self._is_sent and _is_disposable(node, next(iter(given.values()), None))
        self._marks, self._surroundings = self._branches.marks(), self._branches.surroundings()
        self._given, self._key = given, next(iter(given), "")
        self._whole = given.get(self._key)
        is_divisible = self._is_disposable and self._key.isdigit() and has_members(self._whole)
        members = reachable_members(step.function, int(self._key), self._whole) if is_divisible else None
        self._take(None if members is None else sorted(members))

    def _take(self, names: list[str] | None) -> None:
        """Copies those members of the input, or all of it."""
        members = {name: item for name, item in (parts_of(self._whole) or {}).items() if name in (names or ())}
        self._names = names
        self._state = GivenState(self._given if names is None else self._given | {self._key: members}).take()

    async def run(self, /, *args: Any, **kwargs: Any) -> Any:
        refuse_idle_timeout()
        injected = {name: each for name, each in kwargs.items() if name in self._injected}
        # The fingerprint must not have the IDs of the task, which change with its position. An attempt gets copies.
        if "config" in self._injected and kwargs.get("config"):
            self._config, kwargs["config"] = kwargs["config"], data_of(kwargs["config"])
        if "runtime" in self._injected and "runtime" in kwargs:
            kwargs["runtime"] = getattr(kwargs["runtime"], "context", None)
        if not self._is_task:
            await check_step(self._step.name, is_in_branch=any(size > 1 for size, _ in self._marks))
        await _was_node(self._step.name, self._place, is_one_now=True)
        try:
            recorded = await self._recording_step(injected)(*args, **kwargs)
        except (StepFailed, CallFailed) as failure:
            if not isinstance(cause := failure.cause if isinstance(failure, StepFailed) else failure, CallFailed):
                raise
            self._check_place(cause.response)
            # A step's `TypeError` is no bug of workflow code.
            _failures.mark_reported(problem := restore(cause.raised))
            raise problem from failure
        if isinstance(recorded, dict) and _KEY in recorded:
            self._check_place(recorded[_KEY])
            self._check_branch(recorded)
            return self._restored(recorded)
        what = f"the result of step '{self._step.name}'"
        return await required("a node").decode(self._step._result.decode, encode(recorded), what)

    def _check_place(self, recorded: str) -> None:
        if recorded != self._place:
            required("a node").doubt(
                f"node '{self._place}' would get an outcome of step '{self._step.name}' that was recorded for node "
                f"'{recorded}', which is right only if that node was renamed"
            )

    @functools.cached_property
    def _input(self) -> str:
        return digest(self._step._describer.describe((*self._state.bases.values(),), {}))

    def _check_branch(self, recorded: dict[str, Any]) -> None:
        """The engine matches calls by their order if a deploy has changed their arguments."""
        marks, input, *surroundings = recorded.get("branch", ([], None))
        if self._branches.replace_others(marks) and input != self._input:
            required("a node").doubt(
                f"step '{self._step.name}' would get an outcome that was recorded for another parallel branch, because "
                "a deploy has changed both the input and the order of their calls"
            )
        if self._branches.have_replaced_item(marks, surroundings):
            required("a node").doubt(
                f"a deploy has changed some items in the fan-out of step '{self._step.name}', so one may get the "
                "outcome of another item; that is right only if they are the same items in another form"
            )

    def _recording_step(self, injected: dict[str, Any]) -> Step[..., Any]:
        """Returns a copy that ignores the return annotation, which usually names the whole state."""

        def on_thread(*args: Any, **kwargs: Any) -> Any:
            return self._attempt(args, kwargs)

        async def on_loop(*args: Any, **kwargs: Any) -> Any:
            return await self._attempt(args, kwargs)

        step = self._step
        own = step.options(retry=step._retry and seeing_originals(step._retry))
        own.function = functools.wraps(step.function)(on_loop if step._is_async else on_thread)
        setattr(own.function, _KEY, True)
        if (summary := step._summary) is not None:
            own._summary = lambda *args, **kwargs: summary(*args, **kwargs | injected)
        own._result, own._describer = Annotation(on_thread, None), step._describer.at(self._place)
        return own

    def _attempt(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        """Calls the function with copies of the state."""

        async def finish() -> Any:
            with self._carrying_errors():
                value = await result
            return checked(value)

        def checked(value: object) -> Any:
            configs.check()
            return self._recorded(value if self._is_task or "__root__" in self._channels else _uniform(value), copies)

        copies = StateCopies(self._state, is_alone=True)
        configs = ConfigCopies("return that in the state, or change it in a tool")
        config = configs.copy(self._config)
        injected = {"config": config, "runtime": config["configurable"].get(RUNTIME), "writer": discard}
        own = {
            name: copy.copy(each) if self._is_disposable and has_members(each) else each
            for name, each in copies.copies.items()
        } | {name: each for name, each in injected.items() if name in self._injected}
        if self._names is not None:
            own[self._key] = with_members(self._whole, own[self._key])
        with self._carrying_errors():
            result = self._step.function(
                *(own.get(str(place), each) for place, each in enumerate(args)),
                **{name: own.get(name, each) for name, each in kwargs.items()},
            )
        return finish() if inspect.isawaitable(result) else checked(result)

    @contextlib.contextmanager
    def _carrying_errors(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            if is_for_graph(error):
                problem = (
                    f"step '{self._step.name}' interrupts its graph or calls into it; do that in a node that is no step"
                )
                raise WrongState(problem) from None
            if isinstance(error, FlotillaError) or _error_classes.is_registered(error):
                raise
            raise CallFailed(error, {}, self._place) from without_inputs(error)

    def _recorded(self, result: object, copies: StateCopies) -> Any:
        name, commands = self._step.name, _as_commands(result)
        if copies.conversations.are_moved():
            raise WrongState(
                f"step '{name}' has inserted, moved or removed messages in place, which a reducer would ignore; "
                "build a new list, or return a RemoveMessage"
            )
        sent = next(iter(copies.copies)) if self._is_sent else None
        if sent and (path := lost_attribute(copies.copies[sent], self._state.bases[sent], "input")):
            raise WrongState(f"step '{name}' has assigned {path}, which is no field, and so is not recorded")
        edits = copies.check(f"step '{name}'", commands, sent)
        if not (self._is_task or self._router):
            check_edited_messages(name, self._whole, copies.conversations, commands_in(commands), self._node_config)
        known = () if self._is_task else self._channels
        names = names_of_route(result, self._router, known) if self._router else names_in(commands, known)
        ids = copies.conversations.named_ids(result)
        fields = {} if self._is_task else fields_in(commands, known)
        commands, places = copies.with_references(commands)
        recorded = {_KEY: self._place} | _dump(name, commands.update if isinstance(commands, _Update) else commands)
        links = links_in(result, copies.copies, has_references)
        branch = [self._marks, self._input, *self._surroundings] if self._marks else None
        details = {"edits": edits, "places": places, "ids": ids, "links": links, "names": names, "branch": branch}
        details["fields"] = fields
        recorded |= {"members": self._names} if edits or links else {}
        return recorded | {key: item for key, item in details.items() if item}

    def _restored(self, recorded: dict[str, Any]) -> Any:
        name = f"step '{self._step.name}'"
        if recorded.get("members", self._names) != self._names:
            # The paths in the record are those of the members that the former source has named.
            self._take(recorded["members"])
        recorded = with_named_ids(name, recorded, self._state.bases)
        check_names(f"the recorded result of {name}", recorded.get("names", ()), self._channels)
        commands = _as_commands(recorded["update"] if "update" in recorded else load(recorded, self._step.name))
        if places := recorded.get("places"):
            commands = with_messages(name, commands, places, self._state.bases)
        if edits := recorded.get("edits"):
            self._state.merge(name, commands, edits, object(), (config := running_node.get()) and run_of(config))
        result = commands.update if isinstance(commands, _Update) else commands
        result = dict(result) if isinstance(result, SharingUpdate) else result
        result = with_links(result, recorded.get("links", {}), self._state.given, has_references)
        if "fields" not in recorded or self._is_task:
            return result
        is_bare = isinstance(commands := _as_commands(result), _Update)
        drop_added_fields(commands, recorded["fields"], self._channels if is_bare else None)
        return commands.update if is_bare else commands


async def _run_node(bound: Any, node: RunnableCallable, injected: set[str], /, *args: Any, **kwargs: Any) -> Any:
    given = {str(place): each for place, each in enumerate(args, len(bound.args))}
    given |= {name: each for name, each in kwargs.items() if name not in injected}
    return await _NodeCall(bound.func, node, given, injected).run(*bound.args, *args, **bound.keywords | kwargs)


_invoke = RunnableCallable.ainvoke


@functools.wraps(_invoke)
async def _invoke_step(self: RunnableCallable, input: Any, *args: Any, **kwargs: Any) -> Any:
    """Nodes, routers and the functions of `@task` pass here."""
    if in_workflow() and isinstance((bound := bound_function(self)).func, Step) and not bound.func._is_transactional:
        original, self = self, copy.copy(self)
        # LangGraph injects no argument that the caller passes.
        injected = set(self.func_accepts).difference(self.kwargs, input[1] if self.explode_args else ())
        self.afunc = functools.partial(_run_node, bound, original, injected)
    return await _invoke(self, input, *args, **kwargs)


def install() -> None:
    """Sets the hooks."""
    RunnableCallable.ainvoke = _invoke_step  # type: ignore[method-assign]
    # A deploy may have moved a step out of the run's only graph.
    Execution.revise_result = staticmethod(as_plain_result)
