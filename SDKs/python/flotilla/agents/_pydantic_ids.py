"""Records the ID of an agent's run, from which that of its conversation derives. Tools may key their data by both."""

import collections
import uuid
from typing import Any

from .._execution import required
from ._agent_runs import enclosing_origin
from ._decisions import decisions
from ._members import encoded_members, public_members
from ._replay import count, digest, local, retried_failures, stable_id


def _uses() -> collections.Counter[str | None]:
    return local("run IDs", collections.Counter)


async def run_id(agent: str, inputs: Any) -> str:
    """Finds the ID by the run's inputs, as a request finds its answer. After an edit of those, it goes by order."""
    deps, now = inputs["deps"], required("an agent").time()
    context = encoded_members(public_members(deps) or {"": deps})
    key = digest([agent, inputs["prompt"], inputs["message_history_ids"][-1:], context, enclosing_origin()])
    new = str(uuid.uuid5(stable_id("agent run"), f"{key} {count(f'agent run {key}')}"))
    in_order, time = await decisions().fixed(f"run:{agent}", [new, now])
    # The work that an operator's retry has redone may start other agents before the recorded ones.
    found: str = await decisions().fixed(f"run:{key}", new if retried_failures() and now > time else in_order)
    _uses()[found] += 1
    return found


def is_recorded(id: str) -> bool:
    """The application's own ID may differ in each replay."""
    return id in _uses()


def check_run_id(id: str | None) -> None:
    """Precedes a tool's step."""
    if _uses()[id] > 1:
        required("an agent").doubt(
            "a run of an agent has taken the ID of another, as after a deploy that adds one; "
            "that is right only if no tool keeps data under ctx.run_id or ctx.conversation_id"
        )
