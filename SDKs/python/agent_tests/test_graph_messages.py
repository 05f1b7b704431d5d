"""The messages of the state that a plain tool of LangGraph returns or changes."""

import dataclasses

import pydantic
import pytest
from langchain.agents import AgentState, create_agent
from langchain_core.messages import AIMessage, AnyMessage, HumanMessage, RemoveMessage, ToolMessage
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, ToolRuntime
from langgraph.types import Command, Send

import flotilla
from flotilla.langgraph import tool
from shops import deployed, reason_for_pause, result_of, started
from test_langgraph import chat

pytestmark = pytest.mark.flotilla


@pydantic.dataclasses.dataclass
class Handoff:
    messages: list[AnyMessage]


@dataclasses.dataclass
class PlainHandoff:
    messages: list


class HandoffModel(pydantic.BaseModel):
    messages: list[AnyMessage]


def acting(act, name="act", **command):
    """Returns a tool whose update has what `act` makes of the messages."""

    async def run(runtime: ToolRuntime) -> Command:
        """Acts."""
        done = ToolMessage("done", tool_call_id=runtime.tool_call_id)
        return Command(update={"messages": [*(act(runtime.state["messages"]) or ()), done]}, **command)

    return tool(name)(run)


def texts(state):
    return [each.content for each in state["messages"] if each.type in ("system", "human")]


async def after_deploy(graph, before, after, outcome=flotilla.Run.result):
    async def body(settings, wait):
        state = await graph.ainvoke(
            {"messages": [*(("system", each) for each in settings["prompts"]), ("user", "act")]}
        )
        await wait()
        return texts(state)

    async with deployed({"prompts": before}, {"prompts": after}, body) as run:
        return await outcome(run)


@pytest.mark.parametrize("prompts", [["new"], ["new", "old"], ["old", "new"], []])
async def test_a_past_handoff_has_the_system_prompts_of_the_deployed_code(prompts):
    triage = create_agent(chat(), [acting(list, goto="billing", graph=Command.PARENT)])
    graph = StateGraph(MessagesState).add_node("triage", triage).add_node("billing", lambda _: {})
    assert await after_deploy(graph.add_edge(START, "triage").compile(), ["old"], prompts) == [*prompts, "act"]


async def test_a_past_handoff_sends_the_edited_system_prompt():
    @tool
    async def act(runtime: ToolRuntime) -> Command:
        """Hands over."""
        return Command(goto=Send("billing", {"messages": runtime.state["messages"]}), graph=Command.PARENT)

    graph = StateGraph(MessagesState).add_node("triage", create_agent(chat(), [act])).add_edge(START, "triage")
    graph.add_node("billing", lambda state: {"messages": [("user", f"got {texts(state)}")]})
    assert (await after_deploy(graph.compile(), ["old"], ["new"]))[-1] == "got ['new', 'act']"


async def test_a_past_removal_applies_to_the_edited_message():
    agent = create_agent(chat(), [acting(lambda messages: [RemoveMessage(messages[0].id)])])
    assert await after_deploy(agent, ["old"], ["new"]) == ["act"]


async def test_a_handoff_records_neither_large_messages_nor_their_objects():
    async def ask(script):
        earlier = [HumanMessage("x" * 5_000_000), AIMessage("", additional_kwargs={"parsed": (1, 2j)})]
        return len((await agent.ainvoke({"messages": [*earlier, ("user", script)]}))["messages"])

    agent = create_agent(chat(), [acting(list)])
    assert await result_of(ask, "act") == 6


def redact(messages):
    messages[0].content = "****"


@pytest.mark.parametrize(
    "act",
    [
        redact,
        lambda all: all.insert(0, HumanMessage("note")),
        lambda all: all.append({"role": "user", "content": "note"}),
        lambda all: all.clear(),
    ],
)
async def test_a_command_that_lacks_a_change_of_the_messages_is_refused(act):
    async def ask(script):
        await agent.ainvoke({"messages": [("user", script)]})

    agent = create_agent(chat(), [acting(act)])
    async with started(ask, "act", replays=False) as run:
        with pytest.raises(flotilla.RunFailed, match="in place"):
            await run.result()


@pytest.mark.parametrize(
    ("act", "expected"),
    [
        (lambda all: redact(all) or all[:1], ["****", "act other"]),
        (lambda all: all[0].additional_kwargs.update(seen=True) or all[:1], ["4111", "act other"]),
        (lambda all: redact(all) or all, ["****", "act other"]),
        (lambda all: all.append(HumanMessage("note")) or all, ["4111", "act other", "note"]),
        (lambda all: all.append(("user", "note")) or all, ["4111", "act other", "note"]),
    ],
)
async def test_a_command_may_carry_a_change_of_the_messages_beside_another_call(act, expected):
    async def ask(script):
        return texts(await agent.ainvoke({"messages": [("user", "4111"), ("user", script)]}))

    agent = create_agent(chat(), [acting(act), acting(lambda _: None, "other")])
    assert await result_of(ask, "act other") == expected


async def test_a_command_keeps_apart_two_messages_with_one_id():
    class Drafts(AgentState):
        drafts: list

    async def ask(script):
        state = {"messages": [HumanMessage(script, id="1")], "drafts": [HumanMessage("draft", id="1")]}
        return texts(await agent.ainvoke(state))

    agent = create_agent(chat(), [acting(list)], state_schema=Drafts)
    assert await result_of(ask, "act") == ["act"]


async def test_a_run_pauses_if_a_deploy_edits_a_removed_message_and_adds_another(caplog):
    agent = create_agent(chat(), [acting(lambda messages: [RemoveMessage(messages[0].id)])])
    assert "refers to a message" in await after_deploy(agent, ["old"], ["new", "added"], reason_for_pause)
    caplog.clear()


@pytest.mark.parametrize("kind", [Handoff, PlainHandoff, HandoffModel])
async def test_a_past_handoff_sends_the_edited_system_prompt_in_a_class(kind):
    @tool
    async def act(runtime: ToolRuntime) -> Command:
        """Hands over."""
        return Command(goto=Send("billing", kind(messages=runtime.state["messages"][:1])), graph=Command.PARENT)

    graph = StateGraph(MessagesState).add_node("triage", create_agent(chat(), [act])).add_edge(START, "triage")
    graph.add_node("billing", lambda handoff: {"messages": [("user", f"got {handoff.messages[0].content}")]})
    assert (await after_deploy(graph.compile(), ["old"], ["new"]))[-1] == "got new"


async def test_a_past_handoff_keeps_a_single_message_that_a_deploy_has_removed():
    @tool
    async def act(runtime: ToolRuntime) -> Command:
        """Hands over."""
        return Command(goto=Send("billing", {"first": runtime.state["messages"][0]}), graph=Command.PARENT)

    graph = StateGraph(MessagesState).add_node("triage", create_agent(chat(), [act])).add_edge(START, "triage")
    graph.add_node("billing", lambda given: {"messages": [("user", f"got {given['first'].content}")]})
    assert (await after_deploy(graph.compile(), ["old"], []))[-1] == "got old"


async def test_parallel_handoffs_of_a_tool_node_all_reach_the_outer_graph():
    @tool
    def transfer(place: str) -> Command:
        """Hands off."""
        return Command(goto=[Send("book", {"messages": [place]})], graph=Command.PARENT)

    async def ask(_):
        calls = [{"name": "transfer", "args": {"place": each}, "id": each} for each in ("flight", "hotel")]
        state = await graph.ainvoke({"messages": [AIMessage("", tool_calls=calls)]})
        return [each.text for each in state["messages"][1:]]

    boss = StateGraph(MessagesState).add_node(ToolNode([transfer])).add_edge(START, "tools").compile()
    builder = StateGraph(MessagesState).add_node("boss", boss).add_node("book", lambda state: state)
    graph = builder.add_edge(START, "boss").compile()
    assert await result_of(ask) == await ask("") == ["flight", "hotel"]
