"""Refuses a node that runs again with new objects, if those lack the changes of a call that it remembers."""

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

from ..errors import WrongState
from ._agent_runs import noting
from ._captures import captured
from ._context import changed_members
from ._langgraph_repeats import run_of
from ._members import encoded_members, public_members
from ._replay import local


def _content(context: object) -> dict[str, bytes]:
    return encoded_members(public_members(context))


def _refuse_loss(name: str, problem: str) -> None:
    with noting():
        raise WrongState(f"a node runs again, and '{name}' lacks a change from {problem}")


@contextlib.contextmanager
def _keeping(key: object, holder: object, read: Callable[[], dict[str, bytes]], problem: str) -> Iterator[None]:
    """Refuses another holder that lacks a change which the first has got during the block."""
    before = read()
    yield
    after = read()
    changes = {name: before.get(name) for name in before | after if after.get(name) != before.get(name)}
    first, changes = local(key, lambda: (holder, changes))
    for name, data in changes.items() if first is not holder else ():
        if after.get(name) == data:
            _refuse_loss(name, problem)


@contextlib.contextmanager
def _keeping_recorded(key: object, context: object, problem: str) -> Iterator[None]:
    """Like `_keeping`, but only for the changes of the block's steps. Parallel calls may change other members."""
    own, outer = dict[str, bytes | None](), changed_members.get()
    first, changes = local(key, lambda: (context, own))
    changed_members.set(own)
    try:
        yield
    finally:
        changed_members.set(outer)
    if changes and not own and first is not context:
        content = _content(context)
        for name, data in changes.items():
            if content.get(name) == data:
                _refuse_loss(name, problem)


@contextlib.contextmanager
def keeping_changes(config: Any, name: str, identity: str, inline: object, context: object) -> Iterator[None]:
    """Encloses a tool's call. `inline` is the function of an inline tool."""
    with contextlib.ExitStack() as checks:
        if (run := run_of(config)) is not None:
            key = run.task_id, identity
            problem = f"tool '{name}'; resume with the same context object, which must be an instance of its schema"
            if inline is None:
                checks.enter_context(_keeping_recorded(("context", key), context, problem))
            else:
                checks.enter_context(_keeping(("context", key), context, lambda: _content(context), problem))
                problem = f"the call of inline tool '{name}'; return that from the tool, or interrupt in a later node"
                holder = getattr(inline, "__self__", inline)
                checks.enter_context(_keeping(("captures", key), holder, lambda: captured(inline), problem))
        yield
