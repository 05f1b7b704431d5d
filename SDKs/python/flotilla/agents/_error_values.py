"""Restores the values of an exception that JSON would change, such as an enum, bytes or a decimal."""

import base64
import contextlib
import functools
import sys
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Any
from uuid import UUID

from pydantic import TypeAdapter

#: Other objects, such as the settings that an error refers to, may hold secrets.
_KINDS = (Enum, Decimal, UUID, date, time, timedelta, PurePath, tuple, set, frozenset)


def typed_form(value: object, size: int) -> list[str] | None:
    """Returns the class and the text of a value, if they restore it. Bytes, such as a command's output, are cut."""
    kind: Any = type(value)
    if type(value) is bytes:
        rest = f"... ({len(value) - size} more bytes)" if len(value) > size else ""
        return ["builtins", "bytes", base64.b64encode(value[:size] + rest.encode()).decode()]
    if isinstance(value, _KINDS):
        with contextlib.suppress(Exception):
            text = TypeAdapter(kind).dump_json(value, warnings="error").decode()
            if len(text) <= size and _restored(*(form := [kind.__module__, kind.__qualname__, text])) == value:
                return form
    return None


def _restored(module: str, name: str, text: str) -> object:
    kind: Any = functools.reduce(getattr, name.split("."), sys.modules[module])
    return base64.b64decode(text) if kind is bytes else TypeAdapter(kind).validate_json(text)


def typed_value(form: list[str] | None, default: object) -> object:
    """Returns the default if a deploy has removed or changed the class."""
    with contextlib.suppress(Exception):
        if form is not None:
            return _restored(*form)
    return default
