"""Interceptors and headers."""

import asyncio
import contextlib
import threading
from contextvars import ContextVar
from dataclasses import dataclass

import pytest

import flotilla
from support import echo, node_with, until_waiting

pytestmark = pytest.mark.flotilla

go = flotilla.Signal("go", None)
ask = flotilla.Update("ask", None)
user = ContextVar("user", default="nobody")


@contextlib.contextmanager
def carry_user(call):
    if call.is_outgoing:
        call.headers["user"] = user.get()
    token = user.set(call.headers["user"])
    try:
        yield
    finally:
        user.reset(token)


@flotilla.workflow
async def whoami() -> list[str]:
    hidden = flotilla.step(lambda: read_user())
    found = [user.get(), await flotilla.step(read_user)(), await flotilla.step(lambda: user.get())(), await hidden()]
    ask.handle(lambda: hidden())
    await go.receive()
    return found


async def read_user() -> str:
    return user.get()


def recorder(ends):
    @contextlib.contextmanager
    def record(call):
        try:
            yield
        except BaseException as error:
            ends.append(f"{call.kind} {call.name} {type(error).__name__}")
            raise
        ends.append(f"{call.kind} {call.name}{' suspended' if call.is_suspended else ''}")

    return record


async def test_a_context_variable_travels_through_a_worker_and_its_checks() -> None:
    hooks = {"interceptors": [carry_user]}
    async with (
        node_with(whoami, http="127.0.0.1:0", workflows_on="code") as node,
        flotilla.WorkflowWorker([whoami], join=node.http_address, queue="code", **hooks),
    ):

        def send() -> None:
            with flotilla.BlockingClient(node.http_address, **hooks) as client:
                user.set("ann")
                client.start(whoami, id="w")
                user.set("bob")
                assert client.start(whoami, id="w").update(ask) == "bob"

        await asyncio.to_thread(send)
        await flotilla.testing.check_deploy([whoami], node.http_address, interceptors=[recorder(ends := [])])
        assert "workflow whoami suspended" in ends
        run = node.get_run("w")
        await run.signal(go, None, headers={"user": "cy"})
        assert await run.result() == ["ann"] * 4
        await flotilla.testing.replay([whoami], await run.history(), **hooks)


async def test_the_replays_of_a_simulation_have_its_interceptors(simulate) -> None:
    user.set("ann")
    async with simulate([whoami], nodes=1, hash_seed=1, interceptors=[carry_user]) as sim:
        assert await (await sim.start(whoami, signal=(go, None))).result() == ["ann"] * 4


async def test_the_headers_of_a_message_reach_only_its_validator_steps_and_children(simulate) -> None:
    look = flotilla.step(lambda: dict(flotilla.headers()))

    @flotilla.workflow
    async def inner() -> dict:
        seen = asyncio.Queue()
        go.handle(lambda: seen.put_nowait(dict(flotilla.headers())))
        return await seen.get()

    @flotilla.workflow
    async def outer() -> dict:
        @ask.handle(validator=lambda: flotilla.headers()["b"] == "update")
        async def answer() -> list:
            child = await flotilla.start_child(inner, headers={"c": "child"})
            await go.send(child.id, None, headers={"d": "signal"})
            return [await look(), await child.result()]

        with pytest.raises(TypeError):
            flotilla.headers()["a"] = "changed"
        await go.receive()
        return await look()

    async with simulate([outer, inner], nodes=1) as sim:
        run = await sim.start(outer, headers={"a": "start", "b": "start"})
        both = {"a": "start", "b": "update"}
        assert await run.update(ask, headers={"b": "update"}) == [both, both | {"c": "child", "d": "signal"}]
        with pytest.raises(flotilla.Rejected):
            await run.update(ask)
        with pytest.raises(flotilla.InvalidInput, match="strings"):
            await run.signal(go, None, headers={"a": b"bytes"})
        await run.signal(go, None, headers={"a": "signal"})
        assert await run.result() == {"a": "start", "b": "start"}
        assert await (await sim.start(outer, signal=(go, None))).result() == {}


async def test_an_interceptor_sees_each_call_once_with_its_error() -> None:
    ends, threads = [], []

    def note_thread(call):
        threads.extend([threading.get_ident()] if call.name == "flaky" else [])
        return contextlib.nullcontext()

    @flotilla.step(retry=flotilla.Retry(2, delay=0))
    def flaky() -> None:
        assert threads.pop() == threading.get_ident()
        raise KeyError

    @flotilla.workflow
    async def inner() -> None:
        go.handle(lambda: 1 / 0)
        await asyncio.Event().wait()

    @flotilla.workflow
    async def outer() -> None:
        child = await flotilla.start_child(inner)
        await go.send(child.id, None)
        await asyncio.gather(child.result(), return_exceptions=True)
        async with flotilla.compensating() as saga:
            saga.undo(echo, 1)
            await flaky()

    async with node_with(outer, inner, interceptors=[recorder(ends), note_thread]) as node:
        with pytest.raises(flotilla.RunFailed):
            await (await node.start(outer)).result()
        with pytest.raises(flotilla.NotFound):
            await node.get_run("absent").query("state")
    assert sorted(ends) == [
        "child inner",
        "handler go ZeroDivisionError",
        "query state NotFound",
        "signal go",
        "start outer",
        "step echo",
        "step flaky KeyError",
        "step flaky KeyError",
        "workflow inner ZeroDivisionError",
        "workflow outer StepFailed",
    ]


async def test_leaving_memory_and_continuing_as_new_are_no_failures() -> None:
    ends = []

    @flotilla.workflow
    async def waiting(is_next: bool) -> None:
        await (go.receive() if is_next else flotilla.continue_as_new(True))

    async with node_with(waiting, interceptors=[recorder(ends)]) as node:
        await until_waiting(await node.start(waiting, False))
    assert sorted(ends) == ["start waiting", "workflow waiting", "workflow waiting suspended"]


async def test_an_interceptor_can_refuse_a_call_but_not_hide_its_error() -> None:
    outer, inner = [], []

    @dataclass(frozen=True)
    class Forbidden(Exception):
        pass

    def refuse(call):
        raise Forbidden

    hooks = [recorder(outer), lambda _: contextlib.suppress(Exception), refuse, recorder(inner)]
    async with node_with(whoami, interceptors=hooks) as node:
        with pytest.raises(Forbidden):
            await node.start(whoami)
        assert await node.count_runs() == 0
    assert (outer, inner) == (["start whoami Forbidden"], [])


@pytest.mark.parametrize("mistake", [None, read_user, carry_user.__wrapped__])
def test_what_cannot_be_an_interceptor_is_refused_at_once(mistake) -> None:
    with pytest.raises(TypeError, match="contextmanager"):
        flotilla.Client(interceptors=[mistake])
