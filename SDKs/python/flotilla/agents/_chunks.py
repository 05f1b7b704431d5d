"""Mends the irregular chunks of servers with OpenAI's protocol, which a plain request would not have got."""

import contextlib
from collections.abc import AsyncGenerator
from typing import Any


async def regular(chunks: AsyncGenerator[Any, None]) -> AsyncGenerator[Any, None]:
    """Drops a `null` that keeps the connection alive, and moves running totals of usage into one last chunk."""
    total = None
    async with contextlib.aclosing(chunks):
        async for chunk in chunks:
            if chunk is None:
                continue
            if getattr(getattr(chunk, "usage", None), "prompt_tokens", None):
                total, chunk.usage = chunk.model_copy(update={"choices": []}), None
                if not getattr(chunk, "choices", None):
                    continue
            yield chunk
    if total is not None:
        yield total
