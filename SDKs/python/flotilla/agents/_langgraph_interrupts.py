"""Records what an answer to an interrupt refers to: its ID, and the calls of a review.

IDs derive from step numbers, which shift if a deploy adds a node or middleware.
"""

from collections.abc import Iterable

from langchain_core.messages import AIMessage
from langgraph.types import Interrupt

from .._execution import required
from ._calls import refuse
from ._decisions import decisions
from ._replay import digest, local


def _reviewed(value: object) -> str | None:
    """Identifies the calls that `HumanInTheLoopMiddleware` asks about. Its answers match them by position."""
    match value:
        case {"action_requests": [*actions]}:
            return digest([[each.get("name"), each.get("args")] for each in actions if isinstance(each, dict)])
    return None


def _made_calls(state: object) -> str:
    """Identifies the model's latest calls. Unlike a thread's ID, they are recorded."""
    messages = state.get("messages") if isinstance(state, dict) else None
    answers = (each for each in reversed(messages if isinstance(messages, list) else []) if isinstance(each, AIMessage))
    return digest(next((each.tool_calls for each in answers), None))


class InterruptIDs:
    """The IDs of one execution, and those that the first execution had in their place."""

    def __init__(self) -> None:
        self._own: set[str] = set()
        self._first: set[str] = set()
        self._unrecorded: list[tuple[str, Interrupt]] = []

    def note(self, state: object, interrupts: Iterable[Interrupt]) -> None:
        """Takes those of a node, and its input."""
        new = [each for each in interrupts if each.id not in self._own]
        self._own.update(each.id for each in new)
        self._unrecorded += [(_made_calls(state), each) for each in new]

    async def record(self) -> None:
        """Precedes each output of a graph, which may show an ID to a user."""
        while self._unrecorded:
            made, own = self._unrecorded.pop(0)
            self._first.add(await decisions().fixed("interrupt", own.id))
            if (calls := _reviewed(own.value)) and await decisions().fixed(f"review {made}", calls) != calls:
                required("a graph").doubt(
                    "a review now covers other tool calls than those that its reviewer has seen; "
                    "finish this run on the former code, or fork it from the model request that made the calls"
                )

    def check(self, answered: Iterable[str]) -> None:
        """LangGraph would drop an answer to an ID that it does not know."""
        for each in answered:
            if each in self._first and each not in self._own:
                refuse(f"a deploy has changed the ID of interrupt '{each}'; finish this run on the former code")


def interrupt_ids() -> InterruptIDs:
    """Returns those of the running execution."""
    return local("interrupt IDs", InterruptIDs)
