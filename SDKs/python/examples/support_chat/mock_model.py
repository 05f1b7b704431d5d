"""A scripted model behind OpenAI's streaming API. It writes slowly, which leaves time for a crash."""

import asyncio
import json
import re
from collections.abc import AsyncIterator
from typing import Any

from fastapi import APIRouter
from fastapi.responses import StreamingResponse

REFUNDED = (
    "I am sorry about the kettle. Your refund of $49 is on its way, and should reach your card within three working "
    "days. You do not need to send anything back. Can I help with anything else?"
)

router = APIRouter()


def reply(messages: list[dict[str, Any]]) -> str | dict[str, str]:
    """Returns a text or a tool call."""
    questions = [each["content"] for each in messages if each["role"] == "user"]
    orders = re.findall(r"\b[A-Z]\d+\b", " ".join(questions).upper())
    if not orders:
        return "I can look up or refund an order. Try: Please refund order A1."
    arguments, last = json.dumps({"order": orders[-1]}), messages[-1]
    if last["role"] == "user":
        return {"name": "look_up", "arguments": arguments}
    if messages[-2]["tool_calls"][0]["function"]["name"] == "refund":
        return REFUNDED if last["content"].startswith("Refunded") else "All right, I have not made this refund."
    if "refund" in questions[-1].lower():
        return {"name": "refund", "arguments": arguments}
    return f"Here is what I found. {last['content']}"


def chunk(finish_reason: str | None = None, **delta: object) -> str:
    choice = {"index": 0, "delta": delta, "finish_reason": finish_reason}
    body = {"id": "mock", "object": "chat.completion.chunk", "created": 1, "model": "mock", "choices": [choice]}
    return f"data: {json.dumps(body)}\n\n"


async def chunks(messages: list[dict[str, Any]]) -> AsyncIterator[str]:
    match reply(messages):
        case str(text):
            for word in re.findall(r"\S+\s*", text):
                yield chunk(content=word)
                await asyncio.sleep(0.12)
            yield chunk("stop")
        case function:
            call = {"index": 0, "id": f"call-{len(messages)}", "type": "function", "function": function}
            yield chunk("tool_calls", tool_calls=[call])
    yield "data: [DONE]\n\n"


@router.post("/chat/completions")
async def complete(request: dict[str, Any]) -> StreamingResponse:
    return StreamingResponse(chunks(request["messages"]), media_type="text/event-stream")
