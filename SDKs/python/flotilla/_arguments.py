"""Several arguments as one JSON object. It decodes as a dataclass, so the rules for fields and their defaults apply."""

import contextlib
import copy
import dataclasses
import functools
import inspect
from collections.abc import Callable, Mapping
from typing import Any

from ._annotations import Annotation
from ._codec import Codec
from ._decoding import Decoder, decoder
from ._encoding import encode, members_of
from ._signatures import signature_of

_VARIADIC = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)


def needs_copies(default: object, function: Callable[..., Any]) -> bool:
    """Whether a default is data that only its parameter names. Code may compare a named one with `is`."""
    with contextlib.suppress(Exception):
        if isinstance(default, list | dict | set) or members_of(default) is not None:
            inner = inspect.unwrap(function)
            named = list(inner.__globals__.values())
            for cell in inner.__closure__ or ():
                with contextlib.suppress(ValueError):
                    named.append(cell.cell_contents)
            return all(each is not default for each in named) and copy.deepcopy(default) == default
    return False


class _ByName(Codec):
    """Encodes a dict of arguments, each by its own annotation."""

    def __init__(self, annotations: Mapping[str, Annotation]) -> None:
        super().__init__(Any)
        self._annotations = annotations

    def encode(self, value: Any, is_internal: bool = False) -> bytes:
        members = ((encode(name), self._annotations[name].lenient.encode(value[name], is_internal)) for name in value)
        return b"{%b}" % b",".join(b"%b:%b" % member for member in members)

    def plain_input(self, value: Any) -> Any:
        return {name: self._annotations[name].lenient.plain_input(item) for name, item in value.items()}


class Arguments:
    """The named parameters of a workflow, an update or a query."""

    def __init__(self, function: Callable[..., Any], owner: str) -> None:
        self._function = function
        self._owner = owner
        parameters = signature_of(function).parameters.values()
        named = [each for each in parameters if each.kind not in _VARIADIC]
        self.takes_any_keyword = any(each.kind is each.VAR_KEYWORD for each in parameters)
        self._signature = inspect.Signature(named)
        self.annotations = {each.name: Annotation(function, each.name) for each in named}
        self.codec: Codec = _ByName(self.annotations)

    def bind(self, /, *args: object, **kwargs: object) -> dict[str, Any]:
        """Returns arguments by name. It omits defaults, so that a new parameter does not change a recorded call."""
        try:
            return dict(self._signature.bind(*args, **kwargs).arguments)
        except TypeError as error:
            raise TypeError(f"the arguments of {self._owner} do not fit: {error}") from None

    def unknown(self, given: dict[str, Any] | None) -> list[str]:
        """Returns the members of parsed JSON that no parameter takes."""
        return sorted((given or {}).keys() - self.annotations.keys())

    def sent(self, bound: dict[str, Any] | None, input: object) -> dict[str, Any]:
        """Returns the arguments of a request, which only `bind` can give."""
        if input is not None:
            raise TypeError(f"{self._owner} takes its arguments through .bind(...), and no input beside them")
        named = self.bind() if bound is None else bound
        for name in named:
            if self._signature.parameters[name].default is not inspect.Parameter.empty:
                # This raises for a parameter that the receiver does not read.
                _ = self.annotations[name].codec
        return named

    @functools.cached_property
    def decode(self) -> Decoder:
        """Raises `TypeError` if the annotation of a required parameter cannot decode."""
        fields = []
        for name, parameter in self._signature.parameters.items():
            try:
                fields.append((name, self.annotations[name].codec.hint, self._field(parameter.default)))
            except TypeError:
                # A default may be a dependency, such as a client.
                if parameter.default is parameter.empty:
                    raise
        decode = decoder(dataclasses.make_dataclass(self._owner, fields, kw_only=True))
        return lambda given: decode({} if given is None else given)

    def _field(self, default: Any) -> Any:
        if default is inspect.Parameter.empty:
            return dataclasses.field()
        if needs_copies(default, self._function):
            return dataclasses.field(default_factory=lambda: copy.deepcopy(default))
        if type(default).__hash__ is None:
            return dataclasses.field(default_factory=lambda: default)
        return dataclasses.field(default=default)

    def call(self, function: Callable[..., Any], decoded: object, order: list[str] | None = None) -> Any:
        """Calls a function with the arguments that `decode` has returned. `order` names the positional ones."""
        bound = self._signature.bind_partial()
        bound.arguments.update(vars(decoded))
        bound.apply_defaults()
        if order is None:
            return function(*bound.args, **bound.kwargs)
        positional = [bound.arguments.pop(name) for name in order]
        return function(*positional, **bound.arguments)

    def check(self, function: Callable[..., Any]) -> list[str]:
        """Returns the `order` with which `call` fits a function, or raises `TypeError`."""
        order = [name for name, each in self._signature.parameters.items() if each.kind is not each.KEYWORD_ONLY]
        try:
            # A built-in function may have no signature.
            with contextlib.suppress(ValueError):
                signature = signature_of(function)
                kinds = {name: each.kind for name, each in signature.parameters.items()}
                order = [name for name in order if kinds.get(name) is not inspect.Parameter.KEYWORD_ONLY]
                positional = [name for name, kind in kinds.items() if kind <= inspect.Parameter.POSITIONAL_OR_KEYWORD]
                for position, name in enumerate(positional):
                    if name in order and order.index(name) != position:
                        raise TypeError(f"{name!r} is out of place in the declared order ({', '.join(order)})")
                if inspect.Parameter.VAR_POSITIONAL not in kinds.values():
                    del order[len(positional) :]
                signature.bind(*order, **{name: None for name in self.annotations if name not in order})
        except TypeError as error:
            raise TypeError(f"{function!r} does not take the arguments of {self._owner}: {error}") from None
        return order
