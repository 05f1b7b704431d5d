"""Resolves the annotations of functions."""

import contextlib
import inspect
import sys
import types
import typing
from collections import abc
from collections.abc import Callable
from typing import Any, get_args, get_origin

from ._codec import ANY, Codec
from ._decoding import Decoder
from ._signatures import annotations_of


async def _async_placeholder() -> None: ...


def _placeholder() -> None: ...


def _is_placeholder(function: object) -> bool:
    """Whether a function's whole code is `...`, so that it returns None whatever its annotation says."""
    code = getattr(function, "__code__", None)
    empty = (_placeholder.__code__, _async_placeholder.__code__)
    return code is not None and any((code.co_code, code.co_consts) == (each.co_code, each.co_consts) for each in empty)


def _with_self(hint: Any, owner: type) -> Any:
    """Replaces `Self`. An annotation without it keeps its identity."""
    if hint is typing.Self:
        return owner
    arguments = tuple(_with_self(each, owner) for each in get_args(hint))
    if arguments == get_args(hint):
        return hint
    origin: Any = typing.Union if get_origin(hint) is types.UnionType else get_origin(hint)
    return origin[arguments]


class Annotation:
    """One annotation of a function. It is resolved at first use, since it may name a class that is defined later."""

    def __init__(self, function: Callable[..., Any], name: str | None, is_called: bool = True) -> None:
        self._is_called = is_called
        self._function = inspect.unwrap(function)
        self._name = name
        self._codec: Codec | None = None
        self._has_self = False
        self._by_owner: dict[type, Codec] = {}
        self._locals: dict[str, Any] = {}
        if "<locals>" in getattr(function, "__qualname__", "") and isinstance(self._written(), str):
            frame: types.FrameType | None = sys._getframe(1)
            while frame and frame.f_globals.get("__package__") == __package__:
                frame = frame.f_back
            self._locals = dict(frame.f_locals) if frame else {}

    def _written(self) -> object:
        return annotations_of(self._function).get(self._name, Any)

    @property
    def decode(self) -> Decoder:
        """The annotation's decoder. Raises `TypeError` if it cannot have one."""
        return self.codec.decode

    def codec_of_call(self, function: object, args: tuple[Any, ...]) -> Codec:
        """Like `codec`, for a result in which `Self` is the class that a method is called on."""
        codec = self.codec
        if not self._has_self or (receiver := getattr(function, "__self__", args[0] if args else None)) is None:
            return codec
        owner = receiver if isinstance(receiver, type) else type(receiver)
        if owner not in self._by_owner:
            # A class without a decoder stays plain JSON, as in version 0.2.0.
            with contextlib.suppress(TypeError):
                codec = Codec(_with_self(codec.hint, owner), f"the result of {self._function.__qualname__}")
            self._by_owner[owner] = codec
        return self._by_owner[owner]

    def warn(self) -> None:
        """Logs what cannot survive of this type: now, or at first use if it names a class that is defined later."""
        if self._written() not in (Any, None, str, int, bool):
            _ = self.lenient

    @property
    def lenient(self) -> Codec:
        """For code that only encodes, and so works without an annotation that can decode."""
        try:
            return self.codec
        except Exception:
            return ANY

    @property
    def codec(self) -> Codec:
        """Raises `TypeError` if the annotation cannot decode."""
        if self._codec is None:
            try:
                holder = types.SimpleNamespace(__annotations__={"value": self._written()})
                scope = getattr(self._function, "__globals__", {})
                hint = typing.get_type_hints(holder, scope, self._locals, include_extras=True)["value"]
            except NameError as error:
                raise TypeError(
                    f"an annotation of {self._function.__qualname__} is needed to decode values, but {error}; "
                    "import that name at run time"
                ) from None
            if get_origin(hint) in (abc.Awaitable, abc.Coroutine):
                hint = get_args(hint)[-1]
            if self._name == "return" and self._is_called and _is_placeholder(self._function):
                hint = None
            owner = getattr(self._function, "__qualname__", type(self._function).__qualname__)
            what = f"the {'result' if self._name == 'return' else 'input'} of {owner}"
            self._has_self = _with_self(hint, object) is not hint
            self._codec, self._locals = Codec(hint, what, is_input=self._name != "return"), {}
            self._codec.is_foreign = _is_placeholder(self._function)
        return self._codec
