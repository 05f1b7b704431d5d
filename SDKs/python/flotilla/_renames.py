"""Prepares recorded values for the engine, which looks for members that their classes have lost."""

import contextlib
import dataclasses
from typing import Any

from ._decoding import parse
from ._encoding import encode
from .errors import FlotillaError


def comparison(payload: bytes, value: object) -> bytes | None:
    """Returns the list of a recorded value and its decoded copy, unless they are equal."""
    if type(value) is not str and b"{" in payload:
        with contextlib.suppress(FlotillaError):
            if (decoded := encode(value)) != payload and parse(decoded) != parse(payload):
                return b"[%b,%b]" % (payload, decoded)
    return None


def members_of_error(recorded: object, error: object) -> tuple[bytes, dict[str, Any]]:
    """Returns the recorded members that are or were fields of an error, and its fields."""
    if not isinstance(recorded, dict) or not dataclasses.is_dataclass(error):
        return b"", {}
    fields = {field.name: getattr(error, field.name, None) for field in dataclasses.fields(error)}
    names = [name for name in recorded if name in fields or not (name.startswith("$") or hasattr(error, name))]
    return encode({name: recorded[name] for name in names}), fields
