"""Random graphs whose nodes edit and share their state. With steps as nodes, each ends as before or is refused."""

import asyncio
import copy
import dataclasses
import operator
import random
from typing import Annotated, Any, TypedDict

import pydantic
import pytest
from langchain_core.messages import AIMessage, BaseMessage, RemoveMessage, SystemMessage
from langgraph.graph.message import add_messages
from langgraph.types import Command
from pydantic_core import to_jsonable_python

import flotilla
from test_random_agents import SEEDS
from test_step_nodes import sequence

pytestmark = pytest.mark.flotilla

MEMBERS = {
    "items": list,
    "current": Any,
    "count": int,
    "log": Annotated[list, operator.add],
    "facts": Annotated[dict, operator.or_],
    "messages": Annotated[list, add_messages],
}
SCHEMAS = [
    TypedDict("Typed", MEMBERS),
    dataclasses.make_dataclass("Plain", MEMBERS.items(), namespace={"__module__": __name__}),
    pydantic.create_model("Model", __module__=__name__, **{name: (each, ...) for name, each in MEMBERS.items()}),
]
Typed, Plain, Model = SCHEMAS

#: Each takes the members, and returns those that it has changed.
EDITS = {
    "mark item": lambda s: s["items"][-1].update(tries=s["items"][-1]["tries"] + 1) or ["items"],
    "mark current": lambda s: s["current"].update(tries=s["current"]["tries"] + 1) or ["current"],
    "add item": lambda s: s["items"].append({"tries": 9}) or ["items"],
    "queue current": lambda s: s["items"].append(s["current"]) or ["items"],
    "start new": lambda s: s["items"].append(new := {"tries": 7}) or s.update(current=new) or ["items", "current"],
    "file new": lambda s: s["items"].append(new := {"tries": 3}) or s["facts"].update(new=new) or ["items", "facts"],
    "take": lambda s: (len(s["items"]) > 1 and s.update(current=s["items"].pop(0))) or ["items", "current"],
    "reverse": lambda s: s["items"].reverse() or ["items"],
    "pick": lambda s: s.update(current=s["items"][0]) or ["current"],
    "filter": lambda s: s.update(items=s["items"][-2:]) or ["items"],
    "count": lambda s: s.update(count=s["count"] + s["current"]["tries"]) or ["count"],
    "log": lambda s: s["log"].append(s["count"]) or ["log"],
    "log current": lambda s: s.update(log=[s["current"]]) or ["log"],
    "note": lambda s: s["facts"].update(last=s["count"]) or ["facts"],
    "note item": lambda s: s.update(facts={"item": s["items"][0]}) or ["facts"],
    "answer": lambda s: s.update(messages=[AIMessage("new")]) or ["messages"],
    "append message": lambda s: s["messages"].append(AIMessage("appended")) or ["messages"],
    "prompt": lambda s: s["messages"].insert(0, SystemMessage("first")) or ["messages"],
    "pop message": lambda s: (len(s["messages"]) > 1 and s["messages"].pop() and None) or ["messages"],
    "redact": lambda s: setattr(s["messages"][0], "content", "***") or ["messages"],
    "remove": lambda s: s.update(messages=[RemoveMessage(each.id) for each in s["messages"][2:]]) or ["messages"],
}
#: Each takes the members and the names of the changed ones.
UPDATES = {
    "changed": lambda s, names: {name: s[name] for name in names},
    "copied": lambda s, names: {name: copy.copy(s[name]) for name in names},
    "last": lambda s, names: {name: s[name] for name in names[-1:]},
    "command": lambda s, names: Command(update={name: s[name] for name in names}),
    "all": lambda s, names: dict(s),
    "same": None,
}


def node_of(edits, update):
    def node(state):
        members = state if isinstance(state, dict) else vars(state)
        names = [name for each in edits for name in EDITS[each](members)]
        return UPDATES[update](members, names) if UPDATES[update] else state

    return node


def program_of(generator):
    nodes = [
        (generator.sample([*EDITS], generator.randint(0, 2)), generator.choice([*UPDATES]), generator.random() < 0.7)
        for _ in range(generator.randint(2, 4))
    ]
    return generator.randrange(len(SCHEMAS)), nodes


async def outcome_of(program, wrap):
    nodes = [(wrap if is_step else lambda node: node)(node_of(*parts)) for *parts, is_step in program[1]]
    state = {"items": [{"tries": 0}, {"tries": 5}], "current": {"tries": 1}, "count": 0, "log": [], "facts": {}}
    state["messages"] = [("user", "question"), ("ai", "answer"), ("user", "thanks")]
    try:
        state = await sequence(SCHEMAS[program[0]], *nodes).compile().ainvoke(state)
    except flotilla.WrongState:
        return "refused"
    except (ValueError, IndexError) as problem:
        return type(problem).__name__
    texts = [each.text if isinstance(each, BaseMessage) else each for each in state["messages"]]
    return to_jsonable_python(state | {"messages": texts})


@pytest.mark.parametrize("seed", SEEDS)
async def test_steps_change_no_result(seed):
    @flotilla.workflow
    async def shop(number: int) -> Any:
        return await outcome_of(programs[number], flotilla.step)

    generator, differences, refusals = random.Random(seed), [], 0
    programs = [program_of(generator) for _ in range(60)]
    async with asyncio.timeout(120), flotilla.Node([shop], memory=True) as node:
        for number, program in enumerate(programs):
            expected, run = await outcome_of(program, lambda node: node), await node.start(shop, number)
            if (result := await run.result()) == "refused":
                refusals += 1
            elif result != expected:
                differences.append((program, result, expected))
            await flotilla.testing.replay([shop], await run.history())
    print(f"FLOTILLA_AGENT_SEEDS={seed}: {refusals} refusals", *differences, sep="\n")
    assert (differences, refusals < 30) == ([], True)
