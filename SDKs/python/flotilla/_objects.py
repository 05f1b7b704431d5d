"""Durable objects: one state for each key, with a single writer."""

import contextlib
import inspect
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Generic, TypeVar, get_args, get_origin, overload

from ._annotations import Annotation
from ._codec import Codec
from ._decoding import Decoder, convert, decoder, parse
from ._encoding import encode, members_of, warn
from ._saved_values import UNDECLARED
from ._workflows import Input
from .errors import InvalidInput, Unencodable

S = TypeVar("S")
In = TypeVar("In")
Out = TypeVar("Out")


@dataclass
class State(Generic[S]):
    """The state of one key. A method changes or replaces `value`. If it raises, the change is discarded."""

    value: S


class Method(Generic[In, Out]):
    """A method of a durable object. Pass it to `Client.call` or `flotilla.call`."""

    def __init__(self, owner: "Object[Any]", function: Callable[..., Out], name: str | None) -> None:
        if inspect.iscoroutinefunction(function):
            raise TypeError(f"the method {function.__name__} cannot be async; it only computes the next state")
        self.object = owner
        self.name: str = function.__name__ if name is None else name
        #: The undecorated function.
        self.function = function
        self._input = Input(function, skipping=1)
        self._output = Annotation(function, "return")


class Object(Generic[S]):
    """A durable object. `type` decodes its state, and defaults to a method's `State[...]` or the type of `initial`."""

    def __init__(self, name: str, initial: S, *, type: object = None, version: int = 1) -> None:
        self.name = name
        self.version = version
        self._initial, self._initial_payload = initial, encode(initial)
        self._has_type = type is not None or members_of(initial) is not None
        #: A method's type comes first. States that it does not fit, as those of version 0.2.0 may not, get the other.
        self._codecs = [self._codec_of(type or (Any if initial is None else initial.__class__))]
        self._methods: dict[str, Method[Any, Any]] = {}

    def _codec_of(self, hint: object) -> Codec:
        return Codec(hint, f"the state of object {self.name}", must_decode=True)

    def _initial_json(self) -> Any:
        """Encodes the initial state like any other, once the methods have settled its type."""
        try:
            # The program may have changed the value since the declaration.
            if encode(self._initial) == self._initial_payload:
                self._initial_payload = self._check(self._initial)[0]
        except Unencodable as error:
            warn(f"before its first call, {error}")
        return parse(self._initial_payload)

    def _decode(self, state: Any) -> Any:
        for codec in self._codecs[:-1]:
            with contextlib.suppress(ValueError):
                return convert(codec.decode, state)
        return self._codecs[-1].decode(state)

    def _check(self, state: object) -> tuple[bytes, bool]:
        if len(self._codecs) > 1:
            try:
                convert(self._codecs[0].decode, parse(encode(state)))
            except ValueError:
                return self._codecs[-1].check(state)
        return self._codecs[0].check(state)

    def _adopt_type(self, function: Callable[..., Any]) -> None:
        """Takes the type of a method's state, if the initial value fits it. `{}` says nothing about its keys."""
        code = getattr(inspect.unwrap(function), "__code__", None)
        hint = Annotation(function, code.co_varnames[0] if code and code.co_varnames else None).lenient.hint
        if get_origin(hint) is State and (declared := get_args(hint)[0]) is not Any:
            with contextlib.suppress(ValueError, TypeError):
                convert(decoder(declared), parse(self._initial_payload))
                self._codecs.insert(0, self._codec_of(declared))
                self._has_type = True

    @overload
    def method(self, function: Callable[[State[S], In], Out], /, *, name: str | None = None) -> Method[In, Out]: ...
    @overload
    def method(self, function: Callable[[State[S]], Out], /, *, name: str | None = None) -> Method[None, Out]: ...
    def method(self, function: Callable[..., Out], /, *, name: str | None = None) -> Method[Any, Out]:
        """Declares a method: a short function of a `State` and at most one input."""
        method: Method[Any, Out] = Method(self, function, name)
        if self._methods.setdefault(method.name, method) is not method:
            raise ValueError(f"the object {self.name} already has a method {method.name}")
        if not self._has_type:
            self._adopt_type(function)
        return method

    def _invoke(self, name: str, payload: bytes) -> bytes:
        if not name:
            # The engine compares this with the recorded state.
            return encode(convert(self._decode, parse(payload)))
        method, given = self._methods[name], parse(payload)
        state = State(convert(self._decode, given["state"]))
        output = method.function(state, *method._input.arguments(given["input"], f"{self.name}.{name}"))
        payload, is_exact = self._check(state.value)
        if not is_exact:
            # Members that the type lacks would later look like a change of the code.
            payload = self._check(convert(self._decode, parse(payload)))[0]
        return b'{"state":%b,"output":%b}' % (payload, method._output.lenient.encode(output))


def identify_method(method: Method[Any, Any] | str, returns: object) -> tuple[str, int | None, str, Decoder]:
    """Returns the object's name and version, the method's name, and the decoder of its output."""
    if isinstance(method, Method):
        return method.object.name, method.object.version, method.name, method._output.decode
    owner, _, name = method.rpartition(".") if isinstance(method, str) else ("", "", "")
    if not owner:
        raise InvalidInput(f"expected a method of an Object, or a name such as 'counter.add', not {method!r}")
    return owner, None, name, decoder(returns)


def method_codec(method: Method[Any, Any] | str) -> Codec:
    """Returns the type of a method's input, if this process knows it."""
    return method._input.annotation.lenient if isinstance(method, Method) else UNDECLARED
