"""Reads, assigns and copies the members of a context, which may be an object of any kind."""

import collections
import contextlib
import copy
import functools
import inspect
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from pydantic import BaseModel

from .._encoding import encode
from .._equal_values import SCALARS
from .._signatures import annotations_of
from ..errors import Unencodable, WrongState
from ._aliases import attributes_of, copied, parts_of
from ._merges import MISSING
from ._outlines import exact_data


def public_members(context: Any) -> dict[Any, Any]:
    """Returns the items or the attributes that a change can be recorded for."""
    if isinstance(context, list | set | dict | collections.deque):
        return dict(context) if isinstance(context, dict) else {"items": context}
    if isinstance(context, tuple):
        return dict(zip(getattr(context, "_fields", map(str, range(len(context)))), context, strict=True))
    return {name: item for name, item in attributes_of(context).items() if not name.startswith("_")}


def all_members(context: Any) -> dict[Any, Any]:
    """Returns the private members too."""
    return public_members(context) | attributes_of(context)


def encoded_members(members: dict[Any, Any]) -> dict[str, bytes]:
    """Returns the JSON of those members that have any."""
    encoded = {}
    for name, item in members.items():
        with contextlib.suppress(Unencodable):
            encoded[name] = encode(item)
    return encoded


def assign(context: Any, name: str, value: object) -> None:
    holder = context
    if isinstance(context, tuple | collections.deque):
        # Their members are filled in place.
        return
    if isinstance(context, BaseModel) and name not in vars(context):
        holder = context.__pydantic_private__ if name.startswith("_") else context.model_extra
        holder = vars(context) if holder is None or name in type(context).model_fields else holder
    if isinstance(holder, dict):
        if value is MISSING:
            holder.pop(name, None)
        else:
            holder[name] = value
    elif value is MISSING:
        with contextlib.suppress(AttributeError):
            object.__delattr__(context, name)
    elif not isinstance(context, list | set):
        object.__setattr__(context, name, value)


def is_client(context: object) -> bool:
    """Whether a context owns a resource, which a copy would close or open again."""
    members = set(dir(type(context)))
    can_close = members & {"close", "aclose"} and members & {"__enter__", "__aenter__"}
    return "__del__" in members or bool(can_close and parts_of(context) is None)


def copy_of(context: Any, names: list[str], has_others: bool = False, shared: dict[int, Any] | None = None) -> Any:
    """Copies a context and the named members, but neither the `shared` objects nor a context that is a client."""
    members, memo = public_members(context), dict(shared or {})
    if isinstance(context, list | set | collections.deque):
        return copied(context, memo) if names else context
    if isinstance(context, tuple):
        items = [copied(item, memo) if name in names else item for name, item in members.items()]
        return tuple.__new__(type(context), items)
    defaults = [name for name, item in vars(type(context)).items() if type(item) in SCALARS]
    has_fields = any(not name.startswith("_") for name in [*annotations_of(type(context)), *defaults])
    is_blank = not all_members(context) and (has_fields or type(context) is SimpleNamespace)
    if is_client(context) or not (names or has_others or is_blank or isinstance(context, dict)):
        return context
    try:
        own = copy.copy(context)
    except (TypeError, copy.Error, RecursionError):
        return context
    if own is context:
        return context
    memo[id(context)] = own
    for name in names:
        assign(own, name, copied(members[name], memo))
    # An alias or a bound method would change the original.
    for name, item in all_members(context).items():
        if id(item) in memo:
            assign(own, name, memo[id(item)])
        elif inspect.isroutine(item) and id(owner := getattr(item, "__self__", None)) in memo:
            assign(own, name, getattr(memo[id(owner)], item.__name__, item))
    return own


def unchangeable(value: Any, name: str, remedy: str) -> tuple[Any, Callable[[], None]]:
    """In a step: returns a copy whose changes are not recorded, and a function that refuses them."""
    before = encoded_members(public_members(value))
    own = copy_of(value, list(before))
    exact = {member: exact_data(item) for member, item in public_members(own).items() if member in before}

    def check() -> None:
        after = {} if own is value else encoded_members(members := public_members(own))
        for member in () if own is value else before | after:
            if isinstance(getattr(type(own), str(member), None), functools.cached_property):
                continue
            if before.get(member) != after.get(member) or exact[member] != exact_data(members[member]):
                raise WrongState(f"a step has changed {member!r} of {name}, which a replay would lack; {remedy}")

    return own, check
