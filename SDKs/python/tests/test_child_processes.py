"""A signal to the process group kills a step's children, possibly long before the program closes its node."""

import asyncio
import concurrent.futures.process
import multiprocessing
import os
import signal
import subprocess

import pytest
import uvloop

import flotilla
from support import node_with, python, result_of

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


def called():
    raise RuntimeError(subprocess.call(KILLED))


async def awaited_in_passing():
    raise RuntimeError(await (await asyncio.create_subprocess_exec(*KILLED)).wait())


@pytest.mark.parametrize("function", [checked, unchecked, awaited, spawned, pooled, called, awaited_in_passing])
async def test_a_step_whose_child_a_signal_kills_runs_again_after_a_slow_shutdown(function, tmp_path, monkeypatch):
    monkeypatch.setattr(flotilla._work, "_SHUTDOWN_SECONDS", 0)
    await check_that_it_runs_again(function, tmp_path, monkeypatch)


def system():
    raise RuntimeError(os.system("kill -TERM $$"))


def trapped():
    subprocess.run(["sh", "-c", "trap 'exit 255' TERM; kill -TERM $$"], check=True)


def under_uvloop():
    uvloop.run(awaited_in_passing())


@pytest.mark.parametrize("function", [system, trapped, under_uvloop])
async def test_a_step_whose_child_hides_the_signal_runs_again_after_a_prompt_shutdown(function, tmp_path, monkeypatch):
    monkeypatch.setattr(flotilla._work, "_SHUTDOWN_SECONDS", 3600)
    await check_that_it_runs_again(function, tmp_path, monkeypatch)


async def check_that_it_runs_again(function, tmp_path, monkeypatch):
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


def succeeded():
    raise ValueError(subprocess.call(["true"]))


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


@pytest.mark.parametrize("function", [failed, succeeded, stopped, stopped_with_its_group, timed_out])
async def test_a_failure_waits_for_no_slow_shutdown_if_the_child_exits_or_the_step_stops_it(function, monkeypatch):
    monkeypatch.setattr(flotilla._work, "_EXIT_SECONDS", 3600)
    monkeypatch.setattr(flotilla._work, "_SHUTDOWN_SECONDS", 0 if function is failed else 3600)

    @flotilla.workflow
    async def render() -> None:
        await flotilla.step(function)()

    async with node_with(render) as node:
        with pytest.raises(flotilla.RunFailed):
            await (await node.start(render)).result()


async def test_a_held_failure_does_not_use_up_the_grace_period(tmp_path, monkeypatch):
    monkeypatch.setattr(flotilla._work, "_SHUTDOWN_SECONDS", 0)
    began = asyncio.Event()

    @flotilla.step
    async def convert() -> None:
        if not began.is_set():
            began.set()
            while not flotilla.current_step().is_closing:
                await asyncio.sleep(0.01)
            system()

    @flotilla.workflow
    async def render() -> None:
        await convert()

    async with asyncio.timeout(20), flotilla.Node([render], data=tmp_path, step_grace_period="60s") as node:
        await node.start(render, id="one")
        await began.wait()
    async with flotilla.Node([render], data=tmp_path) as node:
        await node.get_run("one", render).result(timeout=20)


DRAINING = """
import asyncio, os, signal, subprocess, sys, flotilla, uvloop
os.setsid()
flotilla._work._SHUTDOWN_SECONDS = 0.2
TRAPPING = "trap 'exit 255' TERM; kill -TERM 0"
signals = []
signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))

def system():
    assert signals or os.system("kill -TERM 0") == 0

def trapped():
    assert signals or subprocess.call(TRAPPING, shell=True) == 0

async def awaited():
    assert signals or await (await asyncio.create_subprocess_shell(TRAPPING)).wait() == 0

@flotilla.workflow
async def render():
    await flotilla.step(globals()[sys.argv[1]])()
    return "done"

async def main():
    async with flotilla.Node([render], data="data", step_grace_period="10ms") as node:
        await node.start(render, id="one")
        while not signals:
            await asyncio.sleep(0.01)
        await asyncio.sleep(1)
    async with flotilla.Node([render], data="data") as node:
        print(await node.get_run("one").result(timeout=20))

uvloop.run(main())
"""


@pytest.mark.parametrize("function", ["system", "trapped", "awaited"])
def test_a_step_whose_child_hides_the_groups_signal_runs_again_after_a_slow_shutdown(function, tmp_path):
    ended = python(DRAINING, tmp_path, function)
    assert ended.stdout == "done\n", ended.stderr


def test_the_witness_of_signals_is_no_child_holds_no_file_and_ends_with_the_node(tmp_path):
    program = """
        import contextlib, os, pathlib, time, flotilla
        os.setsid()
        reader, writer = os.pipe2(0)

        def others():
            found = []
            for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
                with contextlib.suppress(OSError):
                    if os.getpgid(pid) == os.getpid() != pid and pathlib.Path(f"/proc/{pid}/cmdline").read_text():
                        found.append(pid)
            return found

        @flotilla.workflow
        async def render():
            await flotilla.step(lambda: os.system("true") + os.system("true"), name="convert")()

        with flotilla.BlockingNode([render], memory=True) as node:
            node.start(render).result()
            os.close(writer)
            print(len(others()), os.read(reader, 1))
            with contextlib.suppress(ChildProcessError):
                print(os.waitpid(-1, os.WNOHANG))
        while others():
            time.sleep(0.01)
    """
    ended = python(program, tmp_path)
    assert ended.stdout == "1 b''\n", ended.stderr
