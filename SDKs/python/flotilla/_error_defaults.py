"""Completes a restored exception whose class has gained attributes. Restoring does not run its constructor."""

import dis
import functools
import inspect
import itertools
import types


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
    found: dict[str, object] = {}
    loaded: list[str] = []
    for each in itertools.takewhile(lambda each: each.opcode not in dis.hasjrel, dis.get_instructions(constructor)):
        if each.opname.startswith("LOAD_FAST"):
            # From Python 3.13 on, one instruction can load two variables.
            loaded += each.argval if isinstance(each.argval, tuple) else [each.argval]
            continue
        if each.opname.startswith("STORE_FAST"):
            defaults.pop(each.argval[0] if isinstance(each.argval, tuple) else each.argval, None)
        if each.opname == "STORE_ATTR" and loaded == [each.argval, "self"] and each.argval in defaults:
            found[each.argval] = defaults[each.argval]
        loaded = []
    return {name: value for name, value in found.items() if name[0] != "_"}
