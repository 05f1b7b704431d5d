"""Merges the recorded changes of a tool into the application's context object, because a replay does not run the tool.

Each attempt gets a copy. Only recorded changes reach the workflow's object, so all executions see the same.
"""

import collections
import contextlib
import functools
import typing
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from pydantic import BaseModel

from .._decoding import convert, decoder
from .._encoding import warn
from .._execution import required
from ..errors import FlotillaError, Unencodable, WrongState
from ._aliases import Aliases, is_foreign
from ._bases import lost_path, note_change, on_current_base, undone
from ._context_locks import access
from ._globals import constants, global_members, global_objects
from ._members import assign, copy_of, encoded_members, public_members
from ._merges import MISSING, Merge, Plan, conflict
from ._replay import local, retried_failures
from ._set_fields import with_set_fields
from ._untyped import from_classes

#: In a tool's step: the context to give to the tool.
own_context: ContextVar[Any] = ContextVar("flotilla.context")
#: Gets the members that the steps of the running call change, with their former JSON.
changed_members: ContextVar[dict[str, bytes | None] | None] = ContextVar("flotilla.changed_members", default=None)


def own_set_fields(context: object) -> set[str]:
    """Returns those that a model's `exclude_unset` keeps."""
    return context.model_fields_set if isinstance(context, BaseModel) else set()


def decoded(context: object, name: str, plain: Any) -> Any:
    """Restores a member from JSON by its annotation."""
    try:
        decode = decoder(typing.get_type_hints(type(context))[name])
    except (KeyError, NameError, TypeError):
        return set(plain) if isinstance(context, set) else plain
    return convert(decode, plain)


@contextlib.contextmanager
def reading_context() -> Iterator[None]:
    """Ends the agent if a context cannot be read. A framework would give another error to the model as the tool's."""
    try:
        yield
    except FlotillaError:
        raise
    except Exception as problem:
        cause = f"{type(problem).__name__}: {problem}"
        raise Unencodable(f"the context of a tool cannot be copied or compared ({cause})") from problem


class Changes:
    """One call's view of the public members of a context that have JSON. Others, such as clients, are shared."""

    @reading_context()
    def __init__(self, context: Any) -> None:
        members = public_members(context)
        #: Those that may outlive the run.
        self.globals = global_members(context, members) | {k: v for k, v in members.items() if is_foreign(v)}
        self._shared = global_objects(context)
        self.context, self.names = context, list(self.encoded(members))
        self.base, self.aliases = self.copy(context), self.aliases_of(context)
        # The entry keeps the context alive, so that its ID stays unique.
        self._versions = local(("context", id(context)), lambda: (context, collections.Counter[str]()))[1]
        self.base_versions = self._versions.copy()
        self.retries = len(retried_failures())
        self.applied: dict[str, Any] = {}

    def encoded(self, members: dict[Any, Any]) -> dict[str, bytes]:
        """Returns the JSON of those members that can be recorded."""
        return encoded_members({k: v for k, v in members.items() if self.globals.get(k, MISSING) is not v})

    def copy(self, context: Any) -> Any:
        """Copies the recorded members of the context or of its base."""
        return copy_of(context, self.names, bool(self.globals), self._shared)

    def aliases_of(self, context: object) -> Aliases:
        """Returns the containers in the recorded members of the context or of a copy."""
        members = public_members(context)
        return Aliases({name: members.get(name) for name in self.names}, self._shared, lambda: constants(context))

    def _has_lost(self, name: str, base: dict[Any, Any], change: dict[str, Any]) -> bool:
        """Whether this code lacks a changed member. That pauses the run, as does a lost part of one."""
        path = lost_path(name, base.get(name, MISSING), change["touched"]) if "touched" in change else None
        path = name if "isDeclared" in change and name not in base and not hasattr(type(self.base), name) else path
        if path is not None:
            required("a tool").doubt(
                f"a recorded tool call has changed {path} of its context, which this code lacks; that is right if a "
                "deploy has removed it, but one that is renamed or has a random key would lose the change"
            )
        return path == name

    def apply(self, changes: dict[str, Any]) -> None:
        """Merges recorded changes into the workflow's object."""
        if not changes:
            return
        base, current, plans = public_members(self.base), public_members(self.context), dict[str, Plan]()
        originals, removals = self.aliases_of(self.base), list[Plan]()
        for name, change in changes.items():
            if change["version"] != self.base_versions[name]:
                # A record holds the whole value, so a merge with another base would repeat or drop changes.
                problem = f"the tools that change {name!r} of their context were recorded in another order"
                required("a tool").doubt(problem)
                raise WrongState(f"{problem}; fork the run from the first of them")
            if self._has_lost(name, base, change):
                self._versions[name] += 1
                continue
            if "isSame" in change:
                plans[name] = functools.partial(current.get, name, MISSING)
                continue
            for path, (plain, moves) in change.get("removed", {}).items():
                if (held := self.aliases.at(path)) is not None:
                    removals += [Merge(self.aliases, moves).plan(path, originals.at(path), held, from_classes(plain))]
            moves = change.get("moves", {})
            for source in filter(None, moves.values()):
                if self.aliases.at(source) != originals.at(source):
                    conflict(source)
            new = decoded(self.context, name, change["value"]) if "value" in change else MISSING
            new = from_classes(change["withClasses"]) if "withClasses" in change else new
            with_set_fields(new, change)
            if "base" in change:
                new = on_current_base(name, current.get(name), base.get(name, MISSING), new, change)
            merge = Merge(self.aliases, moves, may_check=access.get() not in (None, "reads", "appends"))
            plans[name] = merge.plan(name, base.get(name, MISSING), current.get(name, MISSING), new)
        if (former := changed_members.get()) is not None:
            former |= dict.fromkeys(plans) | encoded_members({name: current[name] for name in plans if name in current})
        self.applied = changes
        for plan in removals:
            plan()
        for name, plan in plans.items():
            if "isLast" in changes[name]:
                assign(self.context, name, MISSING)
            assign(self.context, name, merged := plan())
            if isinstance(self.context, tuple) and merged is not current.get(name):
                warn(f"an agent's context is a tuple, so it lacks a tool's change of {name!r}; use a dataclass")
            note_change(merged, changes[name])
            self._versions[name] += 1
            if "isSet" in changes[name]:
                own_set_fields(self.context).add(name)

    def undo(self, applied: "Changes") -> list[str]:
        """Takes back what `apply` has changed. `applied` was created right after that.

        Returns the paths of the values that other code has changed again.
        """
        sides, doubts = [*map(public_members, (self.base, applied.base, self.context))], list[str]()
        for name in self.applied:
            before, after, current = (each.get(name, MISSING) for each in sides)
            assign(self.context, name, undone(name, before, after, current, doubts))
        return doubts
