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
    for key, edited in copies.edited() if read else ():
        channel = read.args[1].get(key)
        values = [value for each in commands for name, value in each._update_as_tuples() if name == key]
        reducer, carried = getattr(channel, "operator", None), _messages_in(values)
        removed = {each.id for each in carried if isinstance(each, RemoveMessage)}
        is_replaced = values and (reducer is None or any(isinstance(each, Overwrite) for each in values))
        if is_replaced or "__remove_all__" in removed:
            continue
        # A `Send` may have made a message.
        held, texts = {*map(id, _messages_in(getattr(channel, "value", None)))}, {*map(text_of, carried)}
        originals = enumerate(conversations(state).get(key, []))
        kept = [edited[index] for index, each in originals if index in edited and id(each) in held]
        if any(each.id not in removed and (text_of(each) not in texts or _appends(reducer, each)) for each in kept):
            raise WrongState(
                f"step '{step}' has edited a message of '{key}' in place, and its update does not replace that one; "
                "return the message under that key if its reducer is add_messages, and otherwise edit a copy"
            )
