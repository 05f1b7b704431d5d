"""Notices the changes that a tool makes to the arguments of a direct call. Its caller would see them in LangChain."""

import dataclasses
from collections.abc import Callable

from pydantic import BaseModel

from .._differences import walk
from .._encoding import warn
from ..errors import WrongState
from ._aliases import copied
from ._context import unchangeable


class ArgumentCopies:
    """Those of one attempt."""

    def __init__(self, tool: str) -> None:
        self._tool, self._checks = tool, list[tuple[object, Callable[[], None]]]()

    def copy(self, name: str, given: object) -> object:
        """An object without JSON is shared."""
        if (own := copied(given, {})) is not given:
            own, check = unchangeable(own, f"argument '{name}' of tool '{self._tool}'", "return the new value")
            self._checks.append((own, check))
        return own

    def check(self, result: object) -> None:
        """Refuses the change of an object that the tool does not return. Validators often edit plain data."""
        for own, check in self._checks:
            try:
                check()
            except WrongState as problem:
                if any(part is own for _, part in walk(result)):
                    continue
                if any(isinstance(part, BaseModel) or dataclasses.is_dataclass(part) for _, part in walk(own)):
                    raise
                warn(str(problem))
