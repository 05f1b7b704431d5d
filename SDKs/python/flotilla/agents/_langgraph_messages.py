"""Records the messages of the state in a tool's `Command` by reference. A handoff returns the whole conversation.

A deploy that edits a message also changes its ID, so a recorded copy would come back beside the edited one.
"""

import collections
import contextlib
import copy
from collections.abc import Callable
from typing import Any

from langchain_core.messages import BaseMessage, RemoveMessage
from langgraph.types import Send
from pydantic import BaseModel

from .._encoding import warn
from ._aliases import fill, parts_of

_REFERENCE = "flotilla.message"


def replaced(value: Any, matches: Callable[[Any], bool], change: Callable[[Any], Any]) -> Any:
    """Returns a copy of a result with its matching parts changed. A list drops those that become None."""
    if matches(value):
        return change(value)
    if isinstance(value, Send):
        (own := copy.copy(value)).arg = replaced(value.arg, matches, change)
        return own
    if isinstance(value, BaseModel | set) or not (parts := parts_of(value)):
        return value
    new = {key: replaced(item, matches, change) for key, item in parts.items()}
    if isinstance(value, list):
        new = {key: item for key, item in new.items() if item is not None or parts[key] is None}
    return fill(copy.copy(value), new, value)


def is_conversation(value: object) -> bool:
    """Whether a value is a list of messages."""
    return isinstance(value, list) and bool(value) and isinstance(value[0], BaseMessage)


def conversations(state: object) -> dict[object, Any]:
    """Returns those of a state, or the member that an argument is, by their keys."""
    return {key: item for key, item in ({"": state} | (parts_of(state) or {})).items() if is_conversation(item)}


def text_of(message: object) -> int:
    """Stands for a message within this process. LangGraph may give it its ID meanwhile."""
    return hash(repr(getattr(message, "__dict__", {}) | {"id": None}))


def _is_message(value: object) -> bool:
    return isinstance(value, BaseMessage)


def _by_place(given: dict[str, Any]) -> dict[str, BaseMessage]:
    """Counts the messages of each type from the end, where a deploy's added instructions shift none."""
    places = {}
    for name, state in given.items():
        for key, messages in conversations(state).items():
            counts = collections.Counter[str]()
            for each in filter(_is_message, reversed(messages)):
                counts[each.type] += 1
                places[f"{name}/{key}/{each.type}/{counts[each.type]}"] = each
    return places


class Conversations:
    """Those that one attempt gets, as they were at its start."""

    def __init__(self, given: dict[str, Any]) -> None:
        self._lists = [(each, [*each]) for state in given.values() for each in conversations(state).values()]
        self._texts = {id(each): text_of(each) for _, messages in self._lists for each in messages}
        by_place = _by_place(given)
        uses = collections.Counter({id(each): each.id for each in by_place.values()}.values())
        self._places = {each.id: place for place, each in by_place.items() if each.id and uses[each.id] == 1}

    def are_carried(self, tool: str, result: object) -> bool:
        """Whether a result has each change that the tool has made in place."""
        carried: list[BaseMessage] = []
        replaced(result, _is_message, carried.append)
        texts = set(map(text_of, carried))
        for items, before in self._lists:
            is_extended = [*map(id, items[: len(before)])] == [*map(id, before)]
            after = [*filter(_is_message, items)]
            changed = {text for each in after if (text := text_of(each)) != self._texts.get(id(each))}
            if not changed <= texts:
                return False
            if not is_extended and not any(isinstance(each, RemoveMessage) for each in carried):
                if not after or not set(map(text_of, after)) <= texts:
                    return False
                warn(f"tool '{tool}' has removed or moved messages in place, which their reducer may ignore")
        return True

    def with_references(self, result: object) -> tuple[Any, dict[str, str]]:
        """Returns a result with references to the unchanged messages, and the places of the IDs that it has."""
        places: dict[str, str] = {}

        def refer(message: BaseMessage) -> object:
            if message.id not in self._places:
                return message
            places[message.id] = self._places[message.id]
            return {_REFERENCE: message.id} if self._texts.get(id(message)) == text_of(message) else message

        # `dump` refuses a result that contains itself.
        with contextlib.suppress(RecursionError):
            bare = replaced(result, _is_message, refer)
            return bare if places else result, places
        return result, {}


def with_messages(result: object, places: dict[str, str], given: dict[str, Any]) -> Any:
    """Undoes `with_references` with the present messages, by their IDs or else by their places."""
    by_place = _by_place(given)
    by_id = {each.id: each for each in by_place.values()}

    def matches(value: object) -> bool:
        return value.id in places if isinstance(value, BaseMessage) else type(value) is dict and _REFERENCE in value

    def resolve(value: Any) -> object:
        recorded = value[_REFERENCE] if isinstance(value, dict) else value.id
        if (present := by_id.get(recorded)) is None:
            present = by_place.get(places[recorded])
            if present is None or present.id in places:
                # A deploy has removed that message.
                return None
        return present if isinstance(value, dict) else value.model_copy(update={"id": present.id})

    return replaced(result, matches, resolve)
