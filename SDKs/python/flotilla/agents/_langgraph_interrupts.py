"""Records what an answer to an interrupt refers to: its ID, its node's input, its value, and the calls of a review.

IDs derive from step numbers, which shift if a deploy adds a node or middleware.
"""

import collections
import dataclasses
import dis
import functools
import itertools
import re
import sys
import traceback
import types
from collections.abc import Iterable
from typing import Any
from uuid import uuid4

from langchain_core.messages import AIMessage
from langgraph.errors import GraphInterrupt
from langgraph.types import Interrupt

from .._execution import required
from ._approvals import record_answer
from ._calls import refuse
from ._decisions import decisions
from ._langgraph_inputs import digest_of_member, members_of
from ._langgraph_sends import Branches
from ._replay import digest, is_undone, local, retried_failures

_FRAMES_MAX = 4
#: The prefixes of the packages whose functions an upgrade may rename, besides Python's own.
_LIBRARIES = ("langgraph", "langchain", "langsmith", "flotilla")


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


def _subject(state: object, own: Interrupt) -> list[str]:
    """Returns the digests of its node's input and of its value."""
    members = {name: digest_of_member(item) for name, item in members_of(state).items()}
    return [digest(members), digest_of_member(own.value)]


@functools.lru_cache(maxsize=256)
def _calls(caller: types.CodeType, name: str) -> int:
    return sum(each.argval == name and "LOAD" in each.opname for each in dis.get_instructions(caller))


def _is_of_library(frame: types.FrameType) -> bool:
    package = str(frame.f_globals.get("__name__")).partition(".")[0]
    return package in sys.stdlib_module_names or package.startswith(_LIBRARIES)


def _source(task: Any, raised: GraphInterrupt) -> list[str]:
    """Stands for the code that asks: for its nodes and innermost functions, and for how often each calls the next."""
    frames = [frame for frame, _ in traceback.walk_tb(raised.__traceback__)][-_FRAMES_MAX:]
    stack = [each.f_code for each in frames]
    nodes = re.findall(r"([^|:]+):", task.config["configurable"].get("checkpoint_ns", ""))
    own = [each.f_code.co_name for each in frames if not _is_of_library(each)]
    calls = [(each.co_name, _calls(each, callee.co_name)) for each, callee in itertools.pairwise(stack)]
    return [digest([task.name, nodes, own]), digest(calls)]


@dataclasses.dataclass
class _Question:
    interrupt: Interrupt
    thread: str
    source: list[str]
    subject: list[str]
    made_calls: str
    branches: Branches

    def replaces(self, source: list[str], value: str) -> bool:
        """Two nodes may ask with equal values. A function with another value and more calls has likely added one."""
        return source[0] != self.source[0] or (source != self.source and value != self.subject[1])


class InterruptIDs:
    """The IDs of one execution, and those that the first execution had in their place."""

    def __init__(self) -> None:
        #: Both have the threads of the IDs.
        self._own: dict[str, str] = {}
        self._first: dict[str, str] = {}
        self._unrecorded: list[_Question] = []
        #: The digest of the latest value of each ID. The interrupts of one node share theirs.
        self._values: dict[str, str] = {}
        #: By thread and ID, the digests of the interrupts that wait for an answer.
        self._pending = collections.defaultdict[str, dict[str, str]](dict)
        #: The digests of the inputs and values that have differed from their record, and those of the records.
        self._changed, self._former = set[str](), set[str]()

    def note(self, task: Any, raised: GraphInterrupt) -> None:
        """Takes the interrupts of a node. The nodes around a nested graph raise them again."""
        thread, state = thread_of(task.config), task.input
        for each in raised.args[0]:
            value = digest_of_member(each.value)
            self._pending[thread][each.id] = _reviewed(each.value) or value
            if self._values.get(each.id) != value:
                self._values[each.id] = value
                self._own.setdefault(each.id, thread)
                source, subject = _source(task, raised), _subject(state, each)
                self._unrecorded.append(
                    _Question(each, self._own[each.id], source, subject, _made_calls(state), Branches(task.config))
                )

    async def record(self) -> None:
        """Precedes each output of a graph, which may show an ID to a user."""
        while self._unrecorded:
            own = self._unrecorded.pop(0)
            is_displacing = await self._takes_place_of_another(own)
            calls = _reviewed(own.interrupt.value)
            if calls and await decisions().fixed(f"review {own.made_calls}", calls) != calls:
                required("a graph").doubt(
                    "a review now covers other tool calls than those that its reviewer has seen; "
                    "finish this run on the former code, or fork it from the model request that made the calls"
                )
            key = f"subject {digest([own.thread, own.interrupt.id])}"
            recorded, marks, source, was_displacing = await decisions().fixed(
                key, [own.subject, own.branches.marks(), own.source, is_displacing]
            )
            if own.branches.replace_others(marks):
                required("a graph").doubt(
                    "an interrupt has the ID that one of another branch has had, and would get its answer; "
                    "send the same branches in their first order, which a set does not keep"
                )
            if was_displacing or own.replaces(source, recorded[1]):
                required("a graph").doubt(
                    "an interrupt has taken the place of one from another node or function, and would get the answer "
                    "to that; accept only a rename, and otherwise guard the change with flotilla.patched, or roll back"
                )
            else:
                self._compare(own.subject, recorded, is_review=calls is not None)

    async def _takes_place_of_another(self, own: _Question) -> bool:
        """A resumption without an ID answers whichever interrupt its thread has."""
        question, nonce = [own.source, own.subject[1]], uuid4().hex[:8]
        members = [own.interrupt.id, own.thread, question, required("a graph").time(), len(retried_failures())]
        first, thread, overall, time, retries = await decisions().fixed("interrupt", members)
        self._first[first] = thread
        in_thread, recorded_nonce = await decisions().fixed(f"interrupt {own.thread}", [question, nonce])
        if recorded_nonce != nonce:
            return own.replaces(*in_thread)
        # A thread's ID may be random.
        return own.replaces(*overall) and not is_undone(time, retries)

    def _compare(self, subject: list[str], recorded: list[str], is_review: bool) -> None:
        """A deploy may edit the input, or the wording of a review, but not to that of another interrupt."""
        changes = [(new, old) for new, old in zip(subject, recorded, strict=True) if new != old]
        self._changed.update(new for new, _ in changes)
        self._former.update(old for _, old in changes)
        if len(changes) == len(subject) or (changes and self._changed & self._former):
            required("a graph").doubt(
                "an interrupt has another value or input than when it was shown, so its answer could be meant for "
                "another one; look for a deploy, a clock, a random value or a loop over a set"
            )
        elif subject[1] != recorded[1]:
            change = "an interrupt has another value than when it was shown, and gets the answer to the former one"
            # A fork accepts its history, and gets only the warning.
            required("a graph").suspect(change)
            if not is_review:
                required("a graph").doubt(
                    f"{change}; that suits an edit of its wording or a redone step, but not another question"
                )

    async def record_answers(self, thread: str, answers: object) -> None:
        """Precedes a resumption. Answers without IDs go to whichever interrupt waits."""
        pending = self._pending[thread]
        addressed = [each for each in pending if isinstance(answers, dict) and each in answers]
        for each in addressed or [*pending]:
            await record_answer(pending.pop(each))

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
