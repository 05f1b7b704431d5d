"""A deploy that changes the questions of a graph while a user has one to answer."""

import asyncio
import contextlib
import types
import uuid

import pytest
from langgraph.graph import START, StateGraph
from langgraph.types import Command, interrupt

import flotilla
from flotilla import langgraph
from flotilla.agents import ApprovalRequest, answer
from shops import deploy, deployed, echo, events_of, reason_for_pause

pytestmark = pytest.mark.flotilla


def ship(_):
    return {"shipped": interrupt("Ship?")}


def edited(_):
    return {"shipped": interrupt("Ship it now?")}


def insure(state):
    charged.append(interrupt("Insure?"))
    return state


def both(_):
    charged.append(interrupt("Insure?"))
    return {"shipped": interrupt("Ship?")}


def late(_):
    interrupt("Ready?")
    return {"shipped": interrupt("Ship?")}


def late_both(_):
    interrupt("Ready?")
    charged.append(interrupt("Insure?"))
    return {"shipped": interrupt("Ship?")}


def ask(question):
    return interrupt(question)


def helped(_):
    return {"shipped": ask("Ship?")}


def helped_both(_):
    charged.append(ask("Insure?"))
    return {"shipped": ask("Ship?")}


def prepare(state):
    return state


edited.__code__ = edited.__code__.replace(co_name="ship")
both.__code__ = both.__code__.replace(co_name="ship")
late_both.__code__ = late_both.__code__.replace(co_name="late")
helped_both.__code__ = helped_both.__code__.replace(co_name="helped")
charged = []


def asking(thread=lambda: "order"):
    async def body(settings, wait):
        nodes = settings["nodes"]
        builder = StateGraph(dict).add_sequence(list(nodes.items())).add_edge(START, next(iter(nodes)))
        graph, config = builder.compile(langgraph.checkpointer()), {"configurable": {"thread_id": thread()}}
        if (await graph.ainvoke({"order": 1}, config))["__interrupt__"][0].value == "Ready?":
            await graph.ainvoke(Command(resume="yes"), config)
        await wait()
        return [(await graph.ainvoke(Command(resume="yes"), config)).get("shipped")]

    charged.clear()
    return body


@pytest.mark.parametrize("thread", [lambda: "order", lambda: str(uuid.uuid4())], ids=["fixed", "random"])
@pytest.mark.parametrize(
    ("before", "after"),
    [
        (ship, {"insure": insure, "ship": ship}),
        (ship, {"ship": both}),
        (late, {"ship": late_both}),
        (helped, {"ship": helped_both}),
    ],
)
async def test_an_answer_does_not_go_to_an_added_question(before, after, thread):
    async with deployed({"nodes": {"ship": before}}, {"nodes": after}, asking(thread)) as run:
        assert "has taken the place" in await reason_for_pause(run)
        await run.resume()
        assert "has taken the place" in await reason_for_pause(run)
    assert charged == []


def nested(node):
    return StateGraph(dict).add_node("review", node).add_edge(START, "review").compile()


@pytest.mark.parametrize("thread", [lambda: "order", lambda: str(uuid.uuid4())], ids=["fixed", "random"])
@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({"manager": ship, "legal": ship}, {"legal": ship, "manager": ship}),
        ({"manager": ship, "legal": ship}, {"legal": ship}),
        ({"legal": ship}, {"fraud": ship, "legal": ship}),
        ({"manager": nested(ship), "legal": nested(ship)}, {"legal": nested(ship)}),
        ({"review": ship}, {"review": helped}),
    ],
)
async def test_an_answer_does_not_go_to_an_equal_question_of_other_code(before, after, thread):
    async with deployed({"nodes": before}, {"nodes": after}, asking(thread)) as run:
        assert "has taken the place" in await reason_for_pause(run)


@pytest.mark.parametrize("node", [ship, nested(ship)])
async def test_a_question_keeps_its_answer_behind_an_added_node(node):
    async with deployed({"nodes": {"ship": node}}, {"nodes": {"prepare": prepare, "ship": node}}, asking()) as run:
        assert await run.result() == ["yes"]


@pytest.mark.parametrize(
    ("after", "reason"), [({"ship": edited}, "another value than when it was shown"), ({"send": ship}, "a rename")]
)
async def test_an_edited_or_renamed_question_gets_the_answer_once_an_operator_accepts_that(after, reason):
    async with deployed({"nodes": {"ship": ship}}, {"nodes": after}, asking()) as run:
        assert reason in await reason_for_pause(run)
        await run.resume(accept=True)
        with contextlib.suppress(flotilla.AlreadyCompleted):
            await answer(run, (await events_of(run, ApprovalRequest, 1))[0].id, True)
        assert await run.result() == ["yes"]


async def test_a_question_after_a_retry_may_follow_one_of_the_failures_handler():
    async def asked(node, thread):
        graph = StateGraph(dict).add_node(node).add_edge(START, node.__name__).compile(langgraph.checkpointer())
        await graph.ainvoke({}, {"configurable": {"thread_id": thread}})
        await echo(1)

    @flotilla.step
    async def pay() -> None:
        if errors:
            raise errors.pop()

    @flotilla.workflow
    async def flow() -> None:
        try:
            await pay()
        except flotilla.StepFailed:
            await asked(insure, "claim")
            raise
        await asked(ship, "order")
        await flotilla.agents.approval("deploy")

    errors = [ConnectionError()]
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(flow)).result()
        await run.retry()
        await deploy(run, lambda: None)
        await run.result()


async def test_a_question_keeps_its_answer_if_the_application_is_installed_elsewhere():
    installed = types.FunctionType(ship.__code__.replace(co_filename="/lib/site-packages/shop.py"), globals())
    async with deployed({"nodes": {"ship": installed}}, {"nodes": {"ship": ship}}, asking()) as run:
        assert await run.result() == ["yes"]
