"""Numbers the tool calls in a stream of OpenAI's protocol.

Some servers give all parallel calls one index, or none. The frameworks would join them, although the application
has made a plain request.
"""

import collections
import contextlib
import dataclasses
import functools
import json
import sys
from collections.abc import AsyncGenerator
from contextvars import ContextVar
from typing import Any

from ._chunks import regular

_is_in_request = ContextVar("flotilla.is_in_request", default=False)


def _function_of(delta: Any) -> Any:
    return getattr(delta, "function", None) or getattr(delta, "custom", None)


def _deltas_in(chunk: Any) -> list[tuple[object, Any]]:
    """Returns the parts of tool calls, with the indexes of their choices."""
    return [
        (getattr(choice, "index", None), delta)
        for choice in getattr(chunk, "choices", None) or ()
        for delta in getattr(getattr(choice, "delta", None), "tool_calls", None) or ()
    ]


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

    def ends_before(self, id: object, name: object, arguments: str, is_repeated: bool) -> bool:
        """Judges a chunk with a name. Some servers repeat that in each chunk, with a new ID or without any."""
        if not (id and self.id):
            return arguments.lstrip().startswith("{") and _is_complete(self.arguments)
        # After a call without arguments, only the next part shows whether a part starts another call.
        latest = self.arguments or (arguments if is_repeated else "")
        return name != self.name or not latest or _is_complete(latest)


class _Calls:
    """Those of one choice."""

    def __init__(self) -> None:
        #: The one that the server has last continued comes last.
        self._calls: list[_Call] = []

    def _continued_by(self, given: object, id: object, name: object, arguments: str, is_repeated: bool) -> _Call | None:
        calls = [each for each in reversed(self._calls) if each.given == given or (given is None and not name)]
        if id and (known := next((each for each in calls if each.id == id), None)):
            return known
        return None if not calls or (name and calls[0].ends_before(id, name, arguments, is_repeated)) else calls[0]

    def is_doubtful(self, delta: Any) -> bool:
        """Whether a part has a name and a new ID, but a used index."""
        ids = [each.id for each in self._calls if each.given == getattr(delta, "index", None)]
        return bool(ids and getattr(_function_of(delta), "name", None)) and getattr(delta, "id", None) not in ids

    def renumber(self, delta: Any, following: Any) -> None:
        function = _function_of(delta)
        given, id = getattr(delta, "index", None), getattr(delta, "id", None)
        name, arguments = getattr(function, "name", None), getattr(function, "arguments", None)
        arguments = arguments if isinstance(arguments, str) else ""
        is_repeated = name == getattr(_function_of(following), "name", None)
        if call := self._continued_by(given, id, name, arguments, is_repeated):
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
    """Reads the rest of the stream first if only later parts can explain one."""
    by_choice = collections.defaultdict[object, _Calls](_Calls)
    async with contextlib.aclosing(chunks):
        async for chunk in chunks:
            is_doubtful = any(by_choice[choice].is_doubtful(delta) for choice, delta in _deltas_in(chunk))
            held = [chunk, *[each async for each in chunks]] if is_doubtful else [chunk]
            parts = [
                (choice, getattr(delta, "index", None), delta) for each in held for choice, delta in _deltas_in(each)
            ]
            for place, (choice, index, delta) in enumerate(parts):
                later = (parts[each] for each in range(place + 1, len(parts)))
                by_choice[choice].renumber(
                    delta, next((each[2] for each in later if each[:2] == (choice, index)), None)
                )
            for each in held:
                yield each


@functools.cache
def _install(stream: Any) -> None:
    read = stream.__stream__

    @functools.wraps(read)
    def read_mended(self: Any) -> Any:
        return _renumbered(regular(read(self))) if _is_in_request.get() else read(self)

    stream.__stream__ = read_mended


def mend_stream() -> None:
    """In a model's step: makes the next request's chunks regular, and numbers their calls."""
    _is_in_request.set(True)
    if stream := getattr(sys.modules.get("openai"), "AsyncStream", None):
        _install(stream)
