"""Raises the run's cancellation from `astream_events`, which would end as if its graph had finished.

LangChain cancels the finished task of its graph, and suppresses the `CancelledError` that awaiting it then raises.
"""

import contextlib
from collections.abc import AsyncIterator
from typing import Any

from langchain_core.runnables import base

from .._execution import in_workflow, required

_events: Any = vars(base)["_astream_events_implementation_v2"]


async def _events_until_cancelled(*args: Any, **kwargs: Any) -> AsyncIterator[Any]:
    async with contextlib.aclosing(_events(*args, **kwargs)) as events:
        async for event in events:
            yield event
    if in_workflow() and (cancellation := required("a graph").branch().missed_cancellation) is not None:
        raise cancellation


def install() -> None:
    """Sets the hook."""
    vars(base)["_astream_events_implementation_v2"] = _events_until_cancelled
