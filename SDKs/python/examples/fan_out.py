"""A run that starts a thousand child workflows and sums their results."""

import asyncio
import math
from dataclasses import dataclass

import flotilla


@dataclass
class Piece:
    first: int
    count: int


# A plain def step runs on a thread, so it may compute or block.
@flotilla.step
def count(piece: Piece) -> int:
    numbers = range(max(piece.first, 2), piece.first + piece.count)
    return sum(all(number % divisor for divisor in range(2, math.isqrt(number) + 1)) for number in numbers)


@flotilla.workflow(version=1)
async def count_primes_piece(piece: Piece) -> int:
    return await count(piece)


@flotilla.workflow(version=1)
async def count_primes(pieces: int) -> int:
    children = (flotilla.child(count_primes_piece, Piece(n * 100, 100), name=f"piece-{n}") for n in range(pieces))
    return sum(await asyncio.gather(*children))


async def main() -> None:
    async with flotilla.Node([count_primes, count_primes_piece], memory=True) as node:
        run = await node.start(count_primes, 1_000, id="primes")
        print(f"there are {await run.result()} primes below 100,000")
        print(f"{await node.count_runs(workflow=count_primes_piece, status='completed')} children counted them")


if __name__ == "__main__":
    asyncio.run(main())
