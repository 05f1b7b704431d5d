"""The messages in the context of a tool's step are copied only if the tool uses them."""

import copy
import pickle

import pytest
from pydantic_ai import RunContext
from pydantic_ai.messages import ModelMessagesTypeAdapter, ModelRequest, UserPromptPart

import flotilla
from flotilla.agents import _pydantic_history
from flotilla.agents._pydantic_history import History
from shops import result_of
from test_pydantic_ai import output, shop

pytestmark = pytest.mark.flotilla


def original():
    return [ModelRequest([UserPromptPart("hello")])]


def unpacked(history):
    (first,) = history
    return [first]


@pytest.mark.parametrize(
    "take",
    [
        *(ModelMessagesTypeAdapter.validate_python, list, tuple, reversed, copy.copy, unpacked),
        lambda history: history,
        lambda history: history[:],
        lambda history: [*history],
        lambda history: history.copy(),
        lambda history: history + original(),
        lambda history: (original() + history)[1:],
        lambda history: 1 * history,
        lambda history: sorted(history, key=id),
        lambda history: [history.pop()],
    ],
)
def test_an_edit_of_a_message_is_refused_and_does_not_reach_the_run(take):
    history = History(given := original())
    next(iter(take(history))).parts[0].content = "edited"
    assert given[0].parts[0].content == "hello"
    with pytest.raises(flotilla.WrongState, match=r"ctx\.messages"):
        history.check()


@pytest.mark.parametrize("change", [History.clear, lambda history: history.extend(original())])
def test_a_change_of_the_list_is_refused(change):
    change(history := History(original()))
    with pytest.raises(flotilla.WrongState, match=r"ctx\.messages"):
        history.check()


def test_the_messages_can_be_serialized():
    history = History(given := original())
    assert ModelMessagesTypeAdapter.dump_json(history) == ModelMessagesTypeAdapter.dump_json(given)
    assert pickle.loads(pickle.dumps(history)) == copy.deepcopy(history) == given
    history.check()


async def test_only_a_tool_that_reads_the_messages_gets_its_own_copies(monkeypatch):
    async def count(ctx: RunContext[None]) -> int:
        return len(ctx.messages)

    async def read(ctx: RunContext[None]) -> str:
        return ctx.messages[0].parts[0].content

    async def copies_for(script):
        copies.clear()
        await result_of(output(shop(tools=[count, read])), script)
        return len(copies)

    copies, copied = [], _pydantic_history.copied
    monkeypatch.setattr(_pydantic_history, "copied", lambda *args: copies.append(args) or copied(*args))
    assert await copies_for("count") == await copies_for("count count count") < await copies_for("count read")
