"""Strict mode, and the check before a deploy."""

import asyncio
import contextlib
from pathlib import Path
from typing import Any

import pytest

import flotilla
from flotilla.testing import UnsafeDeploy, check_deploy
from support import echo, node_with, redeploy, until_paused, until_waiting

pytestmark = pytest.mark.flotilla

proceed = flotilla.Signal("proceed")


def recorder() -> tuple[list[str], Any]:
    effects: list[str] = []

    @flotilla.step
    async def effect(what: str) -> None:
        effects.append(what)

    return effects, effect


@pytest.mark.parametrize("strict", ["workflow", "node"])
async def test_a_new_step_before_the_end_of_the_history_pauses_a_strict_run(strict: str) -> None:
    (effects, effect), added = recorder(), []

    @flotilla.workflow(strict=strict == "workflow")
    async def ordering() -> None:
        if added:
            await effect("added")
        await echo(1)
        await proceed.receive()

    async with node_with(ordering, strict_replay=strict == "node") as node:
        await redeploy(run := await node.start(ordering), lambda: added.append(True))
        assert "strict mode" in await until_paused(run)
    assert effects == []


@pytest.mark.parametrize("kind", [NameError, AttributeError, ModuleNotFoundError, TypeError])
@pytest.mark.parametrize("path", ["plain", "saga", "group", "other task"])
async def test_a_bug_pauses_a_strict_run_once_and_before_any_undo_step(kind: type[Exception], path: str) -> None:
    effects, effect = recorder()

    async def fail() -> None:
        await echo(1)
        raise kind("ammount")

    async def hold() -> None:
        async with flotilla.compensating() as saga:
            saga.undo(effect, "undo")
            if path == "group":
                async with asyncio.TaskGroup() as group:
                    group.create_task(fail())
            await (proceed.receive() if path == "other task" else fail())

    @flotilla.workflow(strict=True)
    async def ordering() -> None:
        _holder = asyncio.create_task(hold()) if path == "other task" else None
        await (hold() if path in ("saga", "group") else fail())

    async with node_with(ordering) as node:
        reason = await until_paused(run := await node.start(ordering))
        assert kind.__name__ in reason
        assert "in fail" in reason
        assert effects == []
        await run.resume(accept=True)
        with pytest.raises(flotilla.RunFailed, match="ammount"):
            await run.result()
    assert effects == ([] if path == "plain" else ["undo"])


@flotilla.error
class WrongKind(TypeError):
    pass


@pytest.mark.parametrize("source", ["lenient run", "step", "registered error", "other error"])
async def test_other_errors_still_fail_a_run(source: str) -> None:
    @flotilla.step
    async def broken() -> None:
        raise TypeError

    @flotilla.workflow(strict=source != "lenient run")
    async def ordering() -> None:
        if source == "step":
            await broken()
        raise {"registered error": WrongKind, "other error": ValueError}.get(source, TypeError)

    async with node_with(ordering) as node:
        with pytest.raises(flotilla.RunFailed):
            await (await node.start(ordering)).result()


async def test_a_caught_refusal_pauses_a_strict_run_before_its_next_step(caplog: pytest.LogCaptureFixture) -> None:
    effects, effect = recorder()

    @flotilla.workflow(strict=True)
    async def reading() -> None:
        with contextlib.suppress(Exception):
            Path(__file__).read_text()
        await effect("next")

    async with node_with(reading) as node:
        run = await node.start(reading)
        assert "cannot use files" in await until_paused(run)
        assert effects == []
        assert any(each.name == "flotilla" and "was refused" in each.getMessage() for each in caplog.records)
        await run.resume(accept=True)
        await run.result()


async def test_the_check_before_a_deploy_lists_the_runs_that_would_change_and_executes_nothing() -> None:
    effects, effect = recorder()

    def release(*names: str, version: int = 1) -> flotilla.Workflow[None, None]:
        @flotilla.workflow(version=version)
        async def ordering() -> None:
            for name in names:
                await effect.options(name=name)(name)
            await proceed.receive()

        return ordering

    @flotilla.workflow
    async def waiting() -> None:
        await proceed.receive()

    async def verdicts(*definitions: Any, **settings: Any) -> list[tuple[str, str]]:
        with pytest.raises(UnsafeDeploy) as caught:
            await check_deploy(definitions, address, **settings)
        assert isinstance(caught.value, AssertionError)
        assert caught.value.findings[0]["id"] in caught.value.report == str(caught.value)
        return sorted((each["id"], each["verdict"]) for each in caught.value.findings)

    async with node_with(old := release("charge"), waiting, http="127.0.0.1:0") as node:
        for workflow, id in ((old, "order-1"), (old, "order-2"), (waiting, "other")):
            await until_waiting(await node.start(workflow, id=id))
        address = node.http_address
        assert (await check_deploy([old, waiting], address))["checked"] == 3
        assert (await check_deploy([old], address, types=[old], sample=1))["checked"] == 1
        added = await verdicts(release("verify", "charge"), waiting)
        assert added == [("order-1", "startsNewCall"), ("order-2", "startsNewCall")]
        assert await verdicts(old) == [("other", "parks")]
        assert await verdicts(release(), types=["ordering"]) == [("order-1", "dropsRecord"), ("order-2", "dropsRecord")]
    assert effects == ["charge", "charge"]
