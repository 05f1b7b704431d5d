"""Gives an attempt of a tool a copy of the context, and describes what the attempt has changed in it."""

import contextlib
import functools
import itertools
import re
from collections.abc import Mapping
from contextvars import copy_context
from enum import Enum
from typing import Any

from .._attempts import current_step
from .._decoding import parse
from .._differences import walk
from .._encoding import encode, warn
from .._equal_values import SCALARS, lost_behaviour
from ..errors import Unencodable, WrongState
from ._aliases import Aliases, attributes_of, containers_by_id, containers_of, is_mutable
from ._bases import relative_to
from ._context import Changes, decoded, own_context, own_set_fields, reading_context
from ._context_locks import access
from ._held_objects import check_rows, warn_of_holders
from ._helpers import rebound, refers_to, release_copies
from ._members import all_members, assign, encoded_members, is_client, public_members
from ._merges import MISSING, is_equal
from ._outlines import exact_data, is_of_application, is_opaque, is_plain_data, outline, plain_objects
from ._set_fields import lost_set_fields
from ._untyped import behaves_alike, from_classes, with_classes

_CONTAINERS = (list, dict, set)
#: Matches the private attributes that a service needs only in its own process.
_TRANSIENT = re.compile("_(cached?|memo|pool|conn|connection|client|session|token|lock)s?(_|$)")


def _private_containers(value: object) -> dict[str, object]:
    """Returns those of an object of one of the application's plain classes."""
    attributes = attributes_of(value) if is_opaque(value) and is_of_application(type(value)) else {}
    return {key: item for key, item in attributes.items() if type(item) in _CONTAINERS and not _TRANSIENT.search(key)}


def _moved_keys(before: dict[Any, Any], after: dict[Any, Any]) -> list[Any]:
    """Returns the keys to insert again at the end of a dict, if those of `before` have lost their places."""
    former = iter(before)
    last = [*itertools.dropwhile(lambda key: key in former, after)]
    return last if any(key in before for key in last) else []


def _is_same(back: object, value: object, kept: set[int]) -> bool:
    """An enum may equal its plain value, and an integer a float."""
    parts = [[part for _, part in walk(each)] for each in (back, value)]
    enums = [sum(isinstance(part, Enum) for part in each) for each in parts]
    floats = [sum(type(part) is float for part in each) for each in parts]
    return behaves_alike(value, back, kept) and enums[0] >= enums[1] and floats[0] == floats[1]


class _LostAttributeError(Unencodable):
    """A tool has set an attribute that the JSON of its object lacks."""


def _unrestorable(path: str) -> Unencodable:
    return _LostAttributeError(
        f"a tool has set {path!r} of its context, which a replay cannot restore; "
        "make it a public field that is not excluded"
    )


def _cause_in(value: object) -> str:
    """Returns the end of a message, which says why a value has no JSON."""
    try:
        encode(value)
    except Unencodable as cause:
        return f" ({cause})"
    return ""


def _unrecorded_data(name: str, value: object) -> Unencodable:
    return Unencodable(
        f"{name!r} of an agent's context has changed during a tool call, which a replay cannot restore; use values "
        f"that have JSON, or wrap data that outlive the run in a plain class{_cause_in(value)}"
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


class ContextCopy:
    """The context of one attempt. Creating it makes it the step's `own_context`."""

    @reading_context()
    def __init__(self, call: Changes) -> None:
        self._call, self._own = call, call.copy(call.base)
        self._aliases = call.aliases_of(self._own)
        #: The originals of the members that now refer to the copy.
        self._helpers: list[object] = []
        self._rebind()
        own_context.set(own := self._own)
        self._redirect_variables()
        self._given = public_members(own)
        self._before, nested = call.encoded(self._given), self._aliases.unrecorded_members()
        self._warn_if_outdated()
        self._attributes = all_members(own) | nested
        self._exact = {name: exact_data(self._given[name]) for name in self._before}
        self._shared, self._were_set = self._shared_data(nested), set(own_set_fields(own))

    @property
    def _is_copy(self) -> bool:
        return self._own is not self._call.context

    def _copies(self) -> dict[int, object]:
        """Returns the copied containers, by the IDs of their originals."""
        return self._call.aliases.counterparts(self._aliases) | {id(self._call.context): self._own}

    def _rebind(self) -> None:
        copies, members = self._copies(), all_members(self._own)
        for name, item in members.items() if self._is_copy else ():
            if name not in self._call.names and refers_to(item, copies) and not is_client(item):
                with contextlib.suppress(TypeError, AttributeError):
                    members[name] = rebound(item, copies)
                    assign(self._own, name, members[name])
                    self._helpers.append(item)
        if self._helpers and isinstance(self._own, tuple):
            self._own = tuple.__new__(type(self._own), members.values())

    def _redirect_variables(self) -> None:
        """A step inherits the workflow's context variables, through which it would change the original."""
        copies = self._copies()
        for variable, value in copy_context().items():
            if copies.get(id(value), value) is not value:
                variable.set(copies[id(value)])

    def _warn_if_outdated(self) -> None:
        """Each attempt starts from the call's base, because a replay merges its changes with that one."""
        if current_step().attempt == 1:
            return
        # The workflow's thread may change the context meanwhile.
        with contextlib.suppress(RuntimeError):
            current = self._call.encoded(public_members(self._call.context))
            if changed := [name for name, data in self._before.items() if current.get(name) != data]:
                warn(
                    f"{changed} of an agent's context has changed since a call began, and its retry gets the earlier "
                    "value; to see the new one, make the tool inline, and retry a step in a loop"
                )

    def _shared_data(self, nested: dict[str, object]) -> dict[str, str]:
        """Returns the outlines of the unrecorded members, and of the data in objects that are shared."""

        def data_in(value: object, outlives_run: bool, skipped: set[int]) -> dict[Any, Any]:
            # A helper that has kept a member of the copy gets the original after the call.
            private = {} if outlives_run else _private_containers(value)
            members = public_members(value) | {key: item for key, item in private.items() if id(item) not in originals}
            return {name: item for name, item in members.items() if id(item) not in skipped}

        own, call = self._own, self._call
        copies, originals = (
            {id(each), *(id(item) for name, item in public_members(each).items() if name in call.names)}
            for each in (own, call.context)
        )
        covered, data = copies | {*map(id, all_members(call.context).values())}, dict[str, str]()
        for name, item in () if is_client(own) else (all_members(own) | nested | self._aliases.foreign()).items():
            # Another thread may change a shared object meanwhile.
            with contextlib.suppress(RuntimeError):
                if id(item) not in copies:
                    is_global = name in call.globals
                    inner = {
                        f"{name}.{key}": each for key, each in data_in(item, is_global, copies | originals).items()
                    }
                    parts = inner if is_opaque(item) else {name: item}
                    data |= {path: outline(each) for path, each in parts.items() if not is_opaque(each)}
                    objects = [each for each in plain_objects(item) if id(each) not in covered | {id(item)}]
                    data[name] = data.get(name, "") + outline([data_in(each, is_global, copies) for each in objects])
        return data

    def outline(self) -> str:
        """Stands for the recorded members as they are now."""
        members = public_members(self._own) if self._is_copy else {}
        return outline([members.get(name) for name in self._call.names])

    @reading_context()
    def changes(self) -> dict[str, Any]:
        """Describes each changed member, without a value if it was removed."""
        own, call, aliases = self._own, self._call, self._aliases
        for helper in self._helpers:
            release_copies(helper, aliases.counterparts(call.aliases) | {id(own): call.context})
        after = call.encoded(members := public_members(own))
        self._check_unrecorded(members, {k: v for k, v in members.items() if k not in after})
        moves = aliases.moves({name: members[name] for name in after})
        changes, last = {}, _moved_keys(self._given, members) if isinstance(own, dict) else []
        for name in {name: None for name in self._given | members if name not in last} | dict.fromkeys(last):
            change = self._change(name, members.get(name, MISSING), after.get(name), moves.get(name))
            if name in last:
                change = (change or self._describe(name, MISSING, None, None) | {"isSame": True}) | {"isLast": True}
            if change:
                changes[name] = change
        reachable = set(map(id, containers_of(members))) if changes else set()
        for name, change in changes.items():
            change |= _changes_of_removed(name, public_members(call.base).get(name), aliases, reachable)
        others = {name: item for name, item in all_members(own).items() if name not in after}
        known = aliases.identities() | set(map(id, containers_of(aliases.foreign())))
        warn_of_holders(own, {name: members[name] for name in changes if name in after}, others, known)
        return changes

    def _check_unrecorded(self, members: dict[Any, Any], shared: dict[Any, Any]) -> None:
        """Refuses or logs the changes outside the public `members`, and those inside the `shared` ones."""
        nested, attributes = self._aliases.unrecorded_members(), all_members(self._own)
        private = (attributes | nested).items() if self._is_copy else ()
        # A client that is created on first use has no JSON, and may be dropped.
        for name in encoded_members(
            {k: v for k, v in private if k not in members and v is not self._attributes.get(k)}
        ):
            is_new = name not in attributes and self._attributes.get(name) is None
            default = self._aliases.default_of(name)
            if is_new and default is None:
                _warn_of_cache(name)
            elif not (is_new and default == nested[name]):
                raise _unrestorable(name)
        for name, data in self._shared_data(nested).items():
            if self._shared.get(name, data) != data:
                if name in shared and self._is_own_data(name, shared[name]):
                    raise _unrecorded_data(name, shared[name])
                # This is no error, because the object may be a service that outlives the run.
                warn(
                    f"{name} of an agent's context has changed during a tool call, and a replay will lack that; "
                    "keep the run's data in public members that encode as JSON, without clients or secrets"
                )

    def _is_own_data(self, name: str, value: object) -> bool:
        """Whether a change of a shared member is likely the tool's, and missing from its record."""
        if access.get() in (None, "reads") or name in self._call.globals or not is_plain_data(value):
            return False
        recorded = self._aliases.identities() | self._call.aliases.identities()
        return not any(id(each) in recorded and is_mutable(each) for each in containers_by_id(value).values())

    def _has_changed(self, name: str, value: object, encoded: bytes | None) -> bool:
        if encoded is None or name not in self._before:
            is_assigned = self._is_copy and self._given.get(name) is not (None if value is MISSING else value)
            return self._before.get(name) != encoded or is_assigned
        if self._before[name] == encoded and self._exact[name] == exact_data(value):
            return False
        if not self._aliases.foreign():
            return True
        # The base has the same shared parts, whose changes are not recorded.
        base = public_members(self._call.base)[name]
        return encode(base) != encoded or exact_data(base) != exact_data(value)

    def _change(self, name: str, value: object, encoded: bytes | None, moves: object) -> dict[str, Any] | None:
        is_cached = isinstance(getattr(type(self._own), str(name), None), functools.cached_property)
        if encoded is None and self._is_copy and is_cached:
            return None
        marks = {"isSet": True} if name in own_set_fields(self._own) - self._were_set else {}
        if self._has_changed(name, value, encoded):
            return self._describe(name, value, encoded, moves) | marks
        if moves or (encoded is not None and marks):
            # The workflow's equal value stays if this one cannot be restored.
            try:
                return self._describe(name, value, encoded, moves) | marks
            except _LostAttributeError:
                raise
            except Unencodable:
                pass
        return None

    def _describe(self, name: str, value: object, encoded: bytes | None, moves: object) -> dict[str, Any]:
        own, call = self._own, self._call
        if self._is_copy and isinstance(name, str):
            change: dict[str, Any] = {"version": call.base_versions[name]}
            if value is MISSING:
                return change
            check_rows(name, value)
            if name in self._before:
                change |= relative_to(public_members(call.base).get(name), value, call.retries)
            elif not isinstance(own, dict) and hasattr(type(own), name):
                change["isDeclared"] = True
            if encoded is not None and (restorable := self._restorable(name, value, encoded)):
                return change | {"moves": moves} | restorable
        remedy = f"use values that come back equal from JSON, with classes of a module{_cause_in(value)}"
        remedy = remedy if self._is_copy else "use a dataclass whose fields have JSON, without infinity or NaN"
        remedy = remedy if isinstance(name, str) else "the keys of a context must be strings"
        raise Unencodable(
            f"a tool has changed {name!r} of its context to a value that a replay cannot restore; "
            + ("that context counts as a client, so use a dataclass" if is_client(own) else remedy)
        )

    def _restorable(self, name: str, value: object, encoded: bytes) -> dict[str, Any] | None:
        """Returns a member's JSON if its annotation restores it, and otherwise its JSON with classes, or None."""
        # A merge fills the workflow's own containers, so their classes need no record.
        kept = self._aliases.identities(with_leaves=True)
        with contextlib.suppress(ValueError, TypeError):
            if _is_same(back := decoded(self._own, name, plain := parse(encoded)), value, kept):
                _check_losses(name, value, back, self._aliases)
                return {"value": plain} | lost_set_fields(value, back)
        with contextlib.suppress(ValueError, TypeError):
            if behaves_alike(value, back := from_classes(plain := with_classes(value, kept)), kept):
                _check_losses(name, value, back, self._aliases)
                return {"withClasses": plain} | lost_set_fields(value, back)
        return None


def lost() -> dict[str, Any]:
    """Stands for the changes of an attempt in an earlier execution."""
    raise WrongState("a tool has failed, and a restart has lost its large change to its context")
