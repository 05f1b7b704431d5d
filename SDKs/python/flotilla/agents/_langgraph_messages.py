"""Records the messages of the state in a tool's `Command` by reference. A handoff returns the whole conversation.

A deploy that edits a message also changes its ID, so a recorded copy would come back beside the edited one.
A message of a module gets another ID in each process.
"""

import base64
import collections
import contextlib
import copy
import dataclasses
import json
import re
from collections.abc import Callable, Collection, Iterator
from typing import Any

from langchain_core.messages import BaseMessage, RemoveMessage
from langgraph.types import Command, Overwrite, Send
from pydantic import BaseModel

from .._decoding import parse
from .._encoding import encode, warn
from .._execution import required
from ._aliases import copied, fill, parts_of
from ._replay import count, digest

_REFERENCE = "flotilla.message"
_GENERATED_ID = re.compile(rb"(?:lc_)?[0-9a-f]{8}-[0-9a-f-]{27}")


def replaced(value: Any, matches: Callable[[Any], bool], change: Callable[[Any], Any], skips: Any = BaseModel) -> Any:
    """Returns a result with its matching parts changed, outside the classes in `skips`. None drops a list's item."""
    if matches(value):
        return change(value)
    if isinstance(value, Send):
        (own := copy.copy(value)).arg = replaced({"": value.arg}, matches, change, skips)[""]
        return own
    if isinstance(value, skips) or not (parts := parts_of(value)):
        return value
    new = {key: replaced(item, matches, change, skips) for key, item in parts.items()}
    if all(new[key] is item for key, item in parts.items()):
        return value
    if isinstance(value, list):
        new = {key: item for key, item in new.items() if item is not None or parts[key] is None}
    else:
        new = {key: parts[key] if item is None else item for key, item in new.items()}
    return fill(copy.copy(value), new, value)


def is_conversation(value: object) -> bool:
    """Whether a value is a list of messages."""
    return isinstance(value, list) and bool(value) and isinstance(value[0], BaseMessage)


def conversations(state: object) -> dict[object, Any]:
    """Returns those of a state, or the member that an argument is, by their keys."""
    return {key: item for key, item in ({"": state} | (parts_of(state) or {})).items() if is_conversation(item)}


def text_of(message: object) -> int:
    """Stands for a message within this process. LangGraph may give it its ID meanwhile."""
    return hash(repr(vars(message) | {"id": None} if isinstance(message, BaseMessage) else message))


def _is_message(value: object) -> bool:
    return isinstance(value, BaseMessage)


def has_references(value: object) -> bool:
    """Whether `with_references` handles a value."""
    return _is_message(value) or is_conversation(value)


def copied_messages(given: dict[str, Any]) -> dict[int, Any]:
    """Returns copies by the originals' identities, except of the messages that LangGraph has yet to give an ID."""
    copies = {id(each): copy.copy(each) for group in _groups(given).values() for each in group if each.id}
    for members in map(vars, copies.values()):
        members |= {name: copied(item, {}) for name, item in members.items() if not isinstance(item, str | None)}
    return copies


def _groups(given: dict[str, Any]) -> dict[str, list[BaseMessage]]:
    """Returns the messages by their conversation and their type, so that a deploy's added instructions shift few."""
    groups = collections.defaultdict(list)
    for name, state in given.items():
        for key, messages in conversations(state).items():
            for each in filter(_is_message, messages):
                groups[f"{name}/{key}/{each.type}"].append(each)
    return groups


def _places_in(groups: dict[str, list[BaseMessage]]) -> dict[str, list[Any]]:
    """Returns the group, the index and the group's size for each unique ID."""
    uses = collections.Counter({id(each): each.id for group in groups.values() for each in group}.values())
    return {
        each.id: [name, index, len(group)]
        for name, group in groups.items()
        for index, each in enumerate(group)
        if each.id and uses[each.id] == 1
    }


class Conversations:
    """Those that one attempt gets, as they were at its start."""

    def __init__(self, given: dict[str, Any]) -> None:
        self._lists = [(each, [*each]) for state in given.values() for each in conversations(state).values()]
        self._keys = [key for state in given.values() for key in conversations(state)]
        self._texts = {id(each): text_of(each) for _, messages in self._lists for each in messages}
        self._places = _places_in(groups := _groups(given))
        #: A deploy may edit a system prompt, so its text does not count.
        self._contents = {each.id: each.content for group in groups.values() for each in group if each.type != "system"}

    def are_moved(self) -> bool:
        """Whether a list has lost a message, or has one in another place."""
        return any([*map(id, after[: len(before)])] != [*map(id, before)] for after, before in self._lists)

    def edited(self) -> Iterator[tuple[Any, dict[int, BaseMessage]]]:
        """Yields the key of each list whose messages have changed in place, and those by their indexes."""
        for key, (_, before) in zip(self._keys, self._lists, strict=True):
            messages = {index: each for index, each in enumerate(before) if _is_message(each)}
            if edited := {index: each for index, each in messages.items() if text_of(each) != self._texts[id(each)]}:
                yield key, edited

    def are_carried(self, caller: str, result: object) -> bool:
        """Whether a result has each change that the tool has made in place."""
        carried: list[object] = []
        # A reducer also takes a dict, a tuple or a text as a message.
        plain = [each for after, _ in self._lists for each in after if not _is_message(each)]
        kinds = set(map(type, plain))
        replaced(result, lambda each: _is_message(each) or (type(each) in kinds and each in plain), carried.append)
        texts = set(map(text_of, carried))
        for after, before in self._lists:
            is_extended = [*map(id, after[: len(before)])] == [*map(id, before)]
            changed = {text for each in after if (text := text_of(each)) != self._texts.get(id(each))}
            if not changed <= texts:
                return False
            if not is_extended and not any(isinstance(each, RemoveMessage) for each in carried):
                if not after or not set(map(text_of, after)) <= texts:
                    return False
                warn(f"{caller} has removed or moved messages in place, which their reducer may ignore")
        return True

    def named_ids(self, result: object) -> dict[str, Any]:
        """Returns the places of the messages whose IDs a result has outside messages, as in a list of sent ones."""
        with contextlib.suppress(RecursionError):
            text = (
                repr(replaced(result, _is_message, lambda each: each.additional_kwargs, BaseMessage))
                if self._places
                else ""
            )
            named = map(bytes.decode, _GENERATED_ID.findall(text.encode(errors="replace")))
            found = {id: self._places[id] for id in named if id in self._places}
            return found | {id: [*found[id], digest(self._contents[id])] for id in found if id in self._contents}
        return {}

    def with_references(self, result: object) -> tuple[Any, dict[str, Any]]:
        """Returns a result with references to the unchanged messages, and the places of the IDs that it has."""
        places: dict[str, Any] = {}

        def is_unchanged(message: object) -> bool:
            return _is_message(message) and self._texts.get(id(message)) == text_of(message)

        def note(message: BaseMessage) -> BaseMessage:
            if message.id in self._places:
                is_same = is_unchanged(message) and places.get(message.id, [True])[-1]
                places[message.id] = [*self._places[message.id], is_same]
            return message

        def is_leaf(value: object) -> bool:
            # The application's class may validate its messages, and so needs their copies.
            is_own = dataclasses.is_dataclass(value) and not isinstance(value, Command | Overwrite)
            return is_own or (type(value) is list and is_conversation(value))

        def refer(value: object) -> object:
            if not isinstance(value, list):
                return value
            return [{_REFERENCE: each.id} if is_unchanged(each) and each.id in places else each for each in value]

        # `dump` refuses a result that contains itself.
        with contextlib.suppress(RecursionError):
            replaced(result, _is_message, note, BaseMessage)
            return replaced(result, is_leaf, refer), places
        return result, {}


def with_messages(caller: str, result: object, places: dict[str, Any], given: dict[str, Any]) -> Any:
    """Undoes `with_references` with the present messages, by their IDs or else by their places."""
    groups = _groups(given)
    by_id = {each.id: each for group in groups.values() for each in group}

    def edited(name: str, index: int, size: int) -> BaseMessage | None:
        """Returns the message in a place, or None if a deploy has removed it."""
        group = groups.get(name, [])
        if len(group) != size and any(each.id not in places for each in group):
            required("a tool").doubt(
                f"the recorded result of {caller} refers to a message that the state lacks, and the number of "
                "messages of its type has changed; if you accept that, it refers to the one in that position"
            )
        return group[index] if index < len(group) and group[index].id not in places else None

    def matches(value: object) -> bool:
        return value.id in places if isinstance(value, BaseMessage) else type(value) is dict and _REFERENCE in value

    def resolve(value: Any) -> object:
        recorded = value[_REFERENCE] if isinstance(value, dict) else value.id
        *place, is_same = places[recorded]
        if (present := by_id.get(recorded) or edited(*place)) is None:
            return None
        return present if is_same or isinstance(value, dict) else value.model_copy(update={"id": present.id})

    return replaced(result, matches, resolve, BaseMessage)


async def with_present_ids(step: str, given: dict[str, Any], payload: bytes) -> bytes:
    """Gives the result of a plain step the IDs that the messages among its arguments have in this execution."""
    groups = _groups({name: [each] if _is_message(each) else each for name, each in given.items()})
    if not groups or not (named := {*map(bytes.decode, _GENERATED_ID.findall(payload))}):
        return payload
    places = _places_in(groups)
    own = encode({id: place for id, place in places.items() if id in named})
    execution, key = required("a step"), f"messages:{digest([step, payload])}"
    recorded = parse(await execution._fix_defaults(key, count(key), own))
    for id, present in _changed_ids(f"step '{step}'", recorded, groups, named):
        payload = payload.replace(id.encode(), encode(present)[1:-1])
    return payload


def with_named_ids(caller: str, record: dict[str, Any], given: dict[str, Any]) -> dict[str, Any]:
    """Gives the record of an update the present form of the IDs that `Conversations.named_ids` has found."""
    for id, present in _changed_ids(caller, record["ids"], _groups(given), record["ids"]) if "ids" in record else ():
        record = json.loads(json.dumps(record).replace(id, json.dumps(present)[1:-1]))
        if "data" in record and len(old := id.encode()) == len(new := present.encode()):
            record["data"] = base64.b64encode(base64.b64decode(record["data"]).replace(old, new)).decode()
        elif "data" in record:
            _doubt_message(caller)
    return record


def _changed_ids(
    caller: str, recorded: dict[str, Any], groups: dict[str, list[BaseMessage]], taken: Collection[str]
) -> Iterator[tuple[str, str]]:
    """Yields each recorded ID that no message has, with the ID of the message in its place."""
    places = _places_in(groups)
    for id, (name, index, size, *content) in recorded.items():
        if id in places:
            continue
        group = groups.get(name, [])
        # Another text with another ID may be a new message, which nothing has handled yet.
        is_same = len(group) == size and all(each == digest(group[index].content) for each in content)
        if is_same and (present := group[index].id) and present not in taken:
            yield id, present
        else:
            _doubt_message(caller)


def _doubt_message(caller: str) -> None:
    required("a step").doubt(
        f"the result of {caller} refers to a message that its arguments lack, and the messages of its "
        "type have changed; if you accept that, it counts as another message"
    )
