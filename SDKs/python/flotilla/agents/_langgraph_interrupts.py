"""Records what an answer to an interrupt refers to: its ID, its node's input, its value, and the calls of a review.

IDs derive from step numbers, which shift if a deploy adds a node or middleware.
"""

from collections.abc import Iterable
from typing import Any

from langchain_core.messages import AIMessage
from langgraph.types import Interrupt

from .._execution import required
from ._calls import refuse
from ._decisions import decisions
from ._langgraph_inputs import digest_of_member, members_of
from ._langgraph_sends import Branches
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


def _subject(state: object, interrupt: Interrupt) -> list[str]:
    """Returns the digests of its node's input and of its value."""
    members = {name: digest_of_member(item) for name, item in members_of(state).items()}
    return [digest(members), digest_of_member(interrupt.value)]


class InterruptIDs:
    """The IDs of one execution, and those that the first execution had in their place."""

    def __init__(self) -> None:
        #: Both have the threads of the IDs.
        self._own: dict[str, str] = {}
        self._first: dict[str, str] = {}
        self._unrecorded: list[tuple[str, list[str], Branches, Interrupt]] = []
        #: The digests of the inputs and values that have differed from their record, and those of the records.
        self._changed, self._former = set[str](), set[str]()

    def note(self, config: Any, state: object, interrupts: Iterable[Interrupt]) -> None:
        """Takes those of a node, and its input."""
        new = [each for each in interrupts if each.id not in self._own]
        self._own.update((each.id, thread_of(config)) for each in new)
        self._unrecorded += [(_made_calls(state), _subject(state, each), Branches(config), each) for each in new]

    async def record(self) -> None:
        """Precedes each output of a graph, which may show an ID to a user."""
        while self._unrecorded:
            made, subject, branches, own = self._unrecorded.pop(0)
            first, thread = await decisions().fixed("interrupt", [own.id, self._own[own.id]])
            self._first[first] = thread
            if (calls := _reviewed(own.value)) and await decisions().fixed(f"review {made}", calls) != calls:
                required("a graph").doubt(
                    "a review now covers other tool calls than those that its reviewer has seen; "
                    "finish this run on the former code, or fork it from the model request that made the calls"
                )
            key = f"subject {digest([self._own[own.id], own.id])}"
            recorded, marks = await decisions().fixed(key, [subject, branches.marks()])
            if branches.replace_others(marks):
                required("a graph").doubt(
                    "an interrupt has the ID that one of another branch has had, and would get its answer; "
                    "send the same branches in their first order, which a set does not keep"
                )
            self._compare(subject, recorded)

    def _compare(self, subject: list[str], recorded: list[str]) -> None:
        """A deploy may edit either the input or the value, but not to that of another interrupt."""
        changes = [(new, old) for new, old in zip(subject, recorded, strict=True) if new != old]
        self._changed.update(new for new, _ in changes)
        self._former.update(old for _, old in changes)
        if len(changes) == len(subject) or (changes and self._changed & self._former):
            required("a graph").doubt(
                "an interrupt has another value or input than when it was shown, so its answer could be meant for "
                "another one; look for a deploy, a clock, a random value or a loop over a set"
            )

    def check(self, thread: str, answered: Iterable[str]) -> None:
        """LangGraph would drop an answer to an ID that it does not know in this thread."""
        for each in answered:
            if each in self._first and (each not in self._own or self._first[each] == thread != self._own[each]):
                refuse(
                    f"a deploy or the order of a set has changed the ID of interrupt '{each}'; "
                    "finish this run on the former code"
                )


def thread_of(config: Any) -> str:
    return digest(str(config["configurable"].get("thread_id")))


def interrupt_ids() -> InterruptIDs:
    """Returns those of the running execution."""
    return local("interrupt IDs", InterruptIDs)
