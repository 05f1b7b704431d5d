"""Describes a step's call. The engine records a hash of the description, and matches calls to records by it.

Equal calls must have equal descriptions in every process. A change of the format makes open runs match by position.
"""

import dataclasses
import enum
import functools
import hashlib
import inspect
import itertools
import os
import sys
import types
from collections import deque
from collections.abc import Callable, Collection
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any
from uuid import UUID

from ._captures import values_of

# Roughly the most values that one description visits. Each container divides its budget evenly among its members,
# so that their order does not matter.
_BUDGET = 1_024
_ITEMS_AT_EACH_END = 16
_UNORDERED_MAX = 64
_SHORT = 64
# The engine ignores the middle of a longer description.
_BYTES_MAX = 8_192
_INT_MAX = 1 << 128


class Describer:
    """Describes the calls of one function."""

    def __init__(self, function: Callable[..., Any], cells: dict[str, types.CellType]) -> None:
        self._cells = cells
        self._args: tuple[Any, ...] = ()
        self._kwargs: dict[str, Any] = {}
        if isinstance(function, functools.partial):
            self._args, self._kwargs = function.args, function.keywords
            function = function.func
        named = function if hasattr(function, "__qualname__") else type(function)
        self._name = f"{_module_name(getattr(named, '__module__', None))}.{named.__qualname__}"
        code = getattr(inspect.unwrap(function), "__code__", None)
        self._parameters: tuple[str, ...] = code.co_varnames[: code.co_argcount] if code else ()
        if isinstance(function, types.MethodType):
            self._bind(function.__self__)

    def _bind(self, instance: object) -> None:
        # Only the type, because an object's state often differs between processes.
        owner = instance if issubclass(type(instance), type) else type(instance)
        self._name += f"<{getattr(owner, '__qualname__', '')}>"
        self._parameters = self._parameters[1:]

    def bound_to(self, instance: object) -> "Describer":
        """Returns the describer of this function as a method of an object."""
        bound = object.__new__(Describer)
        vars(bound).update(vars(self))
        bound._bind(instance)
        return bound

    def at(self, place: str) -> "Describer":
        """Returns the describer of this function's calls from one place, such as the node of a graph."""
        own = object.__new__(Describer)
        vars(own).update(vars(self), _name=f"{self._name}@{place}")
        return own

    def bound_values(self) -> list[object]:
        """Returns what a call gets besides its own arguments and its object."""
        return [*self._args, *self._kwargs.values(), *values_of(self._cells).values()]

    def describe(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bytes:
        """Returns the description of a call. This never fails."""
        if kwargs or self._args or self._kwargs:
            args, kwargs = self._args + args, self._kwargs | kwargs
            for name in self._parameters[len(args) :]:
                if name not in kwargs:
                    break
                args += (kwargs.pop(name),)
        text = f"{self._name}{_outline(args, _BUDGET)!a}"
        if kwargs:
            text += ascii(_dict(kwargs, _BUDGET))
        if self._cells and (captured := values_of(self._cells)):
            text += ascii(_dict(captured, _BUDGET))
        description = text.encode(errors="replace")
        return description if len(description) <= _BYTES_MAX else hashlib.sha256(description).digest()


def outline_of(function: functools.partial[Any]) -> str:
    """Describes the bound arguments of a function."""
    return ascii(_outline([*function.args, *function.keywords.values()], _BUDGET))


@functools.cache
def _module_name(name: str | None) -> str | None:
    """Returns the name that a module has when it is imported, even if it is the main program."""
    if name not in ("__main__", "__mp_main__"):
        return name
    module = sys.modules.get(name)
    if spec := getattr(module, "__spec__", None):
        return str(spec.name)
    if not (file := getattr(module, "__file__", None)):
        return "__main__"
    folder, result = os.path.split(os.path.splitext(os.path.abspath(file))[0])
    while os.path.basename(folder) and os.path.exists(os.path.join(folder, "__init__.py")):
        folder, package = os.path.split(folder)
        result = f"{package}.{result}"
    return str(result)


def _outline(values: Collection[Any], budget: int) -> list[Any]:
    """Returns a small stand-in for each value, made of built-in types whose `ascii` is the same everywhere."""
    count = len(values)
    if count > budget:
        return []
    outline = []
    for value in values:
        kind: type = type(value)
        if kind is str:
            is_small = len(value) <= _SHORT
        elif kind is int:
            is_small = -_INT_MAX < value < _INT_MAX
        else:
            is_small = value is None or kind is bool or kind is float
        if not is_small:
            try:
                # At least halving the budget ends cycles.
                value = _reader(kind)(value, budget // (count if count > 2 else 2))
            except Exception:
                # For example, a step on a thread is changing the value.
                value = _placeholder(value, budget)
        outline.append(value)
    return outline


def _placeholder(value: object, budget: int) -> object:
    return (type(value).__qualname__,)


def _text(base: Any, value: Any, budget: int) -> object:
    length, kept = base.__len__(value), _SHORT + 4 * budget
    if length <= 2 * kept:
        return base.__getitem__(value, slice(length))
    return length, base.__getitem__(value, slice(kept)), base.__getitem__(value, slice(-kept, None))


def _integer(value: int, budget: int) -> object:
    return int.bit_length(value), int.__and__(value, _INT_MAX - 1)


def _sequence(base: Any, value: Any, budget: int) -> object:
    length = base.__len__(value)
    items = list(itertools.islice(base.__iter__(value), 2 * _ITEMS_AT_EACH_END))
    if length > len(items):
        items[_ITEMS_AT_EACH_END:] = [base.__getitem__(value, index) for index in range(-_ITEMS_AT_EACH_END, 0)]
    return length, _outline(items, budget)


def _set(base: Any, value: Any, budget: int) -> object:
    # No sample of a large set is the same in every process.
    length = base.__len__(value)
    items = _outline(list(base.__iter__(value)), budget) if length <= _UNORDERED_MAX else []
    return "set", length, sorted(items, key=ascii)


def _dict(value: dict[Any, Any], budget: int) -> object:
    # A dict that was built from a set has that set's order.
    length = dict.__len__(value)
    if length > _UNORDERED_MAX:
        return "dict", length
    keys, items = _outline(dict.keys(value), budget), _outline(dict.values(value), budget)
    return "dict", length, sorted(zip(keys, items, strict=False), key=ascii)


def _record(names: list[str], slots: dict[str, Any], value: object, budget: int) -> object:
    # Not `getattr`, which may run a property.
    members = object.__getattribute__(value, "__dict__") if len(slots) < len(names) else {}
    if slots:
        members = members | {name: slot.__get__(value) for name, slot in slots.items()}
    return type(value).__qualname__, _outline([*map(members.get, names)], budget)


def _by(show: Callable[[Any], object]) -> Callable[[Any, int], object]:
    return lambda value, budget: show(value)


# Subclasses are read with the methods of these classes, so that no code of the application runs.
_READERS: dict[type, Callable[[Any, int], object]] = {
    enum.Enum: _by(lambda member: f"{type(member).__qualname__}.{member._name_}"),
    int: _integer,
    float: _by(float.__float__),
    dict: _dict,
    **{base: functools.partial(_text, base) for base in (str, bytes, bytearray)},
    **{base: functools.partial(_sequence, base) for base in (list, tuple, deque)},
    **{base: functools.partial(_set, base) for base in (set, frozenset)},
    **{base: _by(base.isoformat) for base in (datetime, date, time)},
    **{base: _by(base.__str__) for base in (timedelta, UUID, PurePath, range)},
    Decimal: _by(Decimal.__repr__),
}


@functools.lru_cache(maxsize=1_024)
def _reader(kind: type) -> Callable[[Any, int], object]:
    if dataclasses.is_dataclass(kind):
        names = sorted(field.name for field in dataclasses.fields(kind))
    elif hasattr(kind, "model_validate_json"):
        # Each process draws other IDs for LangChain's messages in a module.
        is_message = any(each.__module__ == "langchain_core.messages.base" for each in kind.__mro__)
        names = sorted(name for name in getattr(kind, "model_fields", ()) if not (is_message and name == "id"))
    else:
        return next((read for base, read in _READERS.items() if issubclass(kind, base)), _placeholder)
    found = {name: inspect.getattr_static(kind, name, None) for name in names}
    slots = {name: each for name, each in found.items() if isinstance(each, types.MemberDescriptorType)}
    return functools.partial(_record, names, slots)
