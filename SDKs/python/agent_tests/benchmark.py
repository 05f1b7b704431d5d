"""Measures a long conversation in each framework: the bytes that it records, and the CPU time to wake it.

A turn has a question of 500 bytes, a tool result of 2,000 and an answer of 2,000, and then continues as new.
`scripts/check-python --lint agents` installs the frameworks in .build/python-agents.
"""

import argparse
import asyncio
import contextlib
import contextvars
import os
import secrets
import statistics
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import conftest  # noqa: F401 (It turns telemetry off.)
import flotilla
from model_server import ModelServer
from transcript_recipes import RECIPES


async def lookup() -> str:
    """Returns random text."""
    return secrets.token_urlsafe(1500)


class Unread(flotilla.Transcript[object]):
    """Looks empty, so that the turns before the samples are fast and only append."""

    async def _read(self) -> list[object]:
        return []


def logged_bytes(data: str) -> int:
    segments = sorted(Path(data, "log").glob("*.seg"))
    if int(segments[0].stem) != 1:
        raise SystemExit("The log was compacted, so its size would mislead. Use fewer --turns.")
    # Segments are allocated ahead with zeros.
    return sum(len(each.read_bytes().rstrip(b"\0")) for each in segments)


async def measure(framework: str, data: str, turns: int, samples: int, is_full: bool) -> None:
    recipe, messages = RECIPES[framework](lookup), flotilla.Transcript("messages")
    questions = flotilla.Signal("question", str)
    loop, evicted = asyncio.get_running_loop(), asyncio.Event()
    marks: dict[str, float] = {}

    @contextlib.contextmanager
    def watch(call: flotilla.InterceptedCall) -> Iterator[None]:
        if call.kind == "step" and call.name == "model":
            marks.setdefault("the model's step starts", time.process_time())
        yield
        if call.is_suspended:
            loop.call_soon_threadsafe(evicted.set, context=outside)

    @flotilla.workflow
    async def chat(done: int) -> None:
        await flotilla.emit(done)
        question = await questions.receive()
        transcript = messages if is_full or done >= turns else Unread(messages.name)
        await recipe(transcript, await transcript.read(), question)
        await flotilla.continue_as_new(done + 1)

    outside = contextvars.copy_context()
    times: dict[str, list[float]] = {}
    async with flotilla.Node([chat], data=data, evict_after=0.5, interceptors=[watch]) as node:
        run, start = await node.start(chat, 0), 0.0
        async for event in run.stream():
            done = event.value
            if done > turns:
                for name, end in (marks | {"the turn ends": time.process_time()}).items():
                    times.setdefault(name, []).append(end - start)
            if done in (turns // 4, turns // 2, turns):
                print(f"{framework}: {logged_bytes(data):,} bytes after {done} turns", flush=True)
            if done == turns + samples:
                break
            if done >= turns:
                await asyncio.wait_for(evicted.wait(), 60)
            evicted.clear()
            marks.clear()
            start = time.process_time()
            await run.signal(questions, f"lookup {secrets.token_urlsafe(370)}")
        else:
            await run.result()
    for name, each in times.items():
        spread = f"{min(each):.3f} to {max(each):.3f}"
        print(f"{framework}: median {statistics.median(each):.3f} s of CPU ({spread}) until {name}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--framework", choices=RECIPES, help="the only one to measure")
    parser.add_argument("--turns", type=int, default=200, help="the turns before the first sample (default: 200)")
    parser.add_argument("--samples", type=int, default=7, help="further turns, each after an eviction (default: 7)")
    parser.add_argument("--full", action="store_true", help="read and send the history before the samples too")
    options = parser.parse_args()
    if min(options.turns, options.samples) < 1:
        parser.error("--turns and --samples must be positive")
    with ModelServer() as server:
        os.environ.update(OPENAI_BASE_URL=server.url, OPENAI_API_BASE=server.url)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        for framework in [options.framework] if options.framework else RECIPES:
            server.reset()
            with tempfile.TemporaryDirectory() as data:
                asyncio.run(measure(framework, data, options.turns, options.samples, options.full))
            if len(server.requests[-1]["messages"]) != 4 * (options.turns + options.samples) - 1:
                raise SystemExit("The model did not get the whole conversation.")
        server.shutdown()


if __name__ == "__main__":
    main()
