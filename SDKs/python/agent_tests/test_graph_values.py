"""Values in the results of nodes and tools that `==` or a serializer treats in a special way."""

import dataclasses
import functools
import threading
import uuid
from typing import Any, TypedDict

import numpy
import pydantic
import pytest
from langchain_core.messages import AIMessage, ToolMessage
from openai.types.chat import ChatCompletion

import flotilla
from flotilla import _encoding
from flotilla.agents._langgraph_results import dump, load
from flotilla.agents._merges import is_equal
from flotilla.agents._pydantic_outputs import _recorded, _restored
from shops import result_of
from test_step_nodes import final_state, sequence

pytestmark = pytest.mark.flotilla


class State(TypedDict, total=False):
    value: Any


class Invoice(pydantic.BaseModel):
    total: int
    _discount: int = 0
    _lock: Any = pydantic.PrivateAttr(default_factory=threading.Lock)


@dataclasses.dataclass
class Receipt:
    total: int

    @functools.cached_property
    def tax(self):
        return self.total // 5


def discounted(value):
    value._discount = 30
    return value


@pytest.mark.parametrize("kind", [Invoice, Receipt])
async def test_a_step_cannot_return_an_attribute_that_its_record_would_lose(kind):
    step = flotilla.step(lambda state: {"value": [discounted(kind(total=100))]}, name="redeem")
    with pytest.raises(flotilla.RunFailed, match=r"result\.value\.0\._discount of step 'redeem'"):
        await final_state(sequence(State, step), {})


def test_neither_can_an_artifact():
    with pytest.raises(flotilla.Unencodable, match=r"result\._discount"):
        dump(ToolMessage("done", tool_call_id="call", artifact=discounted(Invoice(total=100))))


def test_an_attribute_that_its_class_rebuilds_is_no_loss():
    assert (receipt := Receipt(100)).tax == 20
    assert [each.total for each in load(dump([receipt, Invoice(total=5)]))] == [100, 5]


class Folder(pydantic.BaseModel):
    folders: list["Folder"] = []
    _parent: Any = None

    def model_post_init(self, context):
        for each in self.folders:
            each._parent = self


class Drive(Folder):
    _id: uuid.UUID = pydantic.PrivateAttr(default_factory=uuid.uuid4)


def test_a_model_may_refer_to_its_parent_and_draw_a_private_value(caplog):
    _encoding.warn.cache_clear()
    root = load(dump(Drive(folders=[Folder()])))
    assert root.folders[0]._parent is root
    assert "Drive draws another _id" in caplog.text
    caplog.clear()


def test_the_result_of_an_output_function_may_refer_to_its_parent():
    def outline() -> Folder:
        return Folder(folders=[Folder()])

    root = _restored(outline, _recorded(outline, outline()))
    assert root.folders[0]._parent is root


def test_the_response_of_a_provider_may_lose_its_request_id():
    response = ChatCompletion(id="a", choices=[], created=1, model="mock", object="chat.completion")
    response._request_id = "request"
    assert load(dump(response)).id == "a"


async def test_a_step_may_return_a_part_of_the_state_that_holds_an_array():
    keep = flotilla.step(lambda state: {"value": state["value"][:1]}, name="keep")

    async def ask(script):
        chunks = [{"text": text, "vector": numpy.ones(3)} for text in "ab"]
        (kept,) = (await sequence(State, keep).compile().ainvoke({"value": chunks}))["value"]
        return kept is chunks[0]

    assert await result_of(ask) is True


@pytest.mark.parametrize("other", [numpy.ones(2), numpy.ones((2_000, 1)), numpy.arange(2_000) != 1_000, [1.0] * 2_000])
def test_arrays_are_compared_by_all_their_items(other):
    assert is_equal([{"vector": numpy.ones(2_000)}], [{"vector": numpy.ones(2_000)}])
    assert not is_equal([{"vector": numpy.ones(2_000)}], [{"vector": other}])


async def test_the_stack_of_a_failed_attempt_shows_the_function_of_the_node():
    @flotilla.step
    def charge(state):
        return state["missing"]

    @flotilla.workflow
    async def order() -> None:
        await sequence(State, charge).compile().ainvoke({})

    async with flotilla.Node([order], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (await node.start(order, id="a")).result(timeout=30)
        history = await node.request("GET", "/v1/workflows/a/history?values=1")
    (step,) = [event for event in history["events"] if event["name"] == "charge"]
    assert 'state["missing"]' in step["errors"][-1]["stack"]


async def test_the_history_shows_the_text_of_a_message_that_a_node_returns():
    @flotilla.workflow
    async def order() -> None:
        step = flotilla.step(lambda state: {"value": AIMessage("On its way" + "!" * 5_000)}, name="answer")
        await sequence(State, step).compile().ainvoke({})

    async with flotilla.Node([order], memory=True) as node:
        await (await node.start(order, id="a")).result(timeout=30)
        history = str(await node.request("GET", "/v1/workflows/a/history?values=1"))
    assert "On its way" in history and "!" * 1_000 not in history
