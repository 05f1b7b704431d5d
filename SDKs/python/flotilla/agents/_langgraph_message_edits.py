"""A step edits a copy of a message, so only its update can take that edit to the lists that hold the original."""

import contextlib
import copy
from typing import Any

from langchain_core.messages import BaseMessage, RemoveMessage
from langgraph.types import Command, Overwrite

from ..errors import WrongState
from ._langgraph_messages import Conversations, conversations, replaced, text_of


def _messages_in(value: object) -> list[BaseMessage]:
    found: list[BaseMessage] = []
    replaced(value, lambda each: isinstance(each, BaseMessage), found.append)
    return found


def _appends(reducer: Any, message: BaseMessage) -> bool:
    """Whether a reducer keeps a message beside its new form, as `operator.add` does."""
    # The application's reducer may expect other values.
    with contextlib.suppress(Exception):
        return len(reducer([copy.copy(message)], [copy.copy(message)])) > 1
    return False


def check_edited_messages(
    step: str, state: object, copies: Conversations, commands: list[Command[Any]], config: Any
) -> None:
    """Refuses an edit after which a channel would keep the former message. `state` has the originals."""
    read = config.get("configurable", {}).get("__pregel_read")
    for key, index, message in copies.edited() if read else ():
        channel, originals = read.args[1].get(key), conversations(state).get(key, [])[index : index + 1]
        # A `Send` may have made the message.
        if {*map(id, originals)}.isdisjoint(map(id, _messages_in(getattr(channel, "value", None)))):
            continue
        values = [value for each in commands for name, value in each._update_as_tuples() if name == key]
        reducer, carried = getattr(channel, "operator", None), _messages_in(values)
        if values and (reducer is None or any(isinstance(each, Overwrite) for each in values)):
            continue
        if any(isinstance(each, RemoveMessage) and each.id in (message.id, "__remove_all__") for each in carried):
            continue
        if text_of(message) not in map(text_of, carried) or _appends(reducer, message):
            raise WrongState(
                f"step '{step}' has edited a message of '{key}' in place, and its update does not replace that one; "
                "return the message under that key if its reducer is add_messages, and otherwise edit a copy"
            )
