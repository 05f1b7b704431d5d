"""Points a context's helpers and callbacks at a tool's copy. They would otherwise change the workflow's own data."""

import contextlib
import functools
import inspect
import types
from collections.abc import Collection, Mapping
from typing import Any

from ._aliases import attributes_of, parts_of


def _references(helper: Any) -> dict[Any, object]:
    if inspect.ismethod(helper):
        return _references(helper.__self__)
    if inspect.isfunction(helper):
        found = {}
        for place, cell in enumerate(helper.__closure__ or ()):
            with contextlib.suppress(ValueError):
                found[place] = cell.cell_contents
        return found
    if type(helper) is functools.partial:
        return dict(enumerate(helper.args)) | helper.keywords
    return (
        attributes_of(helper)
        if parts_of(helper) is None and not inspect.isclass(helper) and not inspect.ismodule(helper)
        else {}
    )


def refers_to(helper: object, ids: Collection[int]) -> bool:
    """Whether a function or an object of a plain class holds one of these objects."""
    return any(id(each) in ids for each in _references(helper).values())


def rebound(helper: Any, copies: Mapping[int, object]) -> Any:
    """Returns a helper that refers to copies, which are given by the IDs of their originals."""
    if inspect.ismethod(helper):
        return types.MethodType(helper.__func__, rebound(helper.__self__, copies))
    new = {key: copies[id(item)] for key, item in _references(helper).items() if id(item) in copies}
    if inspect.isfunction(helper):
        cells = tuple(types.CellType(new[n]) if n in new else cell for n, cell in enumerate(helper.__closure__ or ()))
        function = types.FunctionType(helper.__code__, helper.__globals__, None, helper.__defaults__, cells)
        function.__kwdefaults__ = helper.__kwdefaults__
        return functools.update_wrapper(function, helper)
    if type(helper) is functools.partial:
        arguments = [new.get(place, each) for place, each in enumerate(helper.args)]
        return functools.partial(helper.func, *arguments, **{k: new.get(k, v) for k, v in helper.keywords.items()})

    def attribute(name: str) -> property:
        def assign(_: object, value: object) -> None:
            new.pop(name, None)
            setattr(helper, name, value)

        return property(lambda _: new[name] if name in new else getattr(helper, name), assign)

    # The helper's own state stays shared, because other calls and runs may use it meanwhile.
    view: Any = object.__new__(
        type(type(helper).__name__, (type(helper),), {name: attribute(name) for name in attributes_of(helper)})
    )
    view.__dict__ = getattr(helper, "__dict__", {})
    return view


def release_copies(helper: Any, originals: Mapping[int, object]) -> None:
    """Follows a call. A helper may have kept a part of the tool's copy, which is discarded."""
    holder = helper.__self__ if inspect.ismethod(helper) else helper
    for name, item in attributes_of(holder).items():
        if id(item) in originals:
            object.__setattr__(holder, name, originals[id(item)])
