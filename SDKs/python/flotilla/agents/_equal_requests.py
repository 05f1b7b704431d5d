"""Finds the record of a request among those with the same messages, such as one prompt for each customer.

They match by order, so that a deploy may edit a system prompt. An operator's retry can add requests before recorded
ones. So where it has undone a failure, they match by their details: the model, the system prompt and the context.
"""

import asyncio
import dataclasses
import itertools
from typing import Any
from uuid import uuid4

from .._encoding import warn
from .._execution import required
from ._agent_runs import current_agent
from ._aliases import parts_of
from ._captures import captured
from ._decisions import decisions
from ._members import encoded_members, public_members
from ._replay import digest, is_undone, local, retried_failures
from ._subjects import HINT_DIGITS, HINTS_MAX, SECRET, scalars_of, warn_of_context

_OTHER = "if it is another one, as for the customer whose work is redone"
_EDITED = "if a deploy, a clock or a random value has caused the difference"


@dataclasses.dataclass
class _Call:
    #: Stands for the model, its options, the system prompt and the tools.
    prompt: str
    context: str = ""
    #: The same, with the first content of its members. Agents may change what they share with later ones.
    first_context: str = ""
    #: How many retries the run had had.
    retries: int = dataclasses.field(default_factory=lambda: len(retried_failures()))
    time: float = dataclasses.field(default_factory=lambda: required("an agent").time())
    #: The short digests of values that may name a customer, but may also be rotated, or change with a restart.
    hints: dict[str, str] = dataclasses.field(default_factory=dict)
    #: Shows whether this execution has made the record.
    nonce: str = dataclasses.field(default_factory=lambda: uuid4().hex[:8])

    async def recorded(self, key: str) -> "_Call":
        return _Call(*await decisions().fixed(key, dataclasses.astuple(self)))

    @property
    def details(self) -> tuple[str, str]:
        return self.prompt, self.context

    def has_context_of(self, other: "_Call") -> bool:
        return self.context == other.context or self.first_context == other.first_context

    def equals(self, other: "_Call") -> bool:
        return self.prompt == other.prompt and self.has_context_of(other)

    @property
    def follows_undone_failure(self) -> bool:
        return is_undone(self.time, self.retries)

    def is_delayed(self, recorded: "_Call") -> bool:
        """Whether a retry has put redone calls before this one. A deploy's added step only changes the time."""
        return recorded.follows_undone_failure and self.time > recorded.time


@dataclasses.dataclass
class _Asker:
    """What this execution has learned about the requests of an agent or a node."""

    name: str
    has_edited_prompt: bool = False
    has_edited_context: bool = False
    #: Its latest request with messages of its own.
    unique: _Call | None = None
    #: The names of the hints that have differed in a call's own record, with the recorded and the present digest.
    rotated: set[tuple[str, str, str]] = dataclasses.field(default_factory=set)

    def note_match(self, call: _Call, recorded: _Call) -> None:
        self.has_edited_prompt |= call.prompt != recorded.prompt
        self.has_edited_context |= not call.has_context_of(recorded)

    def may_be_edit(self, call: _Call, recorded: _Call, place: int) -> bool:
        """Whether a record with other details is likely to be the call's own."""
        has_same_context = call.has_context_of(recorded)
        if self.has_edited_context or (self.has_edited_prompt and has_same_context):
            return True
        if self.unique is None or not self.has_own_messages(recorded, place):
            return False
        # This request is hardly a part of the redone work, unless it has that context.
        return has_same_context or not call.has_context_of(self.unique)

    def has_own_messages(self, recorded: _Call, place: int) -> bool:
        """Whether the work that a retry has redone before a record had other messages."""
        return not place and self.unique is not None and self.unique.retries > recorded.retries

    def check_hints(self, call: _Call, recorded: _Call, place: int) -> None:
        changes = {
            (name, old, new) for name, old in recorded.hints.items() if (new := call.hints.get(name, old)) != old
        }
        if not call.is_delayed(recorded):
            self.rotated |= changes
        elif (changes := changes - self.rotated) and not self.has_own_messages(recorded, place):
            required("an agent").doubt(
                f"after a retry, a call of '{self.name}' would get the outcome of a recorded one with another "
                f"{min(changes)[0]}; that is right if the value was rotated or has changed by itself, but if it names "
                "a customer, fork the run, and keep the customer's ID in the context"
            )

    def doubt(self, action: str, right: str, wrong: str) -> None:
        required("an agent").doubt(
            f"after a retry, a request of '{self.name}' has the messages of a recorded one, but another model, "
            f"option, system prompt or context, and would {action}; that is right {right}, but {wrong}"
        )


class _Places:
    """The positions of the requests with one key."""

    def __init__(self, asker: _Asker, key: str) -> None:
        self._asker, self._key = asker, f"request:{key}"
        self._skipped, self._unseen, self._lock = list[int](), itertools.count(), asyncio.Lock()
        #: The details and the hints of the records that requests with other ones have taken.
        self._given_away: dict[object, _Call] = {}
        #: The records of the requests whose system prompts have changed, by their context.
        self._edited: dict[str, _Call] = {}
        #: The last positions of the details that follow the first changed request, with their times.
        self._later: dict[object, tuple[int, float]] | None = None

    async def take(self, call: _Call) -> int:
        async with self._lock:
            passed: list[int] = []
            try:
                place, recorded = await self._search(call, passed)
            finally:
                self._skipped = passed + self._skipped
            if not call.equals(recorded) and not recorded.follows_undone_failure:
                await self._check_changed(call, recorded, place)
        self._asker.note_match(call, recorded)
        self._asker.check_hints(call, recorded, place)
        taken = f"a request of '{self._asker.name}' has taken the answer to a later one with the same messages"
        remedy = "restore the order of those requests, or fork the run from the first of them"
        for own, other in (call.details, recorded.details), (digest(call.hints), digest(recorded.hints)):
            if own != other:
                if own in self._given_away:
                    await required("an agent").pause_and_wait(f"{taken}; {remedy}")
                self._given_away[other] = recorded
        own_record = self._given_away.get(call.details)
        if own_record and not own_record.follows_undone_failure and await self._is_new(call, recorded, place):
            required("an agent").doubt(
                f"{taken}, which would now repeat; that is right if an edited prompt equals a former one, "
                f"or else {remedy}"
            )
        return place

    async def _is_new(self, call: _Call, recorded: _Call, place: int) -> bool:
        """Whether the request had no record when it first followed the one that took its answer."""
        return bool(await decisions().fixed(f"{self._key}:new", call.nonce == recorded.nonce, place))

    async def _check_changed(self, call: _Call, recorded: _Call, place: int) -> None:
        """Pauses the run if the difference from a record is hardly an edit, or warns if it may be none."""
        if self._later is None:
            self._later = {}
            # The search records null at the first free position. Requests skip that, and later searches stop there.
            for later in itertools.count(place + 1):
                if (members := await decisions().fixed(self._key, None, later)) is None:
                    break
                self._later[_Call(*members).details] = later, _Call(*members).time
        sibling = self._edited.setdefault(recorded.context, recorded) if call.prompt != recorded.prompt else recorded
        own_place, time = self._later.get(call.details, (place, None))
        # Among sequential requests, a system prompt with today's date may equal that of a later one.
        if own_place > place and (time == recorded.time or not call.has_context_of(recorded)):
            required("an agent").doubt(
                f"a request of '{self._asker.name}' has taken the answer to a later one with the same messages, or to "
                "one that is now missing; that is right if a deploy has edited it to equal that one, or else restore "
                "those requests and their order, or fork the run from the first of them"
            )
        elif not call.has_context_of(recorded):
            warn_of_context(self._asker.name)
        elif own_place > place or sibling.prompt != recorded.prompt:
            warn(
                f"requests of '{self._asker.name}' have the same messages and changed system prompts or options, so "
                "they match by order; that suits a date or an edit, but not a loop with another order"
            )

    async def _is_in_order(self, call: _Call, recorded: _Call, place: int) -> bool:
        if not recorded.follows_undone_failure:
            return True
        # Among parallel requests, a redone one may have an earlier time than a record that it precedes.
        if place or call.is_delayed(recorded):
            return False
        # A record without a direct successor counts as unique. Looking for one leaves that position empty.
        return call.has_context_of(recorded) or await decisions().fixed(self._key, None, 1) is None

    async def _search(self, call: _Call, passed: list[int]) -> tuple[int, _Call]:
        asker, former = self._asker, call
        while True:
            place = self._skipped.pop(0) if self._skipped else next(self._unseen)
            if (members := await decisions().fixed(self._key, dataclasses.astuple(call), place)) is None:
                continue
            if await self._is_in_order(call, recorded := _Call(*members), place):
                asker.unique = asker.unique if place else recorded
                if passed:
                    asker.doubt("make a new request", _OTHER, f"repeats its tools {_EDITED}")
                return place, recorded
            if not passed:
                # A later deploy may edit the prompt.
                former = await call.recorded(f"{self._key}:{call.time}:{call.first_context}")
            # Another retry may have put another customer's request at the time of the former one.
            if call.equals(recorded) or (former.equals(recorded) and not former.follows_undone_failure):
                return place, recorded
            if former.equals(recorded) or asker.may_be_edit(call, recorded, place):
                asker.doubt("get the recorded answer", _EDITED, f"not {_OTHER}")
                return place, recorded
            passed.append(place)


def _first(value: object, content: str) -> str:
    # The entry keeps the value alive, so that its ID stays unique.
    return content if parts_of(value) is None else local(("first content", id(value)), lambda: (value, content))[1]


async def place_of(name: str, key: str, prompt: object, context: Any, settings: dict[str, bytes] | None = None) -> int:
    """Returns the position of an agent's or a node's request among those with its key and any `settings`."""
    members, settings = public_members(context) or {"": context}, settings or {}
    contents = {member: digest(data) for member, data in encoded_members(members).items()}
    hints: dict[str, object] = {each: data for each, data in settings.items() if SECRET.search(str(each))}
    prompt = [prompt, {each: data for each, data in settings.items() if each not in hints}]
    for member, item in members.items():
        if member not in contents:
            ids, others = scalars_of(item)
            contents |= {member: digest(ids)} if ids else {}
            hints |= {f"{member}.{each}": value for each, value in others.items()}
    firsts = {member: _first(members[member], content) for member, content in contents.items()}
    asker = local(("asker", name), lambda: _Asker(name or "a model"))
    short = {each: digest(hints[each])[:HINT_DIGITS] for each in [*hints][:HINTS_MAX]}
    call = _Call(digest(prompt), digest(contents), digest(firsts), hints=short)
    return await local(("places", key), lambda: _Places(asker, key)).take(call)


async def occasion(asker: str, key: str, context: object) -> object:
    """Identifies a step that precedes a request, such as a list of tools, by the latest response or its place."""
    if (run := current_agent()) is not None and run.response_id:
        return run.response_id
    return key, await place_of(asker, key, None, context)


async def check_captures(tool: str, key: str, function: object) -> None:
    """Precedes the step of a tool that workflow code has declared, whose variables may be all that names a customer."""
    if values := captured(function):
        call = _Call(digest(values))
        if call.is_delayed(recorded := await call.recorded(f"captures:{key}")) and recorded.details != call.details:
            required("a tool").doubt(
                f"after a retry, tool '{tool}' captures other values than in the recorded call, whose result it would "
                "get; that is wrong if they name another customer, so fork the run, and keep those in the context"
            )
