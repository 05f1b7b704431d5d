"""The agent, and the workflow of one conversation."""

import os
from dataclasses import dataclass
from typing import Literal

from pydantic_ai import Agent, ModelMessagesTypeAdapter
from pydantic_ai.models.openai import OpenAIChatModel

import flotilla
from flotilla.agents import Event, events, update_transcript
from flotilla.pydantic_ai import Durability, ToolOptions

agent = Agent(
    OpenAIChatModel(os.environ["SUPPORT_MODEL"]),
    name="support",
    instructions="You help the customers of a kitchen shop. Look an order up before you refund it. Write plain text.",
    capabilities=[Durability(tools={"refund": ToolOptions(at_most_once=True)})],
)


@agent.tool_plain
def look_up(order: str) -> str:
    """Returns the contents and the status of an order."""
    return f"Order {order}: a steel kettle for $49, delivered on Monday."


@agent.tool_plain(requires_approval=True)
def refund(order: str) -> str:
    """Pays the price of an order back."""
    return f"Refunded $49 for order {order}."


@dataclass
class Note:
    type: Literal["question", "failure"]
    text: str


questions = flotilla.Signal("question", str)
messages = flotilla.Transcript("messages")
# Notes share the agent's stream, so that the page gets everything in one order.
shown: flotilla.Stream[Event | Note] = flotilla.Stream(events.name, Event | Note)


@flotilla.workflow
async def support_chat() -> None:
    question = await questions.receive()
    await shown.emit(Note("question", question))
    items = await messages.read()
    try:
        result = await agent.run(question, message_history=ModelMessagesTypeAdapter.validate_python(items))
    except flotilla.OutcomeUnknown:
        await shown.emit(Note("failure", "The refund was interrupted. Check your account before you ask again."))
    except flotilla.RunCancelled:
        raise
    except Exception:
        # The error of a tool or a model keeps its own class, and must not end the conversation.
        flotilla.logger.exception("The agent has failed")
        await shown.emit(Note("failure", "The assistant could not finish its answer."))
    else:
        new = ModelMessagesTypeAdapter.dump_python(result.new_messages(), mode="json")
        await update_transcript(messages, items + new)
    # A replay covers one turn at most, however long the conversation is.
    await flotilla.continue_as_new(support_chat.bind())
