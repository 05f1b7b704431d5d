"""Numbers the tool calls in a stream of OpenAI's protocol.

Some servers give all parallel calls one index, or none. The frameworks would join them, although the application
has made a plain request.
"""

import contextlib
import dataclasses
import functools
import json
import sys
from collections.abc import AsyncGenerator
from contextvars import ContextVar
from typing import Any

_is_in_request = ContextVar("flotilla.is_in_request", default=False)


def _is_complete(arguments: str) -> bool:
    try:
        return arguments.rstrip().endswith("}") and isinstance(json.loads(arguments), dict)
    except (ValueError, RecursionError):
        return False


@dataclasses.dataclass
class _Call:
    #: The server's index, and the one that the framework gets.
    given: object
    index: int
    id: object
    name: object
    arguments: str = ""

    def ends_before(self, id: object, name: object, arguments: str) -> bool:
        """Judges a chunk with a name. Some servers repeat that in each chunk, with a new ID or without any."""
        if not (id and self.id):
            return arguments.lstrip().startswith("{") and _is_complete(self.arguments)
        is_open = self.arguments and not _is_complete(self.arguments) and not _is_complete(arguments)
        return name != self.name or not is_open


class _Calls:
    """Those of one choice."""

    def __init__(self) -> None:
        #: The one that the server has last continued comes last.
        self._calls: list[_Call] = []

    def _continued_by(self, given: object, id: object, name: object, arguments: str) -> _Call | None:
        calls = [each for each in reversed(self._calls) if each.given == given or (given is None and not name)]
        if id and (known := next((each for each in calls if each.id == id), None)):
            return known
        return None if not calls or (name and calls[0].ends_before(id, name, arguments)) else calls[0]

    def renumber(self, delta: Any) -> None:
        function = getattr(delta, "function", None) or getattr(delta, "custom", None)
        given, id = getattr(delta, "index", None), getattr(delta, "id", None)
        name, arguments = getattr(function, "name", None), getattr(function, "arguments", None)
        arguments = arguments if isinstance(arguments, str) else ""
        if call := self._continued_by(given, id, name, arguments):
            self._calls = [each for each in self._calls if each is not call]
            if id and call.id not in (None, "", id):
                delta.id = None
            call.id = call.id or id
        else:
            used = {each.index for each in self._calls}
            index = given if isinstance(given, int) and given not in used else max(used, default=-1) + 1
            call = _Call(given, index, id, name)
        self._calls.append(call)
        call.arguments += arguments
        delta.index = call.index


async def _renumbered(chunks: AsyncGenerator[Any, None]) -> AsyncGenerator[Any, None]:
    by_choice: dict[object, _Calls] = {}
    async with contextlib.aclosing(chunks):
        async for chunk in chunks:
            for choice in getattr(chunk, "choices", None) or ():
                for delta in getattr(getattr(choice, "delta", None), "tool_calls", None) or ():
                    by_choice.setdefault(getattr(choice, "index", None), _Calls()).renumber(delta)
            yield chunk


@functools.cache
def _install(stream: Any) -> None:
    read = stream.__stream__

    @functools.wraps(read)
    def read_numbered(self: Any) -> Any:
        return _renumbered(read(self)) if _is_in_request.get() else read(self)

    stream.__stream__ = read_numbered


def number_calls() -> None:
    """In a model's step: precedes the request."""
    _is_in_request.set(True)
    if stream := getattr(sys.modules.get("openai"), "AsyncStream", None):
        _install(stream)
