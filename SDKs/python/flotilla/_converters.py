"""The application's own conversions to and from JSON."""

from collections.abc import Callable
from typing import Any, NamedTuple, TypeVar, get_args, get_origin

T = TypeVar("T")


class Converter(NamedTuple):
    """Converts the instances of one class."""

    encode: Callable[[Any], object]
    decode: Callable[[Any], Any]


registered: dict[type, Converter] = {}
#: The decoders that were built so far. A new converter outdates them.
decoders: dict[tuple[object, str], Callable[[Any], Any]] = {}


def converter(kind: type[T], *, encode: Callable[[T], object], decode: Callable[[Any], T]) -> None:
    """Lets values of a class and its subclasses pass through JSON, such as arrays or protobuf messages.

    `encode` returns any value that Flotilla can encode, and `decode` gets that value's plain JSON. Register a class
    before you declare a signal or an object with it.
    """
    if not isinstance(kind, type):
        raise TypeError(f"a converter needs a class, not {kind!r}")
    if issubclass(kind, str | int | float | dict | list | tuple):
        raise TypeError(f"{kind.__qualname__} is already encoded as its built-in base class; wrap it in a dataclass")
    registered[kind] = Converter(encode, decode)
    decoders.clear()


def find(kind: type) -> Converter | None:
    """Returns the converter of a class, or of its nearest base."""
    return next((registered[base] for base in kind.__mro__ if base in registered), None) if registered else None


def is_in(hint: object) -> bool:
    """Whether an annotation names a class that has a converter."""
    kind = get_origin(hint) or hint
    return (isinstance(kind, type) and find(kind) is not None) or any(map(is_in, get_args(hint)))


def refusal(kind: type) -> TypeError:
    """Returns the error for a class that has no JSON form."""
    if any((base.__module__, base.__name__) == ("django.utils.functional", "Promise") for base in kind.__mro__):
        return TypeError("it is one of Django's lazy values, such as a translation; convert it with str()")
    packages = {base.__module__.partition(".")[0] for base in kind.__mro__}
    if "django" in packages and any(base.__name__ == "QuerySet" for base in kind.__mro__):
        return TypeError("it is a lazy query; pass its IDs or values, as in list(rows.values_list('pk', flat=True))")
    if hasattr(kind, "_sa_class_manager") or "sqlalchemy" in packages or "django" in packages:
        return TypeError(f"{kind.__qualname__} belongs to a database session; pass its ID, and load it in the step")
    return TypeError(
        f"{kind.__qualname__} cannot be decoded from JSON or encoded; "
        "use a dataclass or a pydantic model, or register a flotilla.converter"
    )
