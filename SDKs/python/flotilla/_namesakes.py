"""Tells apart generated exception classes with one module and name, such as those of two botocore clients."""

import sys
import zlib
from typing import Any


def _of(kind: type[Exception]) -> list[type[Exception]]:
    place = kind.__module__, kind.__qualname__
    siblings: list[Any] = kind.__mro__[1].__subclasses__()
    return [each for each in siblings if (each.__module__, each.__qualname__) == place]


def _services(kind: type) -> list[str]:
    holder = getattr(sys.modules.get("botocore.errorfactory"), "BaseClientExceptions", None)
    services = holder.__subclasses__() if holder else []
    return [each.__name__ for each in services if vars(each).get(kind.__name__) is kind]


def _digest(kind: type) -> int:
    # The defaults of a dataclass's fields are class attributes too.
    names = vars(kind).keys() - getattr(kind, "__dataclass_fields__", {}).keys()
    constants = [(name, vars(kind)[name]) for name in names if name[0] != "_" and type(vars(kind)[name]) in (str, int)]
    return zlib.crc32(ascii((sorted(constants), _services(kind))).encode())


def mark(kind: type[Exception]) -> int | None:
    """Returns what identifies a class among its namesakes in every process, if it may have any."""
    return _digest(kind) if len(_of(kind)) > 1 or _services(kind) else None


def choose(kind: type[Exception], recorded: object) -> type[Exception]:
    """Returns the namesake that has a recorded mark."""
    if recorded is None or _digest(kind) == recorded:
        return kind
    return next((each for each in reversed(_of(kind)) if _digest(each) == recorded), kind)
