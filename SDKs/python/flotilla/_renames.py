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
    """Returns the recorded members that an error lacks, and its fields that were not recorded."""
    if not isinstance(recorded, dict) or not dataclasses.is_dataclass(error):
        return b"", {}
    ignored = {name: item for name, item in recorded.items() if not name.startswith("$") and not hasattr(error, name)}
    names = [field.name for field in dataclasses.fields(error) if field.name not in recorded]
    return encode(ignored), {name: getattr(error, name, None) for name in names}
