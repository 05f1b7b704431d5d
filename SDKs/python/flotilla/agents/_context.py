"""Records what a tool changes in the application's context object, because a replay does not run the tool.

Each attempt gets a copy. Only recorded changes reach the workflow's object, so all executions see the same.
"""

import collections
import contextlib
import functools
import itertools
import re
import typing
from collections.abc import Callable, Mapping
from contextvars import ContextVar, copy_context
from enum import Enum
from typing import Any

from pydantic import BaseModel

from .._attempts import current_step
from .._decoding import convert, decoder, parse
from .._differences import walk
from .._encoding import encode, warn
from .._equal_values import SCALARS, lost_behaviour
from .._execution import required
from ..errors import Unencodable, WrongState
from ._aliases import Aliases, attributes_of, containers_of, is_foreign
from ._bases import lost_path, note_change, on_current_base, relative_to, undone
from ._globals import constants, global_members, global_objects
from ._held_objects import check_rows, warn_of_holders
from ._helpers import rebound, refers_to, release_copies
from ._members import all_members, assign, copy_of, encoded_members, is_client, public_members
from ._merges import MISSING, Merge, Plan, conflict, is_equal
from ._outlines import exact_data, is_of_application, is_opaque, outline, plain_objects
from ._replay import local, retried_failures
from ._set_fields import lost_set_fields, with_set_fields
from ._untyped import behaves_alike, from_classes, with_classes

_CONTAINERS = (list, dict, set)
#: Matches the private attributes that a service needs only in its own process.
_TRANSIENT = re.compile("_(cached?|memo|pool|conn|connection|client|session|token|lock)s?(_|$)")

#: In a tool's step: the context to give to the tool.
own_context: ContextVar[Any] = ContextVar("flotilla.context")
#: Gets the members that the steps of the running call change, with their former JSON.
changed_members: ContextVar[dict[str, bytes | None] | None] = ContextVar("flotilla.changed_members", default=None)


def _private_containers(value: object) -> dict[str, object]:
    """Returns those of an object of one of the application's plain classes."""
    attributes = attributes_of(value) if is_opaque(value) and is_of_application(type(value)) else {}
    return {key: item for key, item in attributes.items() if type(item) in _CONTAINERS and not _TRANSIENT.search(key)}


def _moved_keys(before: dict[Any, Any], after: dict[Any, Any]) -> list[Any]:
    """Returns the keys to insert again at the end of a dict, if those of `before` have lost their places."""
    former = iter(before)
    last = [*itertools.dropwhile(lambda key: key in former, after)]
    return last if any(key in before for key in last) else []


def _set_fields(context: object) -> set[str]:
    """Returns those that a model's `exclude_unset` keeps."""
    return context.model_fields_set if isinstance(context, BaseModel) else set()


def _decoded(context: object, name: str, plain: Any) -> Any:
    try:
        decode = decoder(typing.get_type_hints(type(context))[name])
    except (KeyError, NameError, TypeError):
        return set(plain) if isinstance(context, set) else plain
    return convert(decode, plain)


def _is_same(back: object, value: object, kept: set[int]) -> bool:
    """An enum may equal its plain value."""
    enums = [sum(isinstance(part, Enum) for _, part in walk(each)) for each in (back, value)]
    return behaves_alike(value, back, kept) and enums[0] >= enums[1]


class _LostAttributeError(Unencodable):
    """A tool has set an attribute that the JSON of its object lacks."""


def _unrestorable(path: str) -> Unencodable:
    return _LostAttributeError(
        f"a tool has set {path!r} of its context, which a replay cannot restore; "
        "make it a public field that is not excluded"
    )


def _warn_of_cache(path: str) -> None:
    warn(f"a tool has set {path} of its context, and only that call sees it; that suits a cache")


def _check_losses(name: str, value: object, back: object, aliases: Aliases) -> None:
    if attributes := encoded_members(aliases.new_attributes(name, value)):
        restored = encoded_members(aliases.new_attributes(name, back))
        for lost in (each for each, data in attributes.items() if restored.get(each) != data):
            if not lost.rpartition("/")[2].startswith("_"):
                raise _unrestorable(lost)
            _warn_of_cache(lost)
    returned, kept = dict(walk(back)), aliases.identities(with_leaves=True)
    for path, part in walk(value):
        # `behaves_alike` has checked the dicts, and a merge fills the workflow's own containers.
        if type(part) in SCALARS or id(part) in kept:
            continue
        loss = None if isinstance(part, dict) else lost_behaviour(part, returned.get(path, part))
        if isinstance(part, (*_CONTAINERS, Mapping)) and type(part) is not (kind := type(returned.get(path, part))):
            loss = f"a {type(part).__name__} becomes a {kind.__name__}; use a plain container or a dataclass"
        if loss:
            warn(f"{name} of an agent's context comes back changed: {loss}")


def _changes_of_removed(name: str, base: object, aliases: Aliases, reachable: set[int]) -> dict[str, Any]:
    """A tool may take a job from a queue and mark it as done, while the workflow holds that job."""
    found, kept = {}, aliases.identities(with_leaves=True)
    for path, before, value in aliases.removed(name, base, reachable):
        if not is_equal(before, value):
            try:
                from_classes(plain := with_classes(value, kept))
                found[path] = [plain, aliases.moves({path: value})[path]]
            except (ValueError, TypeError, Unencodable):
                warn(f"a tool has changed and removed {path} of its context, and the workflow's object lacks that")
    return {"removed": found} if found else {}


class Changes:
    """One call's view of the public members of a context that have JSON. Others, such as clients, are shared."""

    def __init__(self, context: Any) -> None:
        members = public_members(context)
        #: Those that may outlive the run.
        self._globals = global_members(context, members) | {k: v for k, v in members.items() if is_foreign(v)}
        self._shared = global_objects(context)
        self._context, self._names = context, list(self._encoded(members))
        self._base, self._aliases = self._copy(context), self._aliases_of(context)
        # The entry keeps the context alive, so that its ID stays unique.
        self._versions = local(("context", id(context)), lambda: (context, collections.Counter[str]()))[1]
        self._base_versions = self._versions.copy()
        self._retries = len(retried_failures())
        self.applied: dict[str, Any] = {}

    def _encoded(self, members: dict[Any, Any]) -> dict[str, bytes]:
        return encoded_members({k: v for k, v in members.items() if self._globals.get(k, MISSING) is not v})

    def _copy(self, context: Any) -> Any:
        return copy_of(context, self._names, bool(self._globals), self._shared)

    def _aliases_of(self, context: object) -> Aliases:
        members = public_members(context)
        return Aliases({name: members.get(name) for name in self._names}, self._shared, lambda: constants(context))

    def _rebind(self, own: Any, aliases: Aliases) -> tuple[Any, list[object]]:
        """Returns a copy with the helpers that refer to it, and their originals."""
        copies, helpers, members = self._aliases.counterparts(aliases) | {id(self._context): own}, [], all_members(own)
        for name, item in members.items() if own is not self._context else ():
            if name not in self._names and refers_to(item, copies) and not is_client(item):
                with contextlib.suppress(TypeError, AttributeError):
                    members[name] = rebound(item, copies)
                    assign(own, name, members[name])
                    helpers.append(item)
        return tuple.__new__(type(own), members.values()) if helpers and isinstance(own, tuple) else own, helpers

    def _redirect_variables(self, own: object, aliases: Aliases) -> None:
        """A step inherits the workflow's context variables, through which it would change the original."""
        copies = self._aliases.counterparts(aliases) | ({} if own is self._context else {id(self._context): own})
        for variable, value in copy_context().items():
            if id(value) in copies:
                variable.set(copies[id(value)])

    def _shared_data(self, own: Any, nested: dict[str, object]) -> dict[str, str]:
        """Returns the outlines of the unrecorded members, and of the data in objects that are shared."""

        def data_in(value: object, outlives_run: bool, skipped: set[int]) -> dict[Any, Any]:
            # A helper that has kept a member of the copy gets the original after the call.
            private = {} if outlives_run else _private_containers(value)
            members = public_members(value) | {key: item for key, item in private.items() if id(item) not in originals}
            return {name: item for name, item in members.items() if id(item) not in skipped}

        copies, originals = (
            {id(each), *(id(item) for name, item in public_members(each).items() if name in self._names)}
            for each in (own, self._context)
        )
        covered, data = copies | {*map(id, all_members(self._context).values())}, dict[str, str]()
        for name, item in () if is_client(own) else (all_members(own) | nested).items():
            # Another thread may change a shared object meanwhile.
            with contextlib.suppress(RuntimeError):
                if id(item) not in copies:
                    is_global = name in self._globals
                    inner = {
                        f"{name}.{key}": each for key, each in data_in(item, is_global, copies | originals).items()
                    }
                    parts = inner if is_opaque(item) else {name: item}
                    data |= {path: outline(each) for path, each in parts.items() if not is_opaque(each)}
                    objects = [each for each in plain_objects(item) if id(each) not in covered | {id(item)}]
                    data[name] = data.get(name, "") + outline([data_in(each, is_global, copies) for each in objects])
        return data

    def _warn_if_outdated(self, given: dict[str, bytes]) -> None:
        """Each attempt starts from the call's base, because a replay merges its changes with that one."""
        if current_step().attempt == 1:
            return
        # The workflow's thread may change the context meanwhile.
        with contextlib.suppress(RuntimeError):
            current = self._encoded(public_members(self._context))
            if changed := [name for name, data in given.items() if current.get(name) != data]:
                warn(
                    f"{changed} of an agent's context has changed since a call began, and its retry gets the earlier "
                    "value; to see the new one, make the tool inline, and retry a step in a loop"
                )

    def begin(self) -> Callable[[], dict[str, Any]]:
        """Starts an attempt. Returns a function that describes each changed member, without a value if removed."""
        aliases = self._aliases_of(own := self._copy(self._base))
        own, helpers = self._rebind(own, aliases)
        own_context.set(own)
        self._redirect_variables(own, aliases)
        given = public_members(own)
        before, nested_before = self._encoded(given), aliases.unrecorded_members()
        self._warn_if_outdated(before)
        attributes, exact = all_members(own) | nested_before, {name: exact_data(given[name]) for name in before}
        shared, were_set = self._shared_data(own, nested_before | aliases.foreign()), set(_set_fields(own))

        def describe(name: str, value: object, encoded: bytes | None, moves: object) -> dict[str, Any]:
            if own is not self._context and isinstance(name, str):
                change: dict[str, Any] = {"version": self._base_versions[name]}
                if value is MISSING:
                    return change
                check_rows(name, value)
                if name in before:
                    change |= relative_to(public_members(self._base).get(name), value, self._retries)
                elif not isinstance(own, dict) and hasattr(type(own), name):
                    change["isDeclared"] = True
                # A merge fills the workflow's own containers, so their classes need no record.
                kept = aliases.identities(with_leaves=True)
                with contextlib.suppress(ValueError, TypeError):
                    if encoded is not None and _is_same(
                        back := _decoded(own, name, plain := parse(encoded)), value, kept
                    ):
                        _check_losses(name, value, back, aliases)
                        return change | {"value": plain, "moves": moves} | lost_set_fields(value, back)
                with contextlib.suppress(ValueError, TypeError):
                    if encoded is not None and behaves_alike(
                        value, back := from_classes(plain := with_classes(value, kept)), kept
                    ):
                        _check_losses(name, value, back, aliases)
                        return change | {"withClasses": plain, "moves": moves} | lost_set_fields(value, back)
            remedy = "use values that come back equal from JSON, with classes of a module"
            try:
                encode(value)
            except Unencodable as cause:
                remedy += f" ({cause})"
            remedy = "that context had no members of its own, so use a dataclass" if own is self._context else remedy
            raise Unencodable(
                f"a tool has changed {name!r} of its context to a value that a replay cannot restore; "
                + ("that context counts as a client, so use a dataclass" if is_client(own) else remedy)
            )

        def recorded() -> dict[str, Any]:
            for helper in helpers:
                release_copies(helper, aliases.counterparts(self._aliases) | {id(own): self._context})
            after, nested = self._encoded(members := public_members(own)), aliases.unrecorded_members()
            private = (all_members(own) | nested).items() if own is not self._context else ()
            # A client that is created on first use has no JSON, and may be dropped.
            for name in encoded_members({k: v for k, v in private if k not in members and v is not attributes.get(k)}):
                is_new, default = (
                    name not in all_members(own) and attributes.get(name) is None,
                    aliases.default_of(name),
                )
                if is_new and default is None:
                    _warn_of_cache(name)
                elif not (is_new and default == nested[name]):
                    raise _unrestorable(name)
            # This is no error, because the object may be a service that outlives the run.
            for name, data in self._shared_data(own, nested | aliases.foreign()).items():
                if shared.get(name, data) != data:
                    warn(
                        f"{name} of an agent's context has changed during a tool call, and a replay will lack that; "
                        "keep the run's data in public members that encode as JSON, "
                        "without clients, secrets, NaN or infinity"
                    )
            moves = aliases.moves({name: members[name] for name in after})
            changes, last = {}, _moved_keys(given, members) if isinstance(own, dict) else []
            for name in {name: None for name in given | members if name not in last} | dict.fromkeys(last):
                value = members.get(name, MISSING)
                is_shared = name not in after and own is not self._context
                if is_shared and isinstance(getattr(type(own), str(name), None), functools.cached_property):
                    continue
                is_changed = before.get(name) != after.get(name) or (name in after and exact[name] != exact_data(value))
                if is_changed and name in before and name in after and aliases.foreign():
                    # The base has the same shared parts, whose changes are not recorded.
                    base = public_members(self._base)[name]
                    is_changed = encode(base) != after[name] or exact_data(base) != exact_data(value)
                if is_changed or (is_shared and given.get(name) is not members.get(name)):
                    changes[name] = describe(name, value, after.get(name), moves.get(name))
                elif moves.get(name) or (name in after and name in _set_fields(own) - were_set):
                    # The workflow's equal value stays if this one cannot be restored.
                    try:
                        changes[name] = describe(name, value, after[name], moves[name])
                    except Unencodable as problem:
                        if isinstance(problem, _LostAttributeError):
                            raise
                if name in changes and name in _set_fields(own) - were_set:
                    changes[name]["isSet"] = True
                if name in last:
                    unchanged = describe(name, MISSING, None, None) | {"isSame": True}
                    changes[name] = changes.get(name, unchanged) | {"isLast": True}
            reachable = set(map(id, containers_of(members))) if changes else set()
            for name, change in changes.items():
                change |= _changes_of_removed(name, public_members(self._base).get(name), aliases, reachable)
            others = {name: item for name, item in all_members(own).items() if name not in after}
            known = aliases.identities() | set(map(id, containers_of(aliases.foreign())))
            warn_of_holders(own, {name: members[name] for name in changes if name in after}, others, known)
            return changes

        return recorded

    def outline_of(self, own: object) -> str:
        """Stands for the recorded members of an attempt's copy."""
        members = public_members(own) if own is not self._context else {}
        return outline([members.get(name) for name in self._names])

    def _has_lost(self, name: str, base: dict[Any, Any], change: dict[str, Any]) -> bool:
        """Whether this code lacks a changed member. That pauses the run, as does a lost part of one."""
        path = lost_path(name, base.get(name, MISSING), change["touched"]) if "touched" in change else None
        path = name if "isDeclared" in change and name not in base and not hasattr(type(self._base), name) else path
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
        base, current, plans = public_members(self._base), public_members(self._context), dict[str, Plan]()
        originals, removals = self._aliases_of(self._base), list[Plan]()
        for name, change in changes.items():
            if change["version"] != self._base_versions[name]:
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
                if (held := self._aliases.at(path)) is not None:
                    removals += [Merge(self._aliases, moves).plan(path, originals.at(path), held, from_classes(plain))]
            moves = change.get("moves", {})
            for source in filter(None, moves.values()):
                if self._aliases.at(source) != originals.at(source):
                    conflict(source)
            new = _decoded(self._context, name, change["value"]) if "value" in change else MISSING
            new = from_classes(change["withClasses"]) if "withClasses" in change else new
            with_set_fields(new, change)
            if "base" in change:
                new = on_current_base(name, current.get(name), base.get(name, MISSING), new, change)
            merge = Merge(self._aliases, moves)
            plans[name] = merge.plan(name, base.get(name, MISSING), current.get(name, MISSING), new)
        if (former := changed_members.get()) is not None:
            former |= dict.fromkeys(plans) | encoded_members({name: current[name] for name in plans if name in current})
        self.applied = changes
        for plan in removals:
            plan()
        for name, plan in plans.items():
            if "isLast" in changes[name]:
                assign(self._context, name, MISSING)
            assign(self._context, name, merged := plan())
            if isinstance(self._context, tuple) and merged is not current.get(name):
                warn(f"an agent's context is a tuple, so it lacks a tool's change of {name!r}; use a dataclass")
            note_change(merged, changes[name])
            self._versions[name] += 1
            if "isSet" in changes[name]:
                _set_fields(self._context).add(name)

    def undo(self, applied: "Changes") -> list[str]:
        """Takes back what `apply` has changed. `applied` was created right after that.

        Returns the paths of the values that other code has changed again.
        """
        sides, doubts = [*map(public_members, (self._base, applied._base, self._context))], list[str]()
        for name in self.applied:
            before, after, current = (each.get(name, MISSING) for each in sides)
            assign(self._context, name, undone(name, before, after, current, doubts))
        return doubts


def lost() -> dict[str, Any]:
    """Stands for the changes of an attempt in an earlier execution."""
    raise WrongState("a tool has failed, and a restart has lost its large change to its context")
