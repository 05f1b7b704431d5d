"""What the tests share."""

import asyncio
import contextlib
import os
import re
import subprocess
import sys
import textwrap
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

import flotilla

T = TypeVar("T")

SDK = Path(__file__).parent.parent
REPOSITORY = SDK.parent.parent
ENVIRONMENT = os.environ | {"PYTHONPATH": str(Path(flotilla.__file__).parent.parent), "PYTHONUNBUFFERED": "1"}
LIBRARY = Path(os.environ.get("FLOTILLA_LIBRARY") or Path(flotilla.__file__).parent / "_native/libflotilla.so")
COMMAND = LIBRARY.with_name("flotilla")


@contextlib.asynccontextmanager
async def node_with(*definitions: Any, **settings: Any) -> AsyncIterator[flotilla.Node]:
    """Opens a node in memory, and limits the test's time."""
    async with asyncio.timeout(90), flotilla.Node(definitions, memory=True, **settings) as node:
        yield node


@contextlib.asynccontextmanager
async def node_and_worker_with(*definitions: Any) -> AsyncIterator[flotilla.Node]:
    """Opens a node whose workflows run on a workflow worker."""
    async with (
        node_with(*definitions, http="127.0.0.1:0", workflows_on="code") as node,
        flotilla.WorkflowWorker(definitions, join=node.http_address, queue="code"),
    ):
        yield node


async def result_of(workflow: flotilla.Workflow[Any, T], input: object = None, **settings: Any) -> T:
    """Runs a workflow, and checks that its history replays."""
    async with node_with(workflow, **settings) as node:
        run = await node.start(workflow, input)
        result = await run.result()
        history = await run.history()
    await flotilla.testing.replay([workflow], history)
    return result


async def until(check: Callable[[], Awaitable[T]]) -> T:
    """Waits until an async function returns something true."""
    async with asyncio.timeout(90):
        while not (value := await check()):
            await asyncio.sleep(0.01)
    return value


async def until_waiting(run: flotilla.Run[Any], count: int = 1) -> None:
    """Waits until a run has so many waits. Its wait for a workflow worker does not count."""

    async def check() -> bool:
        waits = (await run.describe())["waits"]
        return sum((wait["reason"], wait["name"]) != ("worker", "") for wait in waits) >= count

    await until(check)


async def until_paused(run: flotilla.Run[Any]) -> str:
    """Waits until a run is paused, and returns the reason."""

    async def check() -> str:
        description = await run.describe()
        return description.get("reason", "") if description["status"] == "paused" else ""

    return await until(check)


async def redeploy(run: flotilla.Run[Any], change: Callable[[], object] = lambda: None) -> None:
    """Makes a waiting run replay after a change of its code."""
    await until_waiting(run)
    await run.pause()
    change()
    await run.resume()


def eventually(check: Callable[[], T | None], seconds: float = 30) -> T:
    """Waits until a function returns something true."""
    deadline = time.monotonic() + seconds
    while not (value := check()):
        assert time.monotonic() < deadline
        time.sleep(0.02)
    return value


def python(code: str, directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Runs a program to its end."""
    (directory / "program.py").write_text(textwrap.dedent(code))
    command = [sys.executable, "program.py", *arguments]
    return subprocess.run(command, cwd=directory, env=ENVIRONMENT, capture_output=True, text=True, timeout=60)


@contextlib.contextmanager
def started(code: str, directory: Path, *arguments: str) -> Iterator[subprocess.Popen[str]]:
    """Starts a program, and kills it at the end."""
    (directory / "program.py").write_text(textwrap.dedent(code))
    # A shell's background jobs ignore SIGINT, and the program would inherit that.
    command = ["env", "--default-signal=INT", sys.executable, "program.py", *arguments]
    with subprocess.Popen(command, cwd=directory, env=ENVIRONMENT, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def stock_node(*options: str) -> Iterator[str]:
    """Runs `flotilla dev`, and yields its HTTP address."""
    with stock_process(*options) as (_, address):
        yield address


@contextlib.contextmanager
def stock_process(*options: str) -> Iterator[tuple[subprocess.Popen[str], str]]:
    command = [COMMAND, "dev", "--memory", "--http", "127.0.0.1:0", "--listen", "127.0.0.1:0", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process, next(found[1] for line in process.stdout if (found := re.search(r"http://(.+)/", line)))
        finally:
            process.kill()


@flotilla.step
async def echo(value: Any) -> Any:
    return value


@flotilla.step
async def hang() -> None:
    await asyncio.Event().wait()
