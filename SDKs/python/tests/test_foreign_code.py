"""Finalizers, signal handlers and logging handlers that run in the middle of workflow code."""

import asyncio
import gc
import logging
import signal
import sys

import pytest

import flotilla
from support import echo, node_with, python, result_of

pytestmark = pytest.mark.flotilla


async def test_a_task_of_a_finalizer_runs_on_the_programs_loop_and_shifts_no_hash():
    tasks = []

    class Unclosed:
        def __del__(self):
            tasks.append(asyncio.create_task(asyncio.sleep(0)))

    held = [Unclosed()]
    held[0].cycle = held[0]

    @flotilla.workflow
    async def collecting():
        before = asyncio.create_task(echo(1))
        held.clear()
        gc.collect()
        after = asyncio.create_task(echo(2))
        await asyncio.gather(before, after)
        return hash(after) - hash(before)

    assert await result_of(collecting) == 1
    assert tasks[0].get_loop() is asyncio.get_running_loop()


async def test_a_collection_runs_no_python_code_of_the_sdk_which_would_swallow_an_interrupt():
    @flotilla.workflow
    async def idle():
        pass

    modules = []
    async with node_with(idle):
        gc.collect()
        sys.setprofile(lambda frame, *_: modules.append(frame.f_globals["__name__"]))
        gc.collect()
        sys.setprofile(None)
    assert not [name for name in modules if name.startswith("flotilla")]


@pytest.mark.parametrize("runner", ["asyncio", "uvloop"])
@pytest.mark.parametrize(
    "action",
    [
        "cancel_all()",
        "asyncio.create_task(shutdown())",
        "asyncio.create_task(node.close())",
        "asyncio.get_event_loop().stop()",
        "asyncio.get_running_loop().call_soon_threadsafe(cancel_all)",
    ],
)
def test_a_signal_handler_in_workflow_code_ends_the_program_and_spares_the_run(tmp_path, action, runner):
    program = f"""
        import asyncio, contextlib, signal, flotilla, {runner}
        pending, go = [signal.SIGTERM], flotilla.Signal("go")

        @flotilla.workflow
        async def ordering():
            if pending:
                signal.raise_signal(pending.pop())
            await go.receive()
            return "shipped"

        def cancel_all():
            for task in asyncio.all_tasks():
                task.cancel()

        async def shutdown():
            cancel_all()

        async def main():
            async with flotilla.Node([ordering], data="data") as node:
                loop = asyncio.get_running_loop()
                signal.signal(signal.SIGTERM, lambda *_: (print(asyncio.get_running_loop() is loop), {action}))
                await node.start(ordering, id="order")
                await asyncio.wait_for(node.wait_closed(), 20)

        with contextlib.suppress(asyncio.CancelledError, RuntimeError, flotilla.Stopped):
            {runner}.run(main())
        with flotilla.BlockingNode([ordering], data="data") as node:
            node.get_run("order").signal(go, None)
            print(node.get_run("order").result(timeout=20))
    """
    ended = python(program, tmp_path)
    assert ended.stdout == "True\nshipped\n", ended.stderr


@pytest.mark.parametrize("is_once", [False, True])
async def test_the_program_finds_the_signal_handler_that_it_has_installed_last(is_once):
    found = []

    def handle(number, _):
        found.append(signal.getsignal(number))
        if is_once:
            signal.signal(number, signal.SIG_IGN)

    @flotilla.workflow
    async def interrupted():
        signal.raise_signal(signal.SIGUSR1)

    earlier = signal.signal(signal.SIGUSR1, handle)
    try:
        await result_of(interrupted)
    finally:
        last = signal.signal(signal.SIGUSR1, earlier)
    assert found[0] is handle
    assert last is (signal.SIG_IGN if is_once else handle)


def test_a_native_handler_in_front_of_a_python_handler_stays_installed(tmp_path):
    program = """
        import asyncio, faulthandler, signal, flotilla

        @flotilla.workflow
        async def idle():
            pass

        async def main():
            async with flotilla.Node([idle], memory=True) as node:
                await (await node.start(idle)).result()

        signal.signal(signal.SIGUSR1, lambda *_: print("handled"))
        faulthandler.register(signal.SIGUSR1, chain=True)
        asyncio.run(main())
        signal.raise_signal(signal.SIGUSR1)
    """
    ended = python(program, tmp_path)
    assert ended.stdout == "handled\n"
    assert "most recent call first" in ended.stderr


async def test_a_handler_of_the_run_logger_starts_its_task_on_the_programs_loop(monkeypatch):
    seen = []

    class Shipping(logging.Handler):
        def emit(self, record):
            task = asyncio.create_task(asyncio.sleep(0))
            seen.append((task.get_loop(), record.funcName, record.workflow, flotilla.current_run().workflow))

    @flotilla.workflow
    async def talking():
        flotilla.logger.warning("hello")
        await echo(1)

    monkeypatch.setattr(flotilla.logger.logger, "handlers", [Shipping()])
    await result_of(talking)
    assert seen == [(asyncio.get_running_loop(), "talking", "talking", "talking")]


async def test_a_task_of_a_plain_loggers_handler_stays_in_the_run_because_histories_have_its_steps(monkeypatch):
    tasks, saved, logger = [], [], logging.getLogger("shop")

    @flotilla.step
    async def save(line: str) -> None:
        saved.append(line)

    async def ship(record):
        await save(record.msg)

    class Recording(logging.Handler):
        def emit(self, record):
            tasks.append(asyncio.create_task(ship(record)))

    @flotilla.workflow
    async def talking():
        logger.warning("hello")
        await echo(1)
        await echo(2)

    monkeypatch.setattr(logger, "handlers", [Recording()])
    await result_of(talking)
    assert saved == ["hello"]
