"""Steps that the engine does not cancel with their scope, so that an error elsewhere cuts no agent's tool in half."""

import asyncio
from collections.abc import Callable

from ._calls import Call, Timer
from ._decoding import parse
from ._encoding import options
from ._loop import Scope
from ._shield import shield


class OutlastingSteps:
    """The open ones of an execution."""

    def __init__(self, applies: Callable[[], bool]) -> None:
        #: Tells whether a step of the running code is one.
        self.applies = applies
        self.calls: dict[Call, None] = {}

    @staticmethod
    def marked(settings: bytes) -> bytes:
        """Returns a step's options for its frame."""
        return options(**parse(settings or b"{}"), outlastsScope=True)

    def _in(self, scope: Scope) -> list[Call]:
        return [call for call in self.calls if not call.done() and scope.reaches(call.branch.scope)]

    def abandon(self, scope: Scope, may_finish: bool) -> None:
        """Follows the cancellation of a scope. If its steps may finish, their tasks get that afterwards."""
        for call in self._in(scope):
            if may_finish:
                call.branch.owed = call.branch.owed or max(1, call.branch.cancelling())
            else:
                call.withdraw()

    def keep_timeout(self, timer: Timer) -> None:
        """Sets a timeout again that the engine has cancelled with its scope, while that scope has such steps."""

        async def wait() -> None:
            seconds = max(0, timer.when() - timer.execution.time())
            # Only a shield can have a timer in a cancelled scope.
            _, running = await shield(asyncio.wait(steps, timeout=seconds))
            if running and not timer.cancelled():
                timer.expire()
                # After the function's end, a cancelled agent leaves its tools running.
                for call in steps:
                    is_covered = timer.can_wait and owner is not None and owner.number in call.branch.path
                    if is_covered and timer.execution.spares(call.branch):
                        call.withdraw()

        if (owner := timer.branch) is not None and (steps := self._in(owner.scope.item())):
            timer.execution.create_task(wait())
