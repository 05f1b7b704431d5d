"""Finds the keys that a dict loses when it is decoded as a dataclass or a model."""

from collections.abc import Iterator, Mapping
from typing import Any

from . import _converters
from ._equal_values import retyped


def unknown_keys(value: object, back: Any) -> Iterator[str]:
    """Yields their paths, also in nested dicts."""
    if not isinstance(value, Mapping) or (readers := _readers(back)) is None:
        return
    for key, item in value.items():
        if key not in readers:
            yield f".{key}"
        elif name := readers[key]:
            for path, part, new in retyped(item, getattr(back, name, None)):
                yield from (f".{key}{path}{rest}" for rest in unknown_keys(part, new))


def _readers(back: Any) -> dict[str, str | None] | None:
    """Maps each known key to the field that takes its whole value. Returns None if any key may be read."""
    kind = type(back)
    fields = getattr(kind, "model_fields", getattr(kind, "__dataclass_fields__", None))
    if fields is None or _converters.find(kind) or getattr(kind, "__pydantic_root_model__", False):
        return None
    validators = getattr(getattr(kind, "__pydantic_decorators__", None), "model_validators", {})
    if any(each.info.mode != "after" for each in validators.values()):
        return None
    readers: dict[str, str | None] = dict.fromkeys(getattr(kind, "model_computed_fields", ()))
    # A model's set fields include its extras.
    readers |= {name: name for name in getattr(back, "model_fields_set", fields)}
    for name, field in getattr(kind, "__pydantic_fields__", fields).items():
        if alias := getattr(field, "validation_alias", None):
            for choice in getattr(alias, "choices", [alias]):
                readers |= {choice: name} if isinstance(choice, str) else {choice.path[0]: None}
    return readers
