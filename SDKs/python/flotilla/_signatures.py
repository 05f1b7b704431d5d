"""Reads signatures and annotations. From Python 3.14, that evaluates them, although a name may not exist yet."""

import inspect
import sys
from collections.abc import Callable
from typing import Any

_LENIENT: dict[str, Any] = {}
if sys.version_info >= (3, 14):
    import annotationlib

    _LENIENT["annotation_format"] = annotationlib.Format.FORWARDREF


def signature_of(function: Callable[..., Any], follow_wrapped: bool = True) -> inspect.Signature:
    """Like `inspect.signature`. An unknown name becomes a `ForwardRef`."""
    return inspect.signature(function, follow_wrapped=follow_wrapped, **_LENIENT)


def annotations_of(declared: Any) -> dict[Any, Any]:
    """Returns a function's or a class's own annotations as they are written. An unknown name becomes a `ForwardRef`."""
    try:
        return (
            inspect.get_annotations(declared) if inspect.isclass(declared) else getattr(declared, "__annotations__", {})
        )
    except NameError:
        if sys.version_info >= (3, 14):
            return annotationlib.get_annotations(declared, format=annotationlib.Format.FORWARDREF)
        raise
