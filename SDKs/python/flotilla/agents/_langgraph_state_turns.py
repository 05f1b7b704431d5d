"""Makes the calls take turns that edit a graph's state in place. In LangGraph, each sees the edits of earlier ones."""

import contextlib
from collections.abc import AsyncIterator
from typing import Any

from langgraph.prebuilt import ToolRuntime

from ._agent_runs import proceed
from ._context_locks import ContextLock, edits_state
from ._langgraph_messages import is_conversation
from ._langgraph_states import GivenState, members_in
from ._langgraph_surroundings import named_by
from ._overtaken import Turn
from ._replay import local, settled
from ._writers import may_change


def may_edit(function: object, injected: dict[str, Any]) -> bool:
    """Judges a tool by its source. An edit needs a `Command`, and that of a message is not merged."""
    for name, item in injected.items():
        state = item.state if isinstance(item, ToolRuntime) else item
        if members_in({name: state}) and "Command" in named_by(function):
            if isinstance(state, dict):
                state = {key: "" if is_conversation(each) else each for key, each in state.items()}
            if may_change(function, state, None if isinstance(item, ToolRuntime) else name):
                return True
    return False


@contextlib.asynccontextmanager
async def state_turn(states: dict[str, Any], given: GivenState, tool: str, identity: str) -> AsyncIterator[Turn | None]:
    """Encloses a call. One that does not edit the state only waits for the earlier ones that do."""
    (queue, editors), edits = local("state turns", lambda: (list[ContextLock](), set[str]())), edits_state.get()
    editors.update([tool] if edits else ())
    if not editors or not (members := members_in(states)):
        yield None
        return
    lock = ContextLock(queue, members.values())
    turn = Turn(lock, tool, identity, None, "state") if edits else None
    async with lock:
        if turn is not None:
            await turn.give_way()
        # The previous call merges its edit after its turn.
        await settled()
        proceed()
        given.refresh()
        if turn is not None:
            yield turn
            return
    yield None
