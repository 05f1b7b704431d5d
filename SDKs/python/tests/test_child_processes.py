"""A signal to the process group kills a step's children, possibly long before the program closes its node."""

import asyncio
import concurrent.futures.process
import multiprocessing
import os
import signal
import subprocess

import pytest

import flotilla
from support import node_with, result_of

pytestmark = pytest.mark.flotilla

KILLED = ["sh", "-c", "kill -TERM $$"]


def checked():
    subprocess.run(KILLED, check=True)


def unchecked():
    ended = subprocess.run(KILLED)
    raise RuntimeError(ended.stderr)


async def awaited():
    child = await asyncio.create_subprocess_exec(*KILLED)
    await child.wait()
    raise RuntimeError("no output")


def spawned():
    child = multiprocessing.get_context("spawn").Process(target=signal.raise_signal, args=[signal.SIGTERM])
    child.start()
    child.join()
    raise RuntimeError("no output")


def pooled():
    raise concurrent.futures.process.BrokenProcessPool


@pytest.mark.parametrize("function", [checked, unchecked, awaited, spawned, pooled])
async def test_a_step_whose_child_a_signal_kills_runs_again_after_a_slow_shutdown(function, tmp_path, monkeypatch):
    monkeypatch.setattr(flotilla._work, "_SHUTDOWN_SECONDS", 0)
    raised, original = asyncio.Event(), flotilla._work.Work.raised
    monkeypatch.setattr(flotilla._work.Work, "raised", lambda *arguments: (original(*arguments), raised.set()))

    @flotilla.workflow
    async def render() -> str:
        return await flotilla.step((lambda: "done") if raised.is_set() else function, name="convert")()

    async with flotilla.Node([render], data=tmp_path, step_grace_period="10ms") as node:
        run = await node.start(render, id="one")
        await raised.wait()
        with pytest.raises(flotilla.TimedOut):
            await run.result(timeout=0.1)
    async with flotilla.Node([render], data=tmp_path) as node:
        assert await node.get_run("one", render).result(timeout=20) == "done"


async def test_the_failure_is_recorded_if_the_node_stays_open_and_its_wait_is_not_attempt_time(monkeypatch):
    monkeypatch.setattr(flotilla._work, "_EXIT_SECONDS", 0.3)

    @flotilla.step(retry=flotilla.Retry(attempts=100, attempt_timeout=0.2, never=(subprocess.CalledProcessError,)))
    async def convert() -> None:
        raise subprocess.CalledProcessError(-signal.SIGTERM, "convert")

    @flotilla.workflow
    async def render() -> None:
        await convert()

    with pytest.raises(flotilla.RunFailed, match="SIGTERM"):
        await result_of(render)


def failed():
    subprocess.run(["false"], check=True)


def stopped():
    with subprocess.Popen(["sleep", "600"]) as helper:
        helper.terminate()
    raise ValueError


def stopped_with_its_group():
    with subprocess.Popen(["sleep", "600"], start_new_session=True) as helper:
        os.killpg(helper.pid, signal.SIGTERM)
    raise ValueError


async def timed_out():
    child = await asyncio.create_subprocess_exec(*KILLED)
    await child.wait()
    raise TimeoutError


@pytest.mark.parametrize("function", [failed, stopped, stopped_with_its_group, timed_out])
async def test_a_failure_is_not_held_back_if_the_child_fails_or_the_step_stops_it(function, monkeypatch):
    monkeypatch.setattr(flotilla._work, "_EXIT_SECONDS", 3600)

    @flotilla.workflow
    async def render() -> None:
        await flotilla.step(function)()

    async with node_with(render) as node:
        with pytest.raises(flotilla.RunFailed):
            await (await node.start(render)).result()
