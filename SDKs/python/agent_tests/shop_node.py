"""A node process for `long_failover.py`. Its arguments are a framework, an ID, and the addresses to join."""

import asyncio
import sys
from pathlib import Path

import flotilla
from shops import SHOPS

framework, id, *peers = sys.argv[1:]


def note(name: str) -> int:
    with open("ledger", "a") as ledger:
        ledger.write(f"{name}\n")
    return Path("ledger").read_text().split().count(name)


def lookup() -> str:
    note("lookup")
    return "found"


async def pack() -> str:
    if note("pack") == 1:
        await flotilla.checkpoint("packing", True)
        await asyncio.Event().wait()
    return "packed"


async def refund() -> str:
    note("refund")
    return "refunded"


ask = SHOPS[framework](lookup, pack, refund)


@flotilla.workflow(strict=True)
async def support(script: str) -> str:
    return await ask(script)


async def main() -> None:
    # A restarted node keeps the port that it got at first.
    saved = Path(f"address-{id}")
    listen = saved.read_text() if saved.exists() else "127.0.0.1:0"
    async with flotilla.Node(
        [support], id=int(id), data=f"data-{id}", listen=listen, join=peers or None, http="127.0.0.1:0"
    ) as node:
        saved.write_text(node.listen_address)
        print(node.listen_address, node.http_address, flush=True)
        await asyncio.to_thread(sys.stdin.read)


asyncio.run(main())
