"""Each guide's recipe for a `Transcript`, for the tests and the benchmark."""

from collections.abc import Awaitable, Callable
from typing import Any

from flotilla import Transcript
from flotilla.agents import update_transcript

#: Answers a question that follows the items of a transcript, and saves the turn in it.
Recipe = Callable[[Transcript[Any], list[Any], str], Awaitable[None]]


def pydantic_recipe(function: Any, shortens: bool = False) -> Recipe:
    from pydantic_ai import Agent, ModelMessagesTypeAdapter
    from pydantic_ai.capabilities import ProcessHistory
    from pydantic_ai.models.openai import OpenAIChatModel

    from flotilla.pydantic_ai import Durability

    trimming = [ProcessHistory(lambda history: history[-1:])] if shortens else []
    agent = Agent(OpenAIChatModel("mock"), name="shop", tools=[function], capabilities=[*trimming, Durability()])

    async def turn(transcript: Transcript[Any], items: list[Any], question: str) -> None:
        result = await agent.run(question, message_history=ModelMessagesTypeAdapter.validate_python(items))
        new = ModelMessagesTypeAdapter.dump_python(result.new_messages(), mode="json")
        await update_transcript(transcript, items + new)

    return turn


def openai_recipe(function: Any, shortens: bool = False) -> Recipe:
    import agents

    from flotilla.openai_agents import model, run, tool

    agents.set_default_openai_api("chat_completions")
    agent = agents.Agent(name="shop", model=model("mock"), tools=[tool(agents.function_tool(function))])
    if shortens:
        agent.handoffs = [
            agents.handoff(
                agent.clone(name="next"), input_filter=lambda data: data.clone(input_history=data.input_history[-1:])
            )
        ]

    async def turn(transcript: Transcript[Any], items: list[Any], question: str) -> None:
        result = await run(agent, [*items, {"role": "user", "content": question}])
        await update_transcript(transcript, result.to_input_list())

    return turn


def langgraph_recipe(function: Any, shortens: bool = False) -> Recipe:
    from langchain.agents import create_agent
    from langchain.agents.middleware import SummarizationMiddleware
    from langchain_core.messages import messages_from_dict, messages_to_dict
    from langchain_openai import ChatOpenAI

    from flotilla.langgraph import model, tool

    chat = model(ChatOpenAI(model="mock"))
    middleware = [SummarizationMiddleware(chat, trigger=("messages", 4), keep=("messages", 1))] if shortens else []
    agent = create_agent(chat, [tool(function)], middleware=middleware)

    async def turn(transcript: Transcript[Any], items: list[Any], question: str) -> None:
        state = await agent.ainvoke({"messages": [*messages_from_dict(items), ("user", question)]})
        await update_transcript(transcript, messages_to_dict(state["messages"]))

    return turn


RECIPES = {"pydantic-ai": pydantic_recipe, "openai-agents": openai_recipe, "langgraph": langgraph_recipe}
