"""The workflows whose runs the tests look at."""

import asyncio

import flotilla
import flotilla.agents

MARKUP = "<img src=x onerror=alert(1)><u>bold</u>"

more = flotilla.Signal("more", int)
approval = flotilla.Signal("approval", str)
limit = flotilla.Update("limit", int, int)
deployed = {"step": "pack", "card": "declined"}
declined = asyncio.Event()


@flotilla.step
async def echo(value: object) -> object:
    return value


@flotilla.step(retry=flotilla.Retry(attempts=2, delay=0.01))
async def ask(tokens: int) -> str:
    await flotilla.emit(f"about {MARKUP}", stream="flotilla.summary")
    if flotilla.current_step().attempt == 1:
        await flotilla.emit("a false start")
        raise ConnectionError("the model hung up")
    await asyncio.gather(*(flotilla.emit(f"t{number} ") for number in range(tokens)))
    return f"answer {MARKUP}"


@flotilla.step
async def speak(turn: int) -> None:
    for text in "Turn ", f"{turn}.":
        await flotilla.emit({"type": "text", "text": text})


@flotilla.step
async def charge() -> str:
    if deployed["card"] == "declined":
        raise ValueError("the card is declined")
    return "paid"


@flotilla.workflow
async def agent(tokens: int) -> None:
    await ask(tokens)
    await echo("refund")


@flotilla.workflow
async def ticker(count: int, keep_last: int | None = None) -> None:
    for number in range(count):
        await flotilla.emit(number, keep_last=keep_last)
    await echo(count)


@flotilla.workflow
async def parent() -> None:
    await echo(1)
    await flotilla.child(ticker, 1)


@flotilla.workflow
async def desk() -> None:
    @limit.handle
    async def set_limit(cents: int) -> int:
        await echo.options(name="store")(cents)
        return cents + 1

    await flotilla.child(ticker, 2)
    await flotilla.child(countdown, 1, id="named child")
    await approval.receive()


@flotilla.workflow
async def payment() -> str:
    await echo("reserved")
    return await charge()


@flotilla.workflow(strict=True)
async def shipment() -> None:
    await echo.options(name=deployed["step"])(1)
    await approval.receive()


@flotilla.workflow
async def batches() -> None:
    async for count in more:
        await asyncio.gather(*(echo(f"item {number}") for number in range(count)))


@flotilla.workflow
async def countdown(left: int) -> None:
    await echo.options(name=f"left {left}")(left)
    if left:
        await flotilla.continue_as_new(left - 1)


@flotilla.workflow
async def chat(turn: int) -> None:
    await speak(turn)
    await flotilla.continue_as_new(await more.receive())


@flotilla.workflow
async def review() -> None:
    await flotilla.agents.approval("first", timeout=0.01)
    await flotilla.agents.approval("second")


@flotilla.workflow
async def refunds(calls: list[object], tool: str = "refund", timeout: float | None = None) -> list[tuple[bool, str]]:
    answers = await asyncio.gather(*(flotilla.agents.approval(tool, each, timeout=timeout) for each in calls))
    return [(answer.approved, answer.reason) for answer in answers]


@flotilla.step
async def pay_back(order: str) -> None:
    # A fork copies a stream that a step has written.
    await flotilla.agents.events.emit(flotilla.agents.Text(order))


@flotilla.workflow
async def paid_refunds() -> None:
    async def refund(order: str) -> None:
        await flotilla.agents.approval("refund", order)
        await pay_back(order)

    await asyncio.gather(refund("A1"), refund("B2"))


@flotilla.workflow
async def withdrawal() -> None:
    request = asyncio.create_task(flotilla.agents.approval("refund", {"order": "A1"}))
    await more.receive()
    request.cancel()
    await approval.receive()


@flotilla.workflow
async def handled_refund() -> None:
    @limit.handle
    async def set_limit(cents: int) -> int:
        return cents if await flotilla.agents.approval("raise_limit", cents) else 0

    await approval.receive()


@flotilla.step
async def ramble(count: int) -> None:
    for _ in range(count // 500):
        await asyncio.gather(*(flotilla.agents.events.emit(flotilla.agents.Text("word ")) for _ in range(500)))


@flotilla.workflow
async def long_talk() -> None:
    await ramble(10_000)
    request = asyncio.create_task(flotilla.agents.approval("refund", {"order": "A1"}))
    await ramble(10_000)
    async for count in more:
        await echo(count)
    await request


@flotilla.workflow
async def failed_tool() -> None:
    @flotilla.step(name="tool:pay")
    async def pay() -> None:
        raise RuntimeError("LookupError: no card")

    try:
        await pay()
    except Exception:
        raise LookupError("no card") from None


@flotilla.workflow
async def stuck() -> None:
    @flotilla.step(at_most_once=True)
    async def charge() -> None:
        await flotilla.emit("begun")
        await asyncio.Event().wait()

    await echo(0)
    await charge()


@flotilla.workflow
async def cleaned_up() -> None:
    try:
        await flotilla.step(int, name="parse")("none")
    except flotilla.StepFailed as failure:
        await echo(0)
        problem = RuntimeError(str(failure))
    raise problem


@flotilla.workflow
async def outage(is_handled: bool) -> None:
    @flotilla.step
    async def time_out() -> None:
        raise TimeoutError("timed out")

    async def branch(name: str, handles: bool) -> None:
        try:
            await time_out.options(name=name)()
        except flotilla.StepFailed:
            if not handles:
                raise
        finally:
            await both.wait()

    both = asyncio.Barrier(2)
    await asyncio.gather(branch("pay", False), branch("lookup", is_handled))


@flotilla.workflow
async def transfer() -> None:
    @flotilla.step(at_most_once=True)
    async def wire() -> None:
        await declined.wait()

    @flotilla.step
    async def check() -> None:
        raise ValueError("the account is unknown")

    @flotilla.step
    async def release() -> None:
        declined.set()

    await echo("kept")
    wiring = asyncio.create_task(wire())
    try:
        await check()
    finally:
        await release()
        await wiring


WORKFLOWS = [agent, ticker, desk, payment, shipment, batches, countdown, chat, review]
WORKFLOWS += [
    refunds,
    paid_refunds,
    withdrawal,
    handled_refund,
    long_talk,
    failed_tool,
    stuck,
    cleaned_up,
    outage,
    transfer,
    parent,
]
