"""The Python processes of `measure workers`. Nodes and workers run the same workflows.

workers_program.py node run --OPTION=VALUE...
workers_program.py worker ADDRESSES CONCURRENCY
workers_program.py callers ADDRESSES CALLERS STEPS WARMUP SECONDS
workers_program.py starts ADDRESSES RUNS
"""

import asyncio
import signal
import sys
import time
from typing import Any

import flotilla

released = asyncio.Event()


@flotilla.step
async def empty() -> None:
    pass


@flotilla.workflow
async def empty_steps(count: int) -> None:
    for _ in range(count):
        await empty()


@flotilla.step
async def hold(number: int) -> None:
    # All processes of a machine share the monotonic clock.
    print(f"holding {number} {time.monotonic()}", flush=True)
    await released.wait()


@flotilla.workflow
async def held_step(number: int) -> None:
    await hold(number)


async def node(options: list[str]) -> None:
    pairs = [option.removeprefix("--").partition("=") for option in options]
    settings: dict[str, Any] = {name: value or True for name, _, value in pairs}
    async with flotilla.Node([empty_steps], **settings) as opened:
        await opened.wait_closed()


async def worker(join: str, concurrency: int) -> None:
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, released.set)
    opening = flotilla.WorkflowWorker([empty_steps, held_step], join=join, queue="load", concurrency=concurrency)
    async with opening as opened:
        print("worker is open", flush=True)
        await opened.wait_closed()


async def callers(join: str, count: int, steps: int, warmup: float, seconds: float) -> None:
    async def call(until: float) -> int:
        done = 0
        while time.monotonic() < until:
            run = await client.start(empty_steps, steps)
            await run.result(timeout=120)
            done += steps
        return done

    async def rate(length: float) -> float:
        began = time.monotonic()
        done = await asyncio.gather(*(call(began + length) for _ in range(count)))
        return sum(done) / (time.monotonic() - began)

    async with flotilla.Client(join) as client:
        await rate(warmup)
        print(f"rate {await rate(seconds)}")


async def starts(join: str, count: int) -> None:
    numbers = iter(range(count))

    async def start() -> None:
        for number in numbers:
            await client.start(held_step, number)

    async with flotilla.Client(join) as client:
        await asyncio.gather(*(start() for _ in range(16)))


def main() -> None:
    match sys.argv[1:]:
        case ["node", "run", *options]:
            asyncio.run(node(options))
        case ["worker", join, concurrency]:
            asyncio.run(worker(join, int(concurrency)))
        case ["callers", join, count, steps, warmup, seconds]:
            asyncio.run(callers(join, int(count), int(steps), float(warmup), float(seconds)))
        case ["starts", join, count]:
            asyncio.run(starts(join, int(count)))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
