"""Django's `ValidationError`, whose attributes are not JSON: they hold lazy texts, other errors and itself."""

import contextlib
import sys
from typing import Any

from ._encoding import warn
from ._equal_values import SCALARS

#: The recorded member that stands for those attributes.
MEMBER = "$validation"
_REPLACED = ("args", "message", "error_list", "error_dict")


def _class() -> Any:
    return getattr(sys.modules.get("django.core.exceptions"), "ValidationError", ())


def _arguments(error: Any) -> list[Any]:
    params = error.params
    if not params or (type(params) is dict and SCALARS.issuperset(map(type, params.values()))):
        return [str(error.message), error.code, params]
    warn("a ValidationError comes back with its params filled into its message: they are not plain JSON")
    return [error.messages[0], error.code, None]


def evaluated(item: object) -> object:
    """Returns the string of a lazy text, and any other value unchanged."""
    lazy = getattr(sys.modules.get("django.utils.functional"), "Promise", ())
    # A lazy value has the methods of its result.
    if issubclass(type(item), lazy) and hasattr(item, "casefold"):
        with contextlib.suppress(Exception):
            return str(item)
    return item


def flattened(problem: Any, attributes: dict[str, object]) -> dict[str, object]:
    """Returns the attributes to record. Those of other exceptions are unchanged."""
    if isinstance(problem, _class()):
        # A subclass may not have called the constructor.
        with contextlib.suppress(Exception):
            kept = {name: item for name, item in attributes.items() if name not in _REPLACED}
            if hasattr(problem, "error_dict"):
                fields = {name: list(map(_arguments, errors)) for name, errors in problem.error_dict.items()}
                return kept | {MEMBER: {"fields": fields}}
            if not hasattr(problem, "message"):
                return kept | {MEMBER: {"errors": list(map(_arguments, problem.error_list))}}
            del kept["params"]
            return kept | {MEMBER: {"arguments": _arguments(problem)}}
    return attributes


def fill(blank: BaseException, recorded: object) -> None:
    """Restores the attributes that `flattened` has replaced."""
    kind = _class()
    match recorded:
        case {"fields": dict(fields)}:
            kind.__init__(blank, {name: [kind(*each) for each in errors] for name, errors in fields.items()})
        case {"errors": list(errors)}:
            kind.__init__(blank, [kind(*each) for each in errors])
        case {"arguments": list(arguments)}:
            kind.__init__(blank, *arguments)
