"""Each guide's recipe for a `Transcript`, for the tests and the benchmark."""

from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple


class Recipe(NamedTuple):
    #: Turns a transcript's items into the framework's messages.
    restore: Callable[[list[Any]], list[Any]]
    #: Answers a question that follows those messages, and returns the items to append.
    turn: Callable[[list[Any], str], Awaitable[list[Any]]]


def pydantic_recipe(function: Any) -> Recipe:
    from pydantic_ai import Agent, ModelMessagesTypeAdapter
    from pydantic_ai.models.openai import OpenAIChatModel

    from flotilla.pydantic_ai import Durability

    agent = Agent(OpenAIChatModel("mock"), name="shop", tools=[function], capabilities=[Durability()])

    async def turn(history: list[Any], question: str) -> list[Any]:
        result = await agent.run(question, message_history=history)
        return ModelMessagesTypeAdapter.dump_python(result.new_messages(), mode="json")

    return Recipe(ModelMessagesTypeAdapter.validate_python, turn)


def openai_recipe(function: Any) -> Recipe:
    import agents

    from flotilla.openai_agents import model, run, tool

    agents.set_default_openai_api("chat_completions")
    agent = agents.Agent(name="shop", model=model("mock"), tools=[tool(agents.function_tool(function))])

    async def turn(items: list[Any], question: str) -> list[Any]:
        result = await run(agent, [*items, {"role": "user", "content": question}])
        return result.to_input_list()[len(items) :]

    return Recipe(list, turn)


def langgraph_recipe(function: Any) -> Recipe:
    from langchain.agents import create_agent
    from langchain_core.messages import messages_from_dict, messages_to_dict
    from langchain_openai import ChatOpenAI

    from flotilla.langgraph import model, tool

    agent = create_agent(model(ChatOpenAI(model="mock")), [tool(function)])

    async def turn(history: list[Any], question: str) -> list[Any]:
        state = await agent.ainvoke({"messages": [*history, ("user", question)]})
        return messages_to_dict(state["messages"][len(history) :])

    return Recipe(messages_from_dict, turn)


RECIPES = {"pydantic-ai": pydantic_recipe, "openai-agents": openai_recipe, "langgraph": langgraph_recipe}
