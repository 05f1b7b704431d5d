"""The Python program. main.py has its contract."""

import asyncio
import os
import signal
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import flotilla.sqlalchemy
from sqlalchemy import create_engine, event, text
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, sessionmaker

URL = os.environ["DATABASE"].replace("postgresql:", "postgresql+psycopg:")


@dataclass
class Transfer:
    id: str
    source: int
    target: int
    cents: int


@event.listens_for(Session, "after_commit")
def crash_if_asked(session: Session) -> None:
    if Path(os.environ["CRASHES"], str(os.getpid())).exists():
        os.kill(os.getpid(), signal.SIGKILL)


def book(session: Session, transfer: str, account: int, cents: int) -> int:
    values = {"transfer": transfer, "account": account, "cents": cents, "token": flotilla.current_step().fencing_token}
    session.execute(text("UPDATE accounts SET cents = cents + :cents WHERE id = :account"), values)
    insert = text("INSERT INTO entries VALUES (DEFAULT, :transfer, :account, :cents, :token) RETURNING id")
    return int(session.scalar(insert, values))


debit = flotilla.sqlalchemy.step(sessionmaker(create_engine(URL, isolation_level="SERIALIZABLE")), name="debit")(book)


@flotilla.sqlalchemy.step(async_sessionmaker(create_async_engine(URL)))
async def credit(session: AsyncSession, transfer: str, account: int, cents: int) -> int:
    return await session.run_sync(book, transfer, account, cents)


@flotilla.workflow
async def transfer(order: Transfer) -> list[int]:
    async with flotilla.compensating() as saga:
        first = await debit(order.id, order.source, -order.cents)
        saga.undo(credit.options(name="refund"), order.id, order.source, order.cents)
        return [first, await credit(order.id, order.target, order.cents)]


async def main() -> None:
    words = [word.removeprefix("--").partition("=") for word in sys.argv[3:]]
    settings: dict[str, Any] = {name: value or True for name, _, value in words}
    async with flotilla.Node([transfer], **settings) as node:
        await node.wait_closed()


if __name__ == "__main__":
    asyncio.run(main())
