"""Keeps a tool's step from changing the graph's state in place, because a replay does not run the tool."""

from typing import Any

from langchain_core.messages import BaseMessage
from langgraph.types import Command

from ..errors import WrongState
from ._aliases import copied, parts_of
from ._context import encoded_members, public_members


class StateCopies:
    """The copies of the state, or of its members, that one attempt gets."""

    def __init__(self) -> None:
        self._given: list[tuple[object, dict[str, bytes]]] = []

    def of(self, state: Any) -> Any:
        """Returns a copy. It shares the messages, which are too many to copy for each call."""
        lists = [each for each in (state, *(parts_of(state) or {}).values()) if _is_conversation(each)]
        own = copied(state, {id(message): message for each in lists for message in each})
        self._given.append((own, _content(own)))
        return own

    def check(self, tool: str, result: object) -> None:
        """Refuses a change that the tool's result does not carry."""
        commands = [each for each in (result if isinstance(result, list) else [result]) if isinstance(each, Command)]
        updates = [item for each in commands for item in each._update_as_tuples()]
        names = {name for name, _ in updates}
        carried = [_content(value) for _, value in updates]
        for own, before in self._given:
            after = _content(own)
            changed = {name for name in before | after if before.get(name) != after.get(name)}
            # The tool may have got one member of the state, whose name is unknown here.
            if changed - names and not any(
                each == after or all(name in each and each[name] == after.get(name) for name in changed)
                for each in carried
            ):
                raise WrongState(
                    f"tool '{tool}' or parallel code has changed the state in place; return a Command with the update"
                )


def _is_conversation(value: object) -> bool:
    return isinstance(value, list) and bool(value) and isinstance(value[0], BaseMessage)


def _content(state: Any) -> dict[str, bytes]:
    parts = {"": state} if isinstance(state, list | set) else parts_of(state) or {}
    content = encoded_members({name: _texts(item) if _is_conversation(item) else item for name, item in parts.items()})
    # An object without JSON is shared, and only its own data show a change.
    shared = {name: public_members(item) for name, item in parts.items() if name not in content}
    return content | {name: repr(encoded_members(members)).encode() for name, members in shared.items()}


def _texts(messages: Any) -> int:
    """Stands for a conversation within this process. LangGraph may give a message its ID meanwhile."""
    return hash(tuple(repr(getattr(each, "__dict__", {}) | {"id": None}) for each in messages))
