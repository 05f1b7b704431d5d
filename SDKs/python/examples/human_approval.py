"""A payment that waits up to three days for a person. Anyone with the token can answer, also over HTTP."""

import asyncio
from dataclasses import dataclass
from datetime import timedelta

import flotilla


@dataclass
class Decision:
    is_allowed: bool
    by: str


# Stands in for a mail server.
mailbox: asyncio.Queue[str] = asyncio.Queue()


@flotilla.step
async def ask(token: str) -> None:
    await mailbox.put(token)


@flotilla.step
async def pay(cents: int, allowed_by: str) -> str:
    return f"{cents} cents: paid, allowed by {allowed_by}"


@flotilla.workflow(version=1)
async def payment_approval(cents: int) -> str:
    approval = await flotilla.awakeable("approval", Decision)
    await ask(approval.token)
    try:
        decision = await approval.result(timeout=timedelta(days=3))
    except TimeoutError:
        return f"{cents} cents: nobody answered"
    if not decision.is_allowed:
        return f"{cents} cents: refused by {decision.by}"
    return await pay(cents, decision.by)


async def main() -> None:
    async with flotilla.Node([payment_approval], memory=True) as node:
        payment = await node.start(payment_approval, 120_000, id="payment-1")
        await node.resolve(await mailbox.get(), Decision(is_allowed=True, by="ann"))
        print(await payment.result())


if __name__ == "__main__":
    asyncio.run(main())
