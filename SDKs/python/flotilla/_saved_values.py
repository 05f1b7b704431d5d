"""Values whose type only their reader declares, such as checkpoints. Both sides check what they can."""

import contextlib
import functools
import operator
from typing import Any, get_args

from ._codec import ANY, Codec, fields_of
from ._decoding import name_of
from ._encoding import encode, members_of, warn
from ._equal_values import LOSSY, SCALARS, lost_behaviour


def codec_of(value: object) -> Codec:
    """Returns the type of a record, or of a list or a dict of records of one class. Other values have none."""
    items = value if isinstance(value, list) else list(value.values()) if type(value) is dict else [value]
    if not items or members_of(items[0]) is None or any(type(each) is not type(items[0]) for each in items):
        return ANY
    kind: Any = type(items[0])
    try:
        return _codec(list[kind] if items is value else dict[Any, kind] if type(value) is dict else kind)
    except (TypeError, NameError):
        # Nobody can read it back as this class.
        return ANY


@functools.lru_cache(maxsize=256)
def _codec(hint: Any) -> Codec:
    return Codec(hint, f"a value of type {name_of(hint)}")


def _items(value: Any) -> Any:
    return value.values() if type(value) is dict else value if type(value) in (list, tuple) else ()


def _losses(value: object) -> list[str]:
    parts = (value, *_items(value))
    return [loss for part in parts if type(part) in LOSSY and (loss := lost_behaviour(part, None))]


def _typed_parts(value: Any) -> list[tuple[Codec, object]]:
    """Returns a value with its type, or else the records that a mixed container holds."""
    if (codec := codec_of(value)) is not ANY:
        return [(codec, value)]
    items = _items(value)
    kinds = set(map(type, items)) - SCALARS - {dict, list}
    records = [each for each in items if type(each) in kinds and members_of(each) is not None] if kinds else []
    if records and type(value) is list:
        # Its reader needs a union, whereas a dict or a tuple may have a type for each place.
        with contextlib.suppress(TypeError, NameError):
            union: Any = functools.reduce(operator.or_, dict.fromkeys(map(type, records)))
            return [(_codec(list[union]), records)]
    return [(codec, each) for each in records if (codec := codec_of(each)) is not ANY]


class _Undeclared(Codec):
    """Only warns of a change, because the reader may want just the JSON."""

    def _is_safe(self, value: object) -> bool:
        return not _typed_parts(value) and not _losses(value)

    def check(self, value: object, is_internal: bool = False) -> tuple[bytes, bool]:
        payload = encode(value)
        for loss in _losses(value):
            warn(f"a value without a declared type comes back changed: {loss}")
        for codec, part in _typed_parts(value):
            if (codec.hint, False) in _reported:
                continue
            change = codec._change(part, payload if part is value else encode(part))
            if change is not None and change.text and (codec.hint, change.is_declared) not in _reported:
                _reported.add((codec.hint, change.is_declared))
                place = change.path.lstrip(".") or "its top"
                warn(f"if it is read as {codec.hint}, a value would not come back equal at {place}: {change.text}")
        return payload, True


def doubt_about(value: object, hint: object) -> str | None:
    """Explains why a value that was read as a union may have been written as another of its classes."""
    kind, members = type(value), get_args(hint)
    for other in members if kind in members else ():
        if other is not kind and isinstance(other, type) and fields_of(other) == fields_of(kind) != {}:
            return f"{kind.__qualname__} and {other.__qualname__} look alike in JSON; give each a Literal field"
    return None


#: Types, and whether their change was declared, so that a mild change does not hide a grave one.
_reported: set[tuple[object, bool]] = set()
#: For progress, `emit`, tasks, and what is sent by name.
UNDECLARED = _Undeclared(Any)
