"""Completes a restored exception whose class has gained attributes. Restoring does not run its constructor."""

import dis
import functools
import inspect
import re
import types
from collections.abc import Iterator


def fill(problem: BaseException) -> None:
    """Gives each missing attribute the default that the constructor would have stored."""
    constructor = inspect.getattr_static(type(problem), "__init__")
    if isinstance(constructor, types.FunctionType):
        for name, default in _stored_defaults(constructor).items():
            if not hasattr(type(problem), name):
                vars(problem).setdefault(name, default)


@functools.lru_cache(maxsize=1_024)
def _stored_defaults(constructor: types.FunctionType) -> dict[str, object]:
    """Returns the defaults of the parameters that it always stores unchanged, as in `self.code = code`."""
    # `inspect.signature` would evaluate annotations, which may name what only a type checker imports.
    names = constructor.__code__.co_varnames[: constructor.__code__.co_argcount]
    defaults = dict(zip(reversed(names), reversed(constructor.__defaults__ or ()), strict=False))
    defaults |= constructor.__kwdefaults__ or {}
    stored = stored_parameters(constructor)
    return {name: value for name, value in defaults.items() if stored.get(name) == name and name[0] != "_"}


@functools.lru_cache(maxsize=1_024)
def stored_parameters(constructor: types.FunctionType) -> dict[str, str]:
    """Returns the parameter that each attribute takes unchanged, as in `self.price = amount`."""
    found: dict[str, str] = {}
    assigned: set[str] = set()
    loaded: list[str] = []
    for operation, name in _unconditional(constructor):
        if operation == "LOAD_FAST":
            loaded.append(name)
            continue
        if operation == "STORE_FAST":
            assigned.add(name)
        if operation == "STORE_ATTR" and loaded[1:] == ["self"] and loaded[0] not in assigned:
            found[name] = loaded[0]
        loaded = []
    return found


def _unconditional(function: types.FunctionType) -> Iterator[tuple[str, str]]:
    """Yields the operations before a function's first branch, with their arguments."""
    is_comprehension, skipped_until = False, 0
    for each in dis.get_instructions(function):
        if each.offset < skipped_until:
            continue
        if each.opname == "LOAD_FAST_AND_CLEAR":
            # From Python 3.12 on, the loop of a comprehension is part of the function.
            is_comprehension = True
        elif each.opname == "FOR_ITER" and is_comprehension:
            is_comprehension, skipped_until = False, each.argval
        elif each.opcode in dis.hasjrel:
            return
        else:
            # From Python 3.13 on, one instruction can load or store two variables.
            operations = re.findall("LOAD_FAST|STORE_FAST", each.opname) or [each.opname]
            yield from zip(operations, each.argval if len(operations) > 1 else [each.argval], strict=True)
