"""Signals, exits, forks and web servers."""

import contextlib
import http.client
import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

import flotilla
from support import ENVIRONMENT, SDK, eventually, python, started

PROGRAM = """
    import asyncio, os, sys, time, flotilla

    @flotilla.step
    async def first() -> int:
        return os.getpid()

    @flotilla.step
    async def slow() -> int:
        print("waiting")
        await asyncio.sleep(0 if "again" in sys.argv else 3600)
        return os.getpid()

    @flotilla.workflow
    async def job() -> bool:
        return await first() != await slow()

    settings = dict(data="data", step_grace_period="100ms")

    async def main():
        async with flotilla.Node([job], **settings) as node:
            print(await (await node.start(job, id="job")).result())

    if "blocking" in sys.argv:
        with flotilla.BlockingNode([job], **settings) as node:
            print(node.start(job, id="job").result())
    else:
        asyncio.run(main())
"""


@pytest.mark.parametrize(
    ("api", "number"), [("async", signal.SIGINT), ("blocking", signal.SIGINT), ("async", signal.SIGKILL)]
)
def test_after_ctrl_c_or_a_kill_the_next_process_continues_the_run(api: str, number: int, tmp_path: Path) -> None:
    with started(PROGRAM, tmp_path, api) as process:
        assert process.stdout
        assert process.stdout.readline() == "waiting\n"
        process.send_signal(number)
        assert process.wait(20) == -number
    assert python(PROGRAM, tmp_path, api, "again").stdout == "waiting\nTrue\n"


@pytest.mark.parametrize("api", ["async", "blocking"])
def test_a_program_that_never_closes_its_node_exits_and_records_no_failure(api: str, tmp_path: Path) -> None:
    program = """
        import asyncio, sys, threading, time, flotilla

        running = threading.Semaphore(0)

        @flotilla.step
        def on_thread() -> None:
            running.release()
            time.sleep(0 if "again" in sys.argv else 3600)

        @flotilla.step
        async def on_loop() -> None:
            running.release()
            await asyncio.sleep(0 if "again" in sys.argv else 3600)

        @flotilla.workflow
        async def job() -> str:
            await asyncio.gather(on_thread(), on_loop())
            return "done"

        async def main():
            node = await flotilla.Node([job], data="data").open()
            await node.start(job, id="job")
            await asyncio.to_thread(lambda: running.acquire() and running.acquire())

        if "async" in sys.argv:
            asyncio.run(main())
        else:
            run = flotilla.BlockingNode([job], data="data", step_grace_period="100ms").start(job, id="job")
            print(run.result() if "again" in sys.argv else running.acquire() and running.acquire())
    """
    first = python(program, tmp_path, api)
    assert first.returncode == 0
    assert "Traceback" not in first.stderr
    assert python(program, tmp_path, "again").stdout == "done\n"


@pytest.mark.parametrize("need", ["to_thread", "pool", "wrapped"])
def test_a_step_that_fails_because_the_interpreter_exits_runs_again(need: str, tmp_path: Path) -> None:
    program = """
        import asyncio, concurrent.futures, sys, threading, flotilla

        running = threading.Event()

        @flotilla.step
        async def ship() -> str:
            running.set()
            while "again" not in sys.argv and threading.main_thread().is_alive():
                await asyncio.sleep(0.01)
            if "pool" in sys.argv:
                with concurrent.futures.ThreadPoolExecutor() as pool:
                    return pool.submit(str, "shipped").result()
            try:
                return await asyncio.to_thread(str, "shipped")
            except RuntimeError as problem:
                raise ConnectionError if "wrapped" in sys.argv else problem

        @flotilla.workflow
        async def job() -> str:
            return await ship()

        run = flotilla.BlockingNode([job], data="data", step_grace_period="2s").start(job, id="job")
        print(run.result() if "again" in sys.argv else running.wait())
    """
    assert python(program, tmp_path, need).returncode == 0
    assert python(program, tmp_path, need, "again").stdout == "shipped\n"


@pytest.mark.parametrize("place", ["step", "workflow"])
def test_an_exit_from_a_signal_handler_is_no_failure_of_the_code_that_it_hits(place: str, tmp_path: Path) -> None:
    program = """
        import asyncio, signal, sys, flotilla

        def interrupt(place):
            if place in sys.argv:
                signal.raise_signal(signal.SIGTERM)

        @flotilla.step
        async def work() -> str:
            interrupt("step")
            return "done"

        @flotilla.workflow
        async def job() -> str:
            interrupt("workflow")
            return await work()

        async def main():
            async with flotilla.Node([job], data="data", step_grace_period="100ms") as node:
                print(await (await node.start(job, id="job")).result())

        signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
        asyncio.run(main())
    """
    assert python(program, tmp_path, place).returncode == 7
    assert python(program, tmp_path).stdout == "done\n"


def test_a_forked_child_gets_an_error_and_leaves_its_parents_node_alone(tmp_path: Path) -> None:
    program = """
        import os, sys, flotilla

        @flotilla.workflow
        async def job() -> str:
            return "done"

        node = flotilla.BlockingNode([job], data="data")
        if os.fork() == 0:
            print("before:", node.start(job).result())
            sys.exit()
        os.wait()
        with node:
            if os.fork() == 0:
                for each in (node, flotilla.BlockingNode(memory=True)):
                    try:
                        each.count_runs()
                    except flotilla.Stopped as error:
                        print("after:", "forked" in str(error))
                sys.exit()
            print(os.wait()[1], node.start(job).result())
    """
    assert python(program, tmp_path).stdout == "before: done\nafter: True\nafter: True\n0 done\n"


@contextlib.contextmanager
def server(directory: Path, arguments: Callable[[int], str]) -> Iterator[Callable[..., tuple[int, Any]]]:
    """Serves the example, and yields a function that sends requests to it."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]

        def request(method: str, path: str, body: object = None) -> tuple[int, Any]:
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=40)) as connection:
                connection.request(
                    method, path, json.dumps(body) if body else None, {"content-type": "application/json"}
                )
                response = connection.getresponse()
                return response.status, json.load(response)

        process = subprocess.Popen(
            [sys.executable, "-m", *arguments(listener.fileno()).split(), "order_service:app"],
            cwd=directory,
            env=ENVIRONMENT | {"PYTHONPATH": f"{ENVIRONMENT['PYTHONPATH']}:{SDK / 'examples'}", "HOME": str(directory)},
            pass_fds=[listener.fileno()],
            start_new_session=True,
        )
        try:
            yield request
            process.terminate()
            assert process.wait(30) in (0, -signal.SIGTERM)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_the_order_service_runs_under_uvicorn(loop: str, tmp_path: Path) -> None:
    with server(tmp_path, lambda descriptor: f"uvicorn --fd {descriptor} --loop {loop}") as request:
        statuses = [request("PUT", "/orders/17", {"item": item})[0] for item in ("kettle", "kettle", "spoon")]
        assert statuses == [202, 202, 409]
        assert request("POST", "/orders/17/payment?cents=30")[0] == 202
        assert request("GET", "/orders/17") == (200, "parcel of kettle, shipped for 30 cents")
        assert request("GET", "/orders/18")[0] == 404


def test_under_gunicorn_another_worker_takes_over_when_the_node_is_killed(tmp_path: Path) -> None:
    options = "--workers 3 --preload --worker-class uvicorn.workers.UvicornWorker"
    with server(tmp_path, lambda descriptor: f"gunicorn --bind fd://{descriptor} {options}") as request:
        workers: dict[int, bool] = {}

        def find_node() -> int | None:
            worker = request("GET", "/worker")[1]
            workers[worker["process"]] = worker["is_node"]
            return next((process for process, is_node in workers.items() if is_node and len(workers) > 1), None)

        node = eventually(find_node)
        assert {request("PUT", f"/orders/{n}", {"item": f"item {n}"})[0] for n in range(20)} == {202}
        os.kill(node, signal.SIGKILL)
        eventually(lambda: not os.path.exists(f"/proc/{node}"))
        for n in range(20):
            assert request("POST", f"/orders/{n}/payment?cents={n}")[0] == 202
            assert request("GET", f"/orders/{n}") == (200, f"parcel of item {n}, shipped for {n} cents")


def test_the_released_names_are_importable_without_the_native_library(tmp_path: Path) -> None:
    program = """
        import os
        os.environ["FLOTILLA_LIBRARY"] = "missing.so"
        from flotilla import BlockingNode, InvalidConfiguration, Task, TaskCancelled, TaskError, Worker, WorkerError
        try:
            BlockingNode(memory=True).open()
        except InvalidConfiguration as error:
            print(Worker.__name__, "FLOTILLA_LIBRARY" in str(error))
    """
    assert python(program, tmp_path).stdout == "Worker True\n"


def test_a_blocking_node_names_the_ports_that_it_has_chosen(tmp_path: Path) -> None:
    with flotilla.BlockingNode(data=tmp_path, listen="127.0.0.1:0", http="127.0.0.1:0") as node:
        ports = {int(address.rpartition(":")[2]) for address in (node.listen_address, node.http_address) if address}
    assert len(ports - {0}) == 2
