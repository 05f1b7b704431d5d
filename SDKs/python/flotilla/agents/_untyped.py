"""Records a value with the names of its classes, if it has no annotation to decode it."""

import contextlib
import functools
import importlib
from typing import Any

from .._decoding import convert, decoder, parse
from .._encoding import encode
from .._guard import allow_io

_SEQUENCES: dict[str, Any] = {"list": list, "tuple": tuple, "set": set}


def with_classes(value: object) -> Any:
    """Returns JSON for `from_classes`."""
    if value is None or (kind := type(value)) in (str, int, float, bool):
        return value
    if isinstance(value, dict):
        return {"dict": [[with_classes(key), with_classes(item)] for key, item in value.items()]}
    if isinstance(value, list | tuple | set) and kind in _SEQUENCES.values():
        return {kind.__name__: [*map(with_classes, value)]}
    return {"class": f"{kind.__module__}:{kind.__qualname__}", "value": parse(encode(value))}


def from_classes(plain: Any) -> Any:
    """Returns the value. Raises `ValueError` or `TypeError` if a class is missing, or does not fit."""
    if not isinstance(plain, dict):
        return plain
    if "dict" in plain:
        return {from_classes(key): from_classes(item) for key, item in plain["dict"]}
    if "class" not in plain:
        ((name, items),) = plain.items()
        return _SEQUENCES[name](map(from_classes, items))
    module, _, path = plain["class"].partition(":")
    kind: object = None
    # Only the tool may have imported the module, and a replay does not run it.
    with contextlib.suppress(ImportError, AttributeError), allow_io():
        kind = functools.reduce(getattr, path.split("."), importlib.import_module(module))
    if not isinstance(kind, type):
        raise TypeError(f"a tool has left a value of the class {plain['class']}, which this code lacks")
    return convert(decoder(kind), plain["value"])
