"""An agent that calls a mock model, streams its tokens, and waits for approval before a tool has an effect.

Each answer of the model is a step. After a crash the conversation is replayed, and no answer is paid for twice.
"""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Literal

import flotilla


@dataclass
class Message:
    role: Literal["user", "model", "tool"]
    text: str


@dataclass
class Token:
    text: str


@dataclass
class Question:
    action: str
    token: str


events = flotilla.Stream("events", Token | Question)


async def mock_model(messages: list[Message]) -> AsyncIterator[str]:
    last = messages[-1]
    answer = "TOOL refund order-17" if last.role == "user" else f"The refund was {last.text}."
    for word in answer.split():
        await asyncio.sleep(0.01)
        yield word + " "


@flotilla.step(retry=flotilla.Retry(attempts=5, heartbeat_timeout=30))
async def ask_model(messages: list[Message]) -> str:
    step, answer = flotilla.current_step(), ""
    async for text in mock_model(messages):
        step.heartbeat()
        await events.emit(Token(text))
        answer += text
    return answer.strip()


@flotilla.step
async def use_tool(action: str) -> str:
    return "made"


@flotilla.workflow(version=1)
async def agent(prompt: str) -> str:
    messages = [Message("user", prompt)]
    for _ in range(10):
        answer = await ask_model(messages)
        if not answer.startswith("TOOL "):
            return answer
        action = answer.removeprefix("TOOL ")
        approval = await flotilla.awakeable("approval", bool)
        await events.emit(Question(action, approval.token))
        try:
            result = await use_tool(action) if await approval.result(timeout=timedelta(days=1)) else "declined"
        except TimeoutError:
            result = "not approved in time"
        messages += [Message("model", answer), Message("tool", result)]
    return "I gave up."


async def main() -> None:
    async with flotilla.Node([agent], memory=True) as node:
        run = await node.start(agent, "Please refund my kettle.")
        async for event in run.stream(events, retractions=True):
            match event:
                case flotilla.Retraction():
                    # A user interface would remove the tokens that have this `attempt_id`.
                    print("[discarded]")
                case flotilla.StreamEvent(Token(text)):
                    print(text, end="", flush=True)
                case flotilla.StreamEvent(Question(action, token)):
                    print(f"\napproving: {action}")
                    await node.resolve(token, True)
        print(f"\nresult: {await run.result()}")


if __name__ == "__main__":
    asyncio.run(main())
