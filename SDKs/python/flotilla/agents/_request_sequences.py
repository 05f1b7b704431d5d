"""Records which requests of a node, or of code outside a graph, directly follow each other.

An edited request matches by order, so it would take the answer to another if a deploy has merged or split them.
"""

import asyncio

from .._execution import required
from ._decisions import decisions
from ._langgraph_repeats import run_of, running_node
from ._replay import is_undone, local, retried_failures


def _latest() -> dict[object, tuple[str, bool]]:
    """Returns for each node the ID of a response that nothing has followed, and whether it has matched by order."""
    return local("latest responses", dict)


def _node() -> object:
    return (config := running_node.get()) and run_of(config).task_id


def _doubt() -> None:
    required("a model").doubt(
        "an edited model request may have got the answer to another one, because consecutive requests were merged or "
        "split; guard that change with flotilla.patched, or roll back"
    )


def note_response(id: str, is_by_order: bool) -> None:
    """Follows a response without tool calls."""
    _latest()[_node()] = id, is_by_order


async def _is_followed(id: str, own: bool) -> bool:
    """An operator's retry may take another path."""
    facts = [own, required("a model").time(), len(retried_failures())]
    recorded, time, retries = await decisions().fixed(f"followed:{id}", facts, 0)
    return own if is_undone(time, retries) else bool(recorded)


async def check_next_request() -> None:
    """Precedes a request."""
    if latest := _latest().pop(_node(), None):
        is_added = latest[1] and required("a model").is_replaying
        if not await _is_followed(latest[0], not is_added) and latest[1]:
            _doubt()


async def check_last_request() -> None:
    """Precedes the end of a node, and a direct call of a tool."""
    latest = _latest().pop(_node(), None)
    # Only a replay waits for the record, so parallel calls must not pass this one.
    async with local("check of the last request", asyncio.Lock):
        if latest and latest[1] and await _is_followed(latest[0], False):
            _doubt()
