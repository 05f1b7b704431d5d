"""Records the nodes before which a graph stops at `interrupt_before` or `interrupt_after`.

Any resumption passes whichever breakpoint its thread has, and a deploy may add or remove one.
"""

import re
from typing import Any

from .._execution import required
from ._approvals import record_answer
from ._decisions import decisions
from ._langgraph_interrupts import thread_of
from ._replay import digest, is_undone, local, retried_failures


class Breakpoints:
    """Those of one execution. Each is the digest of the nodes that follow it."""

    def __init__(self) -> None:
        self._unrecorded: list[tuple[str, str]] = []
        self._pending: dict[str, list[str]] = {}

    def note(self, loop: Any) -> None:
        """Follows the end of a graph's loop."""
        if loop.checkpointer and loop.status in ("interrupt_before", "interrupt_after"):
            outer = re.findall(r"([^|:]+):", loop.config["configurable"].get("checkpoint_ns", ""))
            thread, nodes = thread_of(loop.config), digest([outer, sorted({each.name for each in loop.tasks.values()})])
            self._unrecorded.append((thread, nodes))
            self._pending.setdefault(thread, []).append(nodes)

    async def record(self) -> None:
        """Precedes each output of a graph."""
        while self._unrecorded:
            execution, (thread, nodes) = required("a graph"), self._unrecorded.pop(0)
            own = [nodes, execution.time(), len(retried_failures())]
            recorded, time, retries = await decisions().fixed(f"breakpoint {thread}", own)
            if recorded != nodes and not is_undone(time, retries):
                execution.doubt(
                    "a breakpoint has taken the place of one before other nodes, and would get the answer to that; "
                    "accept only a rename, and otherwise guard the change with flotilla.patched, or roll back"
                )

    async def record_answers(self, config: Any) -> None:
        """Precedes a resumption, new input or an update of the state. Each may be a refusal."""
        for each in self._pending.pop(thread_of(config), ()):
            await record_answer(f"breakpoint {each}")


def breakpoints() -> Breakpoints:
    """Returns those of the running execution."""
    return local("breakpoints", Breakpoints)
