"""The arguments of a direct call of a tool."""

import dataclasses
from collections.abc import Callable

from pydantic import BaseModel

from .._differences import walk
from .._encoding import warn
from ..errors import WrongState
from ._aliases import copied
from ._members import unchangeable


def without_message_ids(plain: object) -> object:
    """Drops the generated IDs of the messages in JSON, because a node that runs again draws other ones."""
    if not isinstance(plain, dict):
        return [*map(without_message_ids, plain)] if isinstance(plain, list) else plain
    is_generated = {"content", "type"} <= plain.keys() and str(plain.get("id")).startswith("lc_")
    return {key: without_message_ids(item) for key, item in plain.items() if not (is_generated and key == "id")}


class ArgumentCopies:
    """Those of one attempt. Outside a workflow, the caller would see the tool's changes."""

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
