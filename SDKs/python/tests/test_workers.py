"""Workflow workers on a stock node, which has none of their code."""

import asyncio
import contextlib
import http.client
import json
import logging
import logging.handlers
import re
import signal
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest

import flotilla
from support import COMMAND, echo, eventually, node_with, python, started, stock_node, until, until_waiting

pytestmark = pytest.mark.flotilla

#: Seconds. It only ends a test that hangs.
PATIENCE = 180
NODE_LOG = logging.getLogger("flotilla.node")

#: Its first step lasts until the worker closes. The input says how it ends. It takes an address and a window.
FIRST_WORKER = """
    import asyncio, sys
    import flotilla

    @flotilla.step
    async def where(ending: str) -> str:
        print("in the step")
        while not flotilla.current_step().is_closing:
            await asyncio.sleep(0.01)
        print("closing")
        if ending == "raise":
            raise RuntimeError("closing")
        if ending == "hang":
            await asyncio.Event().wait()
        return "first"

    @flotilla.workflow
    async def trip(ending: str) -> list[str]:
        return [await where(ending), await where(ending)]

    async def main():
        address, window = sys.argv[1:]
        async with flotilla.WorkflowWorker([trip], join=address, queue="shop", reconnect_window=window) as worker:
            print("open")
            await worker.serve()

    asyncio.run(main())
"""

go = flotilla.Signal("go", bool)


@flotilla.step
async def where(ending: str) -> str:
    return "second"


@flotilla.workflow
async def trip(ending: str) -> list[str]:
    return [await where(ending), await where(ending)]


@pytest.fixture(autouse=True)
def info_lines(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, NODE_LOG.name)


@pytest.fixture
def address() -> Iterator[str]:
    with stock_node() as address:
        yield address


@contextlib.asynccontextmanager
async def worker_with(address: str, *definitions: Any, **settings: Any) -> AsyncIterator[flotilla.WorkflowWorker]:
    """Opens a worker, and waits for its registration, which `open` does for only 3 s."""
    worker = flotilla.WorkflowWorker(definitions, join=address, queue="shop", **settings)
    lines = logging.handlers.BufferingHandler(sys.maxsize)
    NODE_LOG.addHandler(lines)
    try:
        async with asyncio.timeout(PATIENCE), worker:
            while not any("from queue shop" in line.getMessage() for line in lines.buffer):
                await asyncio.sleep(0.01)
            yield worker
    finally:
        NODE_LOG.removeHandler(lines)


@contextlib.asynccontextmanager
async def first_worker_in_a_step(
    address: str, directory: Path, ending: str, reconnect_window: str = "10s"
) -> AsyncIterator[subprocess.Popen[str]]:
    with started(FIRST_WORKER, directory, address, reconnect_window) as process:
        assert process.stdout.readline() == "open\n"
        async with flotilla.Client(address) as client:

            async def is_registered() -> bool:
                return '"trip"' in json.dumps(await client.request("GET", "/v1/workflow-versions"))

            await until(is_registered)
            await client.start("trip", ending, id="trip")
        assert process.stdout.readline() == "in the step\n"
        yield process


def pinned_on(build: str, version: int = 1) -> flotilla.Workflow[bool, str]:
    @flotilla.workflow(version=version, pinned=True)
    async def pinned(waits: bool) -> str:
        await echo(None)
        if waits:
            await go.receive()
        return build

    return pinned


def probe(log: pytest.LogCaptureFixture, path: str) -> tuple[int, str]:
    address = re.search(r"probes and metrics.* address=(\S+)", log.text)[1]
    with contextlib.closing(http.client.HTTPConnection(address, timeout=20)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()


async def test_a_worker_brings_its_workflows_and_objects_and_no_other_queue_can_take_them(address: str) -> None:
    counter = flotilla.Object("counter", initial=0)

    @counter.method
    def add(count: flotilla.State[int], amount: int) -> int:
        count.value += amount
        return count.value

    async with worker_with(address, trip, counter), flotilla.Client(address) as client:
        assert await (await client.start("trip", "")).result() == ["second", "second"]
        assert [await client.call(add, "key", 2) for _ in range(2)] == [2, 4]
        assert await client.state(counter, "key") == 4
        began = time.monotonic()
        with pytest.raises(flotilla.Conflict, match=r"trip.*shop"):
            async with flotilla.WorkflowWorker([trip], join=address, queue="other") as other:
                # Only a refusal that `open` has stopped waiting for may come later.
                assert time.monotonic() - began >= 3
                await other.wait_closed()


async def test_a_pinned_run_waits_for_its_build(address: str) -> None:
    async with worker_with(address, pinned_on("a"), build="a") as old:
        await until_waiting(await old.start("pinned", True, id="old"))
    async with worker_with(address, pinned_on("b"), build="b") as new:
        run = new.get_run("old")
        await run.signal(go, True)
        assert await (await new.start("pinned", False)).result() == "b"
        async with worker_with(address, pinned_on("a"), build="a"):
            assert await run.result() == (await run.describe())["build"] == "a"


async def test_a_fork_takes_a_version_and_filters_take_a_version_and_a_build(address: str) -> None:
    async with worker_with(address, pinned_on("one"), pinned_on("two", 2), build="a") as worker:
        run = await worker.start("pinned", False, version=1)
        assert await run.result() == "one"
        assert await (await run.fork("echo", id="fork", version=2)).result() == "two"
        assert [each["id"] async for each in worker.list_runs(workflow="pinned", version=2)] == ["fork"]
        assert [await worker.count_runs(build=build) for build in "ab"] == [2, 0]


@pytest.mark.parametrize(
    ("number", "ending", "place"), [(signal.SIGTERM, "return", "first"), (signal.SIGINT, "raise", "second")]
)
async def test_a_signal_hands_a_run_over_and_only_a_step_that_raises_is_repeated(
    address: str, tmp_path: Path, number: int, ending: str, place: str
) -> None:
    async with first_worker_in_a_step(address, tmp_path, ending) as first, worker_with(address, trip) as second:
        first.send_signal(number)
        assert await second.get_run("trip").result() == [place, "second"]
        assert (first.wait(20), first.stdout.read()) == (0, "closing\n")


async def test_a_second_signal_ends_a_closing_worker(address: str, tmp_path: Path) -> None:
    async with first_worker_in_a_step(address, tmp_path, "hang") as first:
        first.terminate()
        assert first.stdout.readline() == "closing\n"
        first.terminate()
        assert first.wait(20) == -signal.SIGTERM


async def test_the_run_of_a_killed_worker_moves_before_its_lease_expires(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    with stock_node("--log-level", "debug") as address:
        async with (
            first_worker_in_a_step(address, tmp_path, "hang", reconnect_window="500ms") as first,
            worker_with(address, trip, reconnect_window="10s") as second,
        ):
            first.kill()
            assert await second.get_run("trip").result() == ["second", "second"]
            # A worker whose lease has merely expired stays in this list.
            assert len((await second.request("GET", "/v1/workers"))["workers"]) == 1
    assert re.findall("not returned|was lost", capfd.readouterr().err)[:2] == ["not returned", "was lost"]


async def test_a_step_that_outlasts_the_grace_period_runs_again(address: str) -> None:
    began = asyncio.Event()

    @flotilla.step
    async def slow() -> None:
        if not began.is_set():
            began.set()
            await asyncio.Event().wait()

    @flotilla.workflow
    async def lasting() -> None:
        await slow()

    async with worker_with(address, lasting, grace_period=0.1) as worker:
        await worker.start(lasting, id="one")
        await began.wait()
    async with worker_with(address, lasting, grace_period="1m") as worker:
        await worker.get_run("one").result()


async def test_a_worker_serves_its_health_and_metrics(address: str, caplog: pytest.LogCaptureFixture) -> None:
    async with worker_with(address, trip, health="127.0.0.1:0", concurrency=100_000, reconnect_window=2):
        assert probe(caplog, "/health/live")[0] == probe(caplog, "/health/ready")[0] == 200
        assert 'flotilla_worker_concurrency{queue="shop"} 100000' in probe(caplog, "/metrics")[1]


async def test_a_stalled_worker_loses_its_runs_and_recovers(
    address: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    began = asyncio.Event()

    @flotilla.step(name="where")
    async def stuck(ending: str) -> None:
        began.set()
        await asyncio.Event().wait()

    @flotilla.workflow(name="trip")
    async def stalling(ending: str) -> None:
        await stuck(ending)

    async with worker_with(address, stalling, health="127.0.0.1:0", stall_timeout=0.5) as worker:
        await worker.start("trip", "hang")
        await began.wait()
        # These calls block the loop.
        eventually(lambda: probe(caplog, "/health/live")[0] == 503)
        with started(FIRST_WORKER, tmp_path, address, "10s") as other:
            assert sorted(other.stdout.readline() for _ in range(2)) == ["in the step\n", "open\n"]
            await until(lambda: asyncio.sleep(0, probe(caplog, "/health/ready")[0] == 200))
            await worker.close()


async def test_a_worker_with_the_wrong_ca_says_so(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    for folder, *words in ("ours", "create-ca"), ("ours", "create-node", "1", "127.0.0.1"), ("theirs", "create-ca"):
        subprocess.run([COMMAND, "certs", *words, "--certs", tmp_path / folder], check=True)
    async with (
        node_with(http="127.0.0.1:0", certs=tmp_path / "ours") as node,
        flotilla.WorkflowWorker([trip], join=node.http_address, queue="shop", certs=tmp_path / "theirs"),
    ):
        await until(lambda: asyncio.sleep(0, "issuer certificate" in caplog.text))


def test_serving_closes_a_node_and_restores_the_earlier_handlers(tmp_path: Path) -> None:
    code = """
        import asyncio, os, signal
        import flotilla

        def own(*_):
            print("own handler")

        @flotilla.step
        async def terminate() -> None:
            while signal.getsignal(signal.SIGTERM) is own:
                await asyncio.sleep(0.01)
            os.kill(os.getpid(), signal.SIGTERM)
            while not flotilla.current_step().is_closing:
                await asyncio.sleep(0.01)
            print("closing")

        @flotilla.workflow
        async def ending() -> None:
            await terminate()

        signal.signal(signal.SIGTERM, own)
        node = flotilla.BlockingNode([ending], memory=True)
        node.start(ending)
        node.serve()
        signal.raise_signal(signal.SIGTERM)
    """
    assert python(code, tmp_path).stdout == "closing\nown handler\n"


async def test_serving_ends_with_any_other_close() -> None:
    earlier = signal.getsignal(signal.SIGTERM)
    async with node_with() as node:
        await asyncio.gather(node.serve(), node.close())
    assert signal.getsignal(signal.SIGTERM) is earlier


def test_one_signal_ends_every_serve_and_the_last_one_restores_the_handlers(tmp_path: Path) -> None:
    code = """
        import asyncio, signal
        import flotilla

        async def main():
            nodes = [await flotilla.Node(memory=True).open() for _ in range(3)]
            first, *others = [asyncio.create_task(node.serve()) for node in nodes]
            await asyncio.gather(nodes[0].close(), first)
            signal.raise_signal(signal.SIGTERM)
            await asyncio.gather(*others)
            print("closed")

        signal.signal(signal.SIGTERM, lambda *_: print("own handler"))
        asyncio.run(main())
        signal.raise_signal(signal.SIGTERM)
    """
    assert python(code, tmp_path).stdout == "closed\nown handler\n"


def test_a_child_that_a_step_forks_while_serving_ends_at_its_first_sigterm(tmp_path: Path) -> None:
    code = """
        import asyncio, multiprocessing, os, signal
        import flotilla

        @flotilla.step
        def fork() -> int:
            child = multiprocessing.get_context("fork").Process(target=signal.pause)
            child.start()
            child.terminate()
            child.join(30)
            child.kill()
            child.join()
            return child.exitcode

        @flotilla.workflow
        async def forking() -> int:
            return await fork()

        async def main():
            node = await flotilla.Node([forking], memory=True).open()
            serving = asyncio.create_task(node.serve())
            print(await (await node.start(forking)).result())
            os.kill(os.getpid(), signal.SIGTERM)
            await serving
            print("closed")

        asyncio.run(main())
    """
    assert python(code, tmp_path).stdout == f"{-signal.SIGTERM}\nclosed\n"


@pytest.mark.parametrize("at_most_once", [False, True])
async def test_a_closing_worker_starts_no_step_that_waits_for_a_thread(address: str, at_most_once: bool) -> None:
    begun = []

    @flotilla.step(at_most_once=at_most_once)
    def occupy(number: int) -> None:
        begun.append(number)
        while number == 0 and not flotilla.current_step().is_closing:
            time.sleep(0.01)

    @flotilla.step(at_most_once=at_most_once)
    async def note() -> None:
        submitted.set()

    @flotilla.workflow
    async def crowd() -> None:
        await asyncio.gather(occupy(0), occupy(1), occupy(2), note())

    submitted = asyncio.Event()
    async with flotilla.Client(address) as client:
        async with worker_with(address, crowd, threads=1):
            run = await client.start(crowd)
            await submitted.wait()
        assert begun == [0]
        async with worker_with(address, crowd, threads=1):
            await run.result()
    assert sorted(begun) == [0, 1, 2]


async def test_a_worker_keeps_its_token_while_the_file_is_empty(address: str, tmp_path: Path) -> None:
    (file := tmp_path / "token").write_text("made-up\n")
    async with worker_with(address, trip, token=f"@{file}"), flotilla.Client(address) as client:
        file.write_text("")
        run = await client.start(trip, "")
        assert await run.result() == ["second", "second"]


async def test_a_worker_outlasts_a_refusal_that_does_not_come_from_a_node(address):
    refusals, began, is_over = [], asyncio.Event(), asyncio.Event()

    async def copy(reader, writer, client=None):
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while data := await reader.read(65_536):
                if client and b"/stream " in data and began.is_set() and not refusals:
                    refusals.append(data)
                    client.write(b"HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
                    return is_over.set()
                writer.write(data)

    async def relay(reader, writer):
        answers, node = await asyncio.open_connection(*address.rsplit(":", 1))
        await asyncio.gather(copy(reader, node, writer), copy(answers, writer))

    @flotilla.step(at_most_once=True)
    async def work() -> None:
        began.set()
        await is_over.wait()

    @flotilla.workflow
    async def proxied() -> None:
        await work()
        await echo(1)

    async with await asyncio.start_server(relay, "127.0.0.1", 0) as proxy:
        join = f"127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
        async with flotilla.WorkflowWorker([proxied], join=join, queue="shop") as worker:
            await (await worker.start(proxied)).result(timeout=PATIENCE)
