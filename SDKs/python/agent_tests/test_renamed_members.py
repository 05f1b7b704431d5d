"""A deploy that renames a field of an agent's output, of a tool's result or of its arguments."""

import asyncio
import collections
import contextlib
import json
from typing import Literal

import agents
import pytest
from openai.types.responses import ResponseFunctionToolCall
from pydantic import AliasChoices, BaseModel, ConfigDict, Field, computed_field, create_model
from pydantic.alias_generators import to_camel
from pydantic_ai import NativeOutput

import flotilla
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import openai_agents
from flotilla.agents._lost_members import unknown_arguments
from flotilla.agents._openai_tools import schema_of
from model_server import call_of
from shops import SHOPS, deploy, deployed, events_of, reason_for_pause, result_of
from test_langgraph import chat

pytestmark = pytest.mark.flotilla


class Old(BaseModel):
    amount: int | None = None


class Renamed(BaseModel):
    cents: int | None = None


class Migrated(BaseModel):
    cents: int | None = Field(None, validation_alias=AliasChoices("cents", "amount"))


class Extended(Old):
    reason: str | None = None


async def output_of(name, kind):
    with flotilla.allow_io():
        if name == "pydantic-ai":
            asking = typed.shop(output_type=NativeOutput(kind)).run("hello")
        elif name == "openai-agents":
            asking = openai_agents.run(runners.shop(output_type=kind), "hello")
        else:
            asking = chat().with_structured_output(kind).ainvoke("hello")
    await asking


async def tool_result_of(name, kind):
    def quote():
        return Old(amount=300)

    quote.__annotations__["return"] = kind
    with flotilla.allow_io():
        ask = SHOPS[name](quote)
    await ask("quote")


@pytest.mark.parametrize("kind", [Renamed, Migrated, Extended])
@pytest.mark.parametrize(
    ("ask", "name"),
    [*((output_of, each) for each in SHOPS), (tool_result_of, "pydantic-ai"), (tool_result_of, "openai-agents")],
)
async def test_a_run_pauses_if_a_recorded_value_would_lose_a_renamed_field(ask, name, kind, server, caplog):
    async def body(settings, wait):
        await ask(name, settings["kind"])
        await wait()
        return []

    server.replies = [({"content": '{"amount": 300, "invented": 1}'}, "stop")] if ask is output_of else []
    async with deployed({"kind": Old}, {"kind": kind}, body) as run:
        if kind is Renamed:
            assert "ignores the member 'amount'" in await reason_for_pause(run)
            caplog.clear()
        else:
            await run.result()


def refunding(name, kind, refunds, fails=False, **options):
    async def refund(request):
        refunds.append(request)
        if fails:
            raise flotilla.OutcomeUnknown("lost")
        return "done"

    refund.__annotations__ = {"request": list[kind], "return": str}
    return SHOPS[name](refund, **options)


CALL = (call_of("refund", json.dumps({"request": [{"amount": 300, "invented": 1}]})), "tool_calls")


@pytest.mark.parametrize("kind", [Renamed, Extended])
@pytest.mark.parametrize("name", SHOPS)
async def test_an_approved_call_does_not_run_without_a_renamed_argument(name, kind, server, caplog):
    @flotilla.workflow
    async def flow() -> None:
        await asks[-1]("hello")

    server.replies, refunds = [CALL], []
    asks = [refunding(name, Old, refunds)]
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        await deploy(run := await node.start(flow), lambda: asks.append(refunding(name, kind, refunds)))
        if kind is Renamed:
            assert "no longer names the argument 'request.amount'" in await reason_for_pause(run)
            caplog.clear()
            asks.pop()
            await run.resume()
        await run.result()
    assert [each.amount for (each,) in refunds] == [300]


@pytest.mark.parametrize("is_required", [False, True])
@pytest.mark.parametrize("name", SHOPS)
async def test_an_approved_call_is_not_dropped_for_an_argument_that_a_deploy_has_added(name, is_required, caplog):
    def version(is_new):
        async def refund(order: str) -> None:
            refunds.append(order)

        async def strict(order: str, reason: str | None) -> None:
            refunds.append(reason)

        async def lenient(order: str, reason: str = "", note: str = None) -> None:  # noqa: RUF013
            refunds.append(order)

        chosen = (strict if is_required else lenient) if is_new else refund
        chosen.__name__ = "refund"
        return SHOPS[name](chosen)

    @flotilla.workflow
    async def flow() -> None:
        await asks[-1]("refund")

    asks, refunds = [version(False)], []
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        await deploy(run := await node.start(flow), lambda: asks.append(version(True)))
        if is_required:
            assert "tool 'refund'" in await reason_for_pause(run)
            asks.pop()
            await run.resume()
            (request,) = await events_of(run, flotilla.agents.ApprovalRequest, 1)
            with contextlib.suppress(flotilla.AlreadyCompleted):
                await flotilla.agents.answer(run, request.id, True)
        await run.result()
    assert refunds == ["A1"]
    caplog.clear()


@pytest.mark.parametrize("name", SHOPS)
async def test_a_finished_call_does_not_keep_its_tool_from_a_rename(name, server):
    async def body(settings, wait):
        await settings["ask"]("hello")
        await wait()
        return []

    server.replies, refunds = [CALL], []
    old, new = ({"ask": refunding(name, each, refunds, guarded="")} for each in (Old, Renamed))
    async with deployed(old, new, body) as run:
        await run.result()
    assert len(refunds) == 1


@pytest.mark.parametrize("name", SHOPS)
async def test_a_redone_call_does_not_run_without_a_renamed_argument(name, server, caplog):
    @flotilla.workflow
    async def flow() -> None:
        await asks[-1]("hello")

    server.replies, refunds = [CALL], []
    asks = [refunding(name, Old, refunds, fails=True, guarded="")]
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(flow)).result()
        asks.append(refunding(name, Renamed, refunds, guarded=""))
        await run.retry()
        with pytest.raises(flotilla.RunFailed, match="no longer names the argument"):
            await run.result()
    assert len(refunds) == 1


class Entity(BaseModel):
    id: int

    def __eq__(self, other):
        return self.id == other.id

    __hash__ = None


class Patient(Entity):
    allergy: str


async def test_the_model_reads_the_fields_that_the_comparison_of_a_result_ignores():
    def patients() -> list[Entity]:
        return [Patient(id=1, allergy="nuts")]

    assert "nuts" in await result_of(SHOPS["pydantic-ai"](patients), "patients")


class Camel(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True)
    order_id: int = 0
    line_items: list["Camel"] = []


class Ratio(BaseModel):
    amount: int = Field(exclude=True)

    @computed_field
    def inverse(self) -> float:
        return 1 / (self.amount - 300)


@pytest.mark.parametrize("name", SHOPS)
async def test_unchanged_code_may_use_aliases_failing_properties_and_two_classes_for_one_answer(name, server):
    def order() -> Camel:
        return Camel(line_items=[Camel(order_id=7)])

    async def ask(script):
        for kind in Old, Renamed, Ratio:
            await output_of(name, kind)
        return await shop(script)

    server.replies, shop = [({"content": '{"amount": 300}'}, "stop")] * 3, SHOPS[name](order)
    assert "7" in await result_of(ask, "order")


@pytest.mark.parametrize(
    "schema", [{"anyOf": [{"$ref": "#"}] * 10}, {"properties": 5}, {"$ref": "#/missing/x"}, {"type": ["object"]}, None]
)
def test_an_odd_schema_reports_no_lost_argument(schema):
    assert unknown_arguments({"order": {"id": [1]}}, schema) == []


def test_a_required_field_of_a_nested_argument_is_missed():
    schema = create_model(
        "Arguments", request=list[create_model("Request", amount=int, reason=str)]
    ).model_json_schema()
    assert [each.path for each in unknown_arguments({"request": [{"amount": 1}]}, schema)] == ["request.reason"]


def test_a_hand_built_tool_does_not_require_its_optional_arguments():
    schema = create_model("Arguments", order=str, note=(str | None, None)).model_json_schema()
    declared = agents.FunctionTool("refund", "Refunds.", schema, lambda *_: asyncio.sleep(0))
    assert [each.path for each in unknown_arguments({}, schema_of(openai_agents.tool(declared)))] == ["order"]


class Line(Renamed):
    kind: Literal["line"] = "line"


class Fee(Old):
    kind: Literal["fee"] = "fee"


class Named(Renamed):
    name: str = ""


@pytest.mark.parametrize(
    ("hint", "given"),
    [
        (Line | Fee, {"kind": "line", "amount": 5}),
        (Named | Old, {"name": "tea", "amount": 5}),
        (tuple[Renamed, int], [{"amount": 5}, 1]),
    ],
)
def test_a_field_is_checked_against_its_own_class_of_a_union_or_a_tuple(hint, given):
    schema = create_model("Arguments", item=(hint, ...)).model_json_schema()
    assert [each.path for each in unknown_arguments({"item": given}, schema)] == ["item.amount"]


def test_a_field_that_the_tagged_class_has_is_known():
    schema = create_model("Arguments", item=(Line | Fee, ...)).model_json_schema()
    assert unknown_arguments({"item": {"kind": "fee", "amount": 5}}, schema) == []


async def test_a_call_is_checked_against_the_tool_of_its_own_namespace(caplog):
    class Refunding(agents.Model):
        async def get_response(self, *args, **kwargs):
            facts = {"name": "refund", "namespace": "billing", "arguments": '{"amount": 5}', "call_id": "call"}
            return agents.ModelResponse([ResponseFunctionToolCall(type="function_call", **facts)], agents.Usage(), None)

        def stream_response(self, *args, **kwargs):
            raise NotImplementedError

    async def by_amount(amount: int | None = None) -> None:
        pass

    async def by_cents(cents: int | None = None) -> None:
        raise AssertionError("the call has lost its amount")

    def namespace(name, function):
        tool = openai_agents.tool(agents.function_tool(function, name_override="refund", needs_approval=True))
        return agents.tool_namespace(name=name, description=name, tools=[tool])

    @flotilla.workflow
    async def support() -> None:
        tools = namespace("billing", settings["billing"]) + namespace("cards", by_amount)
        await openai_agents.run(agents.Agent(name="shop", model=model, tools=tools), "refund")

    settings, model = collections.UserDict(billing=by_amount), openai_agents.model(Refunding(), stream=False)
    async with asyncio.timeout(30), flotilla.Node([support], memory=True) as node:
        run = await node.start(support)
        await deploy(run, lambda: settings.update(billing=by_cents))
        assert "'amount'" in await reason_for_pause(run)
    caplog.clear()


@pytest.mark.parametrize(("name", "unknown"), [("amount", []), ("cents", ["item.amount"])])
def test_the_parts_of_a_nullable_schema_add_up(name, unknown):
    parts = [{"type": "object", "properties": {each: {"type": "integer"}}} for each in ("order", name)]
    schema = {"properties": {"item": {"anyOf": [{"allOf": parts}, {"type": "null"}]}}}
    assert [each.path for each in unknown_arguments({"item": {"order": 1, "amount": 5}}, schema)] == unknown


@pytest.mark.parametrize("item", [{"prefixItems": {"first": {}}}, {"prefixItems": 1}, {"anyOf": 1}, {"properties": 1}])
def test_a_malformed_schema_of_a_server_has_no_unknown_arguments(item):
    for given in [{"amount": 5}], {"amount": 5}:
        assert unknown_arguments({"item": given}, {"properties": {"item": item}}) == []
