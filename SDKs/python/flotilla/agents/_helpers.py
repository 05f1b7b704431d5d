"""Points a context's helpers and callbacks at a tool's copy. They would otherwise change the workflow's own data."""

import contextlib
import copy
import functools
import inspect
import types
from collections.abc import Collection, Mapping
from typing import Any

from ._aliases import attributes_of, parts_of


def _references(helper: Any) -> dict[Any, object]:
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


class Rebound:
    """A helper that refers to copies, which are given by the IDs of their originals."""

    def __init__(self, helper: Any, copies: Mapping[int, object]) -> None:
        self._original, self._given = helper, dict[str, object]()
        new = {key: copies[id(item)] for key, item in _references(helper).items() if id(item) in copies}
        if inspect.isfunction(helper):
            cells = [types.CellType(new[n]) if n in new else cell for n, cell in enumerate(helper.__closure__ or ())]
            self.copy: Any = types.FunctionType(
                helper.__code__, helper.__globals__, None, helper.__defaults__, tuple(cells)
            )
            functools.update_wrapper(self.copy, helper)
            self.copy.__kwdefaults__ = helper.__kwdefaults__
        elif type(helper) is functools.partial:
            arguments = [new.get(place, each) for place, each in enumerate(helper.args)]
            self.copy = functools.partial(
                helper.func, *arguments, **{k: new.get(k, v) for k, v in helper.keywords.items()}
            )
        else:
            self.copy = copy.copy(helper)
            for name, item in new.items():
                object.__setattr__(self.copy, name, item)
            self._given = attributes_of(self.copy)

    def write_back(self) -> None:
        """The helper's own state stays shared."""
        for name, item in attributes_of(self.copy).items() if self._given else ():
            if name not in self._given or self._given[name] is not item:
                object.__setattr__(self._original, name, item)
