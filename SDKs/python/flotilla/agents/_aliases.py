"""Restores a value into the objects that a tool has changed, because the workflow may hold them by other names."""

import collections
import contextlib
import copy
import dataclasses
import functools
import inspect
from collections.abc import (
    Callable,
    Collection,
    Iterable,
    Iterator,
    Mapping,
    MutableMapping,
    MutableSequence,
    MutableSet,
)
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Any
from uuid import UUID

from pydantic import BaseModel

from .. import _converters
from .._codec import has_same_json
from .._encoding import encode, warn
from .._equal_values import has_zone, lost_behaviour
from ..errors import Unencodable

#: Begins the label of a new object.
_NEW = "\n"
#: The source of an object that is a constant of the application.
_CONSTANT = "\t"
#: The clients of providers set this on each response, for their logs.
_REQUEST_ID = "_request_id"
_IMMUTABLE = str | int | float | bytes | date | time | timedelta | Decimal | UUID | PurePath | None
#: The mutable sequences.
LISTS = (list, collections.deque)
_SCALARS = frozenset({str, int, float, bool, type(None)})


def parts_of(value: Any) -> dict[Any, Any] | None:
    """Returns the members of a container, or None for another value."""
    if isinstance(value, dict):
        return dict(value)
    # A copy of a subclass would lose its attributes.
    is_named = isinstance(value, tuple) and hasattr(value, "_fields") and not getattr(value, "__dict__", None)
    if is_named or isinstance(value, list) or type(value) in (tuple, collections.deque):
        return dict(enumerate(value))
    if isinstance(value, BaseModel):
        return vars(value) | (value.model_extra or {})
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    return {} if isinstance(value, set) else None


def all_parts_of(value: Any) -> dict[Any, Any]:
    """Also has those of LangGraph's `Send`."""
    if type(value).__name__ == "Send" and type(value).__module__.startswith("langgraph."):
        return attributes_of(value)
    return {} if isinstance(value, type) else parts_of(value) or {}


def is_mutable(container: object) -> bool:
    """Whether a container is neither a tuple nor frozen."""
    if isinstance(container, BaseModel):
        return not type(container).model_config.get("frozen")
    kind = type(container)
    return not isinstance(container, tuple) and not getattr(
        getattr(kind, "__dataclass_params__", None), "frozen", False
    )


def is_foreign(value: object) -> bool:
    """Whether a value is a mutable mapping or set that is no dict or set. It may be a store, and so is shared."""
    is_collection = isinstance(value, MutableMapping | MutableSet)
    return is_collection and parts_of(value) is None and _converters.find(type(value)) is None


def _exceeds_json(value: object) -> bool:
    """Whether an immutable value may have a zone or a class that its JSON lacks."""
    if type(value) in (datetime, time):
        moment: Any = value
        return bool(moment.fold) or moment.tzinfo not in (None, UTC)
    is_subclass = isinstance(value, str | int | float | date | time) and type(value) not in (*_SCALARS, date)
    return isinstance(value, frozenset) or (is_subclass and not isinstance(value, Enum))


def _is_leaf(value: object) -> bool:
    """Whether a value has no parts to fill, although a merge must keep the workflow's own."""
    is_collection = isinstance(value, Mapping | MutableSet | MutableSequence)
    is_kept = is_collection or _exceeds_json(value) or _converters.find(type(value)) is not None
    return is_kept and parts_of(value) is None


@functools.lru_cache(maxsize=1024)
def _slots_of(kind: type) -> list[str]:
    members = [each for base in kind.__mro__ if "__slots__" in vars(base) for each in vars(base).items()]
    return [name for name, each in members if inspect.ismemberdescriptor(each) and not name.startswith("__")]


def attributes_of(value: object) -> dict[str, Any]:
    """Returns an object's own attributes, wherever its class keeps them."""
    kind: type = type(value)
    held = {name: getattr(value, name) for name in _slots_of(kind) if hasattr(value, name)}
    held |= getattr(value, "__dict__", {})
    if isinstance(value, BaseModel):
        held |= (value.model_extra or {}) | (value.__pydantic_private__ or {})
    return held


def _unrecorded(container: object) -> dict[str, Any]:
    if type(container) in (list, dict, set, tuple, collections.deque):
        return {}
    recorded = getattr(container, "__dataclass_fields__", ())
    if isinstance(container, BaseModel):
        fields = type(container).model_fields
        recorded = {name for name, field in fields.items() if not field.exclude}.union(container.model_extra or ())
    return {name: item for name, item in attributes_of(container).items() if name not in recorded}


def _walk(
    value: object,
    path: str,
    leaves: dict[str, object] | None = None,
    shared: Collection[int] = (),
    ancestors: tuple[int, ...] = (),
) -> Iterator[tuple[str, object]]:
    if id(value) in shared or (parts := parts_of(value)) is None:
        if leaves is not None and (id(value) in shared or _is_leaf(value)):
            leaves[path] = value
    elif id(value) not in ancestors:
        yield path, value
        for key, item in parts.items():
            if type(item) not in _SCALARS:
                yield from _walk(item, f"{path}/{key!r}", leaves, shared, (*ancestors, id(value)))


def containers_of(members: dict[Any, Any]) -> list[object]:
    """Returns the containers in the members of a context, at any depth."""
    return [each for item in members.values() for _, each in _walk(item, "")]


def containers_by_id(value: object) -> dict[int, object]:
    """Returns those in a value. Unlike a search for paths, it visits each only once."""
    seen, pending = dict[int, object](), [value]
    while pending:
        if id(each := pending.pop()) not in seen and (parts := parts_of(each)) is not None:
            seen[id(each)] = each
            pending += [item for item in parts.values() if type(item) not in _SCALARS]
    return seen


class Aliases:
    """The containers in a context before a call, by their paths."""

    def __init__(
        self, members: dict[str, Any], shared: Collection[int] = (), constants: Callable[[], dict[int, object]] = dict
    ) -> None:
        """`shared` has the IDs of objects that outlive the run, and `constants` finds the frozen ones."""
        self._shared, self._constants, self._leaves = shared, functools.cache(constants), dict[str, object]()
        self._objects = dict(each for name, item in members.items() for each in _walk(item, name, self._leaves, shared))
        self._new: dict[str, object] = {}

    def at(self, path: str) -> object:
        """Returns the container that was at a path."""
        return self._objects.get(path)

    def places(self) -> Iterable[tuple[str, object]]:
        """Returns all containers with their paths."""
        return self._objects.items()

    def identities(self, *, with_leaves: bool = False) -> set[int]:
        """Returns the IDs of the containers."""
        return set(map(id, (self._objects | (self._leaves if with_leaves else {})).values()))

    def counterparts(self, other: "Aliases") -> dict[int, object]:
        """Returns the containers of a copy, by the IDs of these. Unrelated objects may share a tuple."""
        return {
            id(each): own
            for path, each in self._objects.items()
            if not isinstance(each, tuple) and (own := other.at(path)) is not None and own is not each
        }

    def holds(self, path: str, value: object) -> bool:
        """Whether a value is the container that was at a path."""
        return value is not None and self.at(path) is value

    def unrecorded_members(self) -> dict[str, object]:
        """Returns the attributes of the containers that JSON lacks, by path, as they are now."""
        return {
            f"{path}/{name}": item for path, each in self._objects.items() for name, item in _unrecorded(each).items()
        }

    def foreign(self) -> dict[str, object]:
        """Returns the shared parts, by path."""
        return {path: each for path, each in self._leaves.items() if id(each) in self._shared or is_foreign(each)}

    def removed(self, name: str, base: object, reachable: set[int]) -> Iterator[tuple[str, object, object]]:
        """Yields the outermost containers that a member has lost, with their paths and their values in `base`."""
        for path, before in _walk(base, name):
            if (each := self.at(path)) is not None and id(each) not in reachable and not isinstance(each, tuple):
                reachable.update(map(id, containers_of({path: each})))
                yield path, before, each

    def default_of(self, path: str) -> object:
        """Returns the value that the class of a container has for one of those attributes, or None."""
        holder, _, name = path.rpartition("/")
        default = getattr(type(self._objects.get(holder)), name, None)
        return None if hasattr(type(default), "__get__") else default

    def new_attributes(self, name: str, value: object) -> dict[str, object]:
        """Returns the attributes that JSON lacks of the dataclasses that a call has put into a member."""
        known = self.identities()
        return {
            f"{path}/{key}": item
            for path, each in _walk(value, name, None, self._shared)
            if dataclasses.is_dataclass(each) and id(each) not in known
            for key, item in _unrecorded(each).items()
            if not isinstance(getattr(type(each), key, None), functools.cached_property)
        }

    @functools.cached_property
    def _paths(self) -> dict[int, str]:
        return {id(each): path for path, each in (self._objects | self._leaves).items()}

    def _is_constant(self, value: object) -> bool:
        is_frozen = not (is_mutable(value) or isinstance(value, tuple))
        return is_frozen and id(value) in self._constants() and is_constant(value)

    def moves(self, members: dict[str, Any]) -> dict[str, dict[str, str | None]]:
        """Returns for each member the former path of each object that has moved.

        A new object has None if it has replaced another, and a label if it is in several places.
        """
        leaves = {name: dict[str, object]() for name in members}
        places = [
            (name, *each) for name, item in members.items() for each in _walk(item, name, leaves[name], self._shared)
        ]
        counts = collections.Counter(id(each) for _, _, each in places if not isinstance(each, tuple))
        labels = {id(each): f"{_NEW}{path}" for _, path, each in places if counts[id(each)] > 1}
        moves: dict[str, dict[str, str | None]] = {name: {} for name in members}
        for name, path, each in places:
            source = self._paths.get(id(each)) or (_CONSTANT if self._is_constant(each) else labels.get(id(each)))
            if self._objects.get(path) is not each and (path in self._objects or source):
                moves[name][path] = source
        for name, own in leaves.items():
            moves[name] |= {
                path: self._paths.get(id(each)) for path, each in own.items() if self._leaves.get(path) is not each
            }
        for path, each in self._leaves.items():
            for name in members:
                if (path == name or path.startswith(f"{name}/")) and leaves[name].get(path) is not each:
                    moves[name].setdefault(path, None)
        return moves

    def restore(self, path: str, new: Any, moves: dict[str, Any]) -> Any:
        """Returns a value that equals `new`, made of the objects that the tool has kept."""
        source = moves.get(path, path)
        if (leaf := self._leaves.get(source)) is not None:
            if isinstance(leaf, bytearray) and isinstance(new, bytes | bytearray):
                leaf[:] = new
            if id(leaf) in self._shared or is_foreign(leaf) or has_same_json(leaf, new):
                return leaf
        if source == _CONSTANT:
            # A deploy may have edited it.
            equal = (each for each in self._constants().values() if type(each) is type(new) and each == new)
            return next((each for each in equal if has_same_json(each, new)), new)
        if (parts := parts_of(new)) is None:
            return new
        parts = {key: self.restore(f"{path}/{key!r}", item, moves) for key, item in parts.items()}
        old = self._new.setdefault(source, new) if source and source.startswith(_NEW) else self._objects.get(source)
        if not isinstance(old, type(new)):
            return fill(new, parts, new)
        if is_mutable(old) or isinstance(old, tuple):
            return fill(old, parts, new)
        # A frozen object may be a constant, which a replay must not rewind.
        return old if has_same_json(old, new := fill(new, parts, new)) else new


def _with_own_elements(source: Any, target: Collection[Any]) -> list[Any]:
    own = {each: each for each in target if type(each) not in _SCALARS}
    return [own[each] if each in own and has_same_json(own[each], each) else each for each in source]


def fill(target: Any, parts: dict[Any, Any], source: Any) -> Any:
    """Replaces a container's members. `source` has the elements of a set, and a model's set fields."""
    if isinstance(target, tuple):
        is_same = [*map(id, target)] == [*map(id, parts.values())]
        return target if is_same else tuple.__new__(type(target), parts.values())
    if isinstance(target, list):
        target[:] = parts.values()
    elif isinstance(target, collections.deque):
        target.clear()
        target.extend(parts.values())
    elif isinstance(target, dict | set):
        keys = _with_own_elements(parts if isinstance(target, dict) else source, target)
        content: Any = dict(zip(keys, parts.values(), strict=True)) if isinstance(target, dict) else keys
        target.clear()
        target.update(content)
    else:
        if isinstance(target, BaseModel):
            target.model_fields_set.update(source.model_fields_set)
            if source.model_extra is not None:
                extra = [key for key in parts if key not in vars(source) and key not in type(target).model_fields]
                parts["__pydantic_extra__"] = {key: parts.pop(key) for key in extra}
        for key, item in parts.items():
            object.__setattr__(target, key, item)
    return target


def copied(value: Any, memo: dict[int, Any]) -> Any:
    """Copies a value deeply, but shares what cannot change or has no JSON, such as a client."""
    if isinstance(value, _IMMUTABLE) or type(value) is frozenset or id(value) in memo:
        return memo.get(id(value), value)
    if (parts := parts_of(value)) is None:
        try:
            encode(value)
            return value if is_foreign(value) else copy.deepcopy(value, memo)
        except (Unencodable, TypeError):
            return value
    own = memo[id(value)] = value if isinstance(value, tuple) else copy.copy(value)
    copies = {key: copied(item, memo) for key, item in parts.items()}
    is_same = not is_mutable(value) and all(copies[key] is item for key, item in parts.items())
    memo[id(value)] = value if is_same else fill(own, copies, value)
    return memo[id(value)]


def is_constant(container: object) -> bool:
    """Whether a container and all its parts are immutable."""
    return not is_mutable(container) and copied(container, {}) is container


def _is_drawn(model: object, name: str) -> bool:
    """Whether each instance gets another value of a private attribute, such as a time."""
    factory = getattr(getattr(model, "__private_attributes__", {}).get(name), "default_factory", None)
    with contextlib.suppress(TypeError):
        return factory is not None and first_difference(factory(), factory(), name) is not None
    return False


def lost_attribute(given: object, restored: object, path: str, outer: tuple[int, ...] = ()) -> str | None:
    """Compares what a model or a dataclass holds besides its fields. Its class may rebuild a cache or a client."""
    own = _unrecorded(given) if isinstance(given, BaseModel) or dataclasses.is_dataclass(type(given)) else {}
    others = attributes_of(restored) if own else {}
    for name, item in own.items():
        is_cache = isinstance(getattr(type(given), name, None), functools.cached_property)
        if is_cache or name.startswith("__") or name == _REQUEST_ID:
            continue
        try:
            encode(item)
        except Unencodable:
            if type(others.get(name)) is type(item):
                continue
        if found := first_difference(item, others.get(name), f"{path}.{name}", outer):
            if not _is_drawn(given, name):
                return found
            warn(f"a recorded {type(given).__name__} draws another {name} each time; if that matters, make it a field")
    return None


def first_difference(given: Any, restored: Any, path: str, outer: tuple[int, ...] = ()) -> str | None:
    """Returns the path of a part that a round trip has changed. `outer` has the IDs of the objects around it."""
    if type(restored) is not type(given):
        # LangChain hands out text in a subclass of `str`, and a model may validate text into its enum.
        return None if isinstance(given, str) and not isinstance(given, Enum) and given == restored else path
    if id(given) in outer:
        return None
    if isinstance(given, collections.OrderedDict) and [*given] != [*restored]:
        return path
    if lost := lost_attribute(given, restored, path, outer := (*outer, id(given))):
        return lost
    if (parts := all_parts_of(given)) and {*map(repr, parts)} == {*map(repr, others := all_parts_of(restored))}:
        found = (first_difference(item, others.get(key), f"{path}.{key}", outer) for key, item in parts.items())
        return next(filter(None, found), None)
    # NaN and arrays do not compare as equal.
    is_equal = repr(given) == repr(restored) or (
        (given == restored) is True
        and "ZoneInfo(" not in repr(given)
        and not has_zone(given)
        and not lost_behaviour(given, restored)
    )
    return None if is_equal else path
