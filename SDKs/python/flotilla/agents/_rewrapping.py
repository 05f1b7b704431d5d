"""Code may wrap one model or server in each run, and a replay does so again."""

import functools
import types

from .._steps import Retry
from ..errors import InvalidInput


def _comparable(option: object) -> object:
    """Each execution of a lambda expression makes another function."""
    if isinstance(option, Retry):
        return [*map(_comparable, vars(option).values())]
    if isinstance(option, functools.partial):
        return _comparable(option.func), option.args, option.keywords
    if isinstance(option, types.MethodType):
        return option.__func__, option.__self__
    if isinstance(option, types.FunctionType):
        return option.__code__, option.__closure__, option.__defaults__, option.__kwdefaults__
    return option


def check_same_options(subject: str, former: tuple[object, ...], given: tuple[object, ...]) -> None:
    """Precedes the return of an object that is wrapped already."""
    if [*map(_comparable, former)] != [*map(_comparable, given)]:
        raise InvalidInput(f"{subject} is wrapped already with other options; create another one for these")
