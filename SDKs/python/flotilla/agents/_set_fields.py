"""Records which fields of pydantic's models were set. `exclude_unset` depends on that, and `==` overlooks it."""

from collections.abc import Iterator
from typing import Any, TypeVar

from pydantic import BaseModel

from .._equal_values import SCALARS
from ._aliases import all_parts_of

T = TypeVar("T")


def _models(value: Any, path: str = "", ancestors: tuple[int, ...] = ()) -> Iterator[tuple[str, BaseModel]]:
    if type(value) in SCALARS or id(value) in ancestors:
        return
    if isinstance(value, BaseModel):
        yield path, value
    for key, item in all_parts_of(value).items():
        yield from _models(item, f"{path}/{key}", (*ancestors, id(value)))


def set_fields(value: object) -> dict[str, list[str]]:
    """Returns the set fields of the models in a value, by their paths."""
    return {path: sorted(each.model_fields_set) for path, each in _models(value)}


def lost_set_fields(value: object, back: object) -> dict[str, Any]:
    """Returns what a record needs so that `with_set_fields` can complete `back`, the value's decoded form."""
    own = set_fields(value)
    decoded = set_fields(back) if own else {}
    return {"setFields": lost} if (lost := {k: names for k, names in own.items() if decoded.get(k) != names}) else {}


def with_set_fields(back: T, record: dict[str, Any]) -> T:
    """Completes a decoded value."""
    for path, each in _models(back) if "setFields" in record else ():
        if (names := record["setFields"].get(path)) is not None:
            object.__setattr__(each, "__pydantic_fields_set__", set(names))
    return back
