"""Notices when a deploy makes a recorded result decode as another class of its union."""

import contextlib
from collections import deque
from collections.abc import Iterator, Mapping
from typing import Any, Literal, get_args, get_origin

from ._codec import Codec, fields_of, generic_of
from ._decoding import DecodingError, parse
from ._encoding import encode, members_of
from .errors import Unencodable


def mix_up(codec: Codec, value: object, payload: bytes) -> DecodingError | None:
    """Only for JSON that was exact when it was recorded, so that a member which `value` lacks proves a change."""
    with contextlib.suppress(Unencodable):
        if codec.unions and b"{" in payload and (written := encode(value)) != payload:
            return next(_mix_ups(codec.unions, value, parse(payload), parse(written)), None)
    return None


def _mix_ups(unions: list[list[type]], value: Any, recorded: Any, written: Any) -> Iterator[DecodingError]:
    kind, members = generic_of(type(value)), members_of(value)
    if getattr(kind, "__pydantic_root_model__", False):
        yield from _mix_ups(unions, value.root, recorded, written)
    elif type(recorded) is type(written) is list and isinstance(value, list | tuple | deque):
        for each in zip(value, recorded, written, strict=False):
            yield from _mix_ups(unions, *each)
    elif type(recorded) is type(written) is dict and isinstance(value, Mapping):
        for item, key in zip(value.values(), written, strict=False):
            yield from _mix_ups(unions, item, recorded.get(key), written[key])
    elif type(recorded) is type(written) is dict and members is not None:
        if lost := recorded.keys() - written.keys() - members.keys():
            # A model may have read a member under its old name.
            read = len(getattr(value, "model_fields_set", recorded.keys() - lost))
            for rival in (each for union in unions if kind in map(generic_of, union) for each in union):
                if generic_of(rival) is not kind and read < len(recorded) and _may_own(rival, recorded, read):
                    yield DecodingError(
                        f"{kind.__qualname__} lacks the member '{min(lost)}', "
                        f"so the value may have been recorded as {rival.__qualname__}"
                    )
        for name, item in members.items():
            yield from _mix_ups(unions, item, recorded.get(key := _key(kind, name)), written.get(key))


def _key(kind: type, name: str) -> str:
    return getattr(getattr(kind, "model_fields", {}).get(name), "serialization_alias", None) or name


def _may_own(kind: type, recorded: dict[str, Any], count: int) -> bool:
    """Whether a class knows `count` of the members, has a field that may be new, and has no other tag."""
    fields = {_key(kind, name): hint for name, hint in fields_of(kind).items()}
    shared = fields.keys() & recorded.keys()
    tags = (key for key in shared if get_origin(fields[key]) is Literal)
    is_close = len(shared) >= count and len(fields) > count
    return is_close and all(recorded[key] in parse(encode(get_args(fields[key]))) for key in tags)
