"""The open calls of an execution, which wait for the library's replies."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from . import _cleanup, _error_classes, _failures, _renames
from . import _frames as frames
from ._decoding import Decoder, DecodingError, parse
from ._loop import Branch

if TYPE_CHECKING:
    from ._execution import Execution


class Call(asyncio.Future[None]):
    """A call that one task waits for. Cancelling it asks the engine, and the task wakes up at the reply.

    So a task resumes at the same point in every replay, and never loses a result that was recorded.
    """

    kind = 0
    flags = 0
    name = b""
    payload = b""
    is_cancellable = True
    #: The call ends only after the running handlers, so it cannot wake them.
    awaits_handlers = False
    #: The name that the call was made with.
    label = ""
    #: The kind, the options and the start in nanoseconds of a wait that is safe to repeat.
    request = (0, b"", 0)
    #: Checks messages before the call receives them.
    decode: Decoder | None = None
    #: Evaluates the predicate of a condition.
    look: Callable[[], bytes | None] | None = None
    #: Starts the code of a scope that this call has opened.
    enter: Callable[[int], None] | None = None
    enter_flags = 0
    #: The `cause` of the tasks of such a scope.
    cause: Exception | None = None
    #: The traceback of the step's last attempt, if that ran in this execution.
    traceback: str | None = None

    def __init__(self, execution: "Execution", number: int, branch: Branch) -> None:
        super().__init__(loop=execution)
        self.execution = execution
        self.number = number
        self.branch = branch

    def cancel(self, msg: Any = None) -> bool:
        if self.execution.is_over:
            return super().cancel(msg)
        self.branch.owed = self.branch.owed or max(1, self.branch.cancelling())
        self.withdraw()
        return True

    @property
    def may_wake_task(self) -> bool:
        """A map only waits for its own tasks, and is the one scope that can be cancelled."""
        return not self.done() and (self.enter is None or not self.is_cancellable or self.branch.has_heard)

    def withdraw(self) -> None:
        """Asks the engine to cancel the call."""
        if self.is_cancellable and not self.done():
            self.is_cancellable = False
            self.execution.post(frames.CANCEL, self.number)

    def resolve(self, kind: int, flags: int, name: bytes, payload: bytes) -> None:
        """Takes the reply."""
        if not self.done():
            self.kind, self.flags, self.name, self.payload = kind, flags, name, payload
            self.set_result(None)

    async def reply(self) -> bytes:
        """Waits for the reply, and returns its payload or raises its error."""
        branch = self.branch
        branch.is_in_call = True
        try:
            await self
        finally:
            branch.is_in_call = False
            # It refers to this call.
            self.enter = None
        if self.flags & frames.HEARD:
            branch.has_heard = True
        if branch.owed:
            branch.owed_depth = _cleanup.depth()
            self.execution.call_soon(branch.deliver_owed)
        if self.kind != frames.FAILURE:
            return self.payload
        if self.execution.is_abandoned and await self.execution.grace().wait_for_child(self):
            return b""
        raise await self._error()

    async def _error(self) -> BaseException:
        what = f"the error of '{self.label}'" if self.label else "a recorded error"
        error: BaseException = await self.execution.decode(_failures.recorded, self.payload, what, False)
        if isinstance(error, asyncio.CancelledError):
            return self.branch.take_cancellation()
        cause = (parse(self.payload).get("failure") or {}).get("cause")
        if _error_classes.is_ambiguous(cause):
            remedy = "register each with its own name=, or share one session"
            self.execution.suspect(f"{what} comes back as another class of its name; {remedy}")
        if self.traceback is None and self.number in self.execution.invocations:
            self._check_class(cause)
        _failures.set_origin(error, self.number)
        if self.flags & frames.HEARD:
            self.execution.note_cancellation(self.branch, error)
        if self.traceback:
            _failures.add_note(error, f"\nThe step's last attempt:\n{self.traceback}")
        return error

    def _check_class(self, cause: dict[str, Any] | None) -> None:
        """Checks the registered error of a step that has failed in an earlier execution."""
        if not cause or cause["type"] == "WorkflowError":
            return
        restored = _error_classes.restore(cause)[0]
        if restored is None and not _error_classes.is_known(cause):
            remedy = "import its module, or register it with that name="
            self.execution.suspect(f"the error class {cause['type']!r} is not registered; {remedy}")
        self.execution.compare("error", self.label, *_renames.members_of_error(cause["value"], restored))

        def check_again() -> None:
            # An `except` clause may create the class that it names, as with botocore.
            with contextlib.suppress(DecodingError):
                if type(_error_classes.restore(cause)[0]) is not type(restored):
                    self.execution.doubt(
                        f"the error class {cause['type']!r} was loaded only after its error was replayed, so load it "
                        "when the program starts"
                    )

        if restored is None or _error_classes.name_of(type(restored)) != cause["type"] or b"$mark" in self.payload:
            self.execution.call_soon(check_again)


class Timer(asyncio.TimerHandle):
    """A durable `call_later`."""

    __slots__ = ("branch", "can_wait", "execution", "is_of_user", "number", "sleeper")

    execution: "Execution"
    number: int
    branch: Branch | None
    #: The future that `asyncio.sleep` waits for, if this is its timer.
    sleeper: asyncio.Future[Any] | None
    #: This is a timeout that was set outside cleanup, so it gives cleanup a grace period.
    can_wait: bool
    is_of_user: bool

    def expire(self) -> None:
        if self.sleeper is None and self.is_of_user:
            self.execution.last_expired = self.number
        self._run()

    @property
    def may_wake_task(self) -> bool:
        """A cancelled run must not wait for a timeout, unless that is part of its cleanup."""
        return self.sleeper is not None or (self.branch is not None and self.branch.has_heard)

    def resolve(self, kind: int, flags: int, name: bytes, payload: bytes) -> None:
        """Takes the reply."""
        if self.cancelled() or (self.sleeper is not None and self.sleeper.done()):
            return
        if self.sleeper is not None and self.branch is not None and flags & frames.HEARD:
            self.branch.has_heard = True
        if kind == frames.VALUE:
            if not (self.can_wait and self.execution.grace().hold_timeout(self)):
                self.expire()
            return
        error = _failures.from_payload(payload)
        if self.sleeper is None:
            if not isinstance(error, asyncio.CancelledError):
                # Nothing waits for a timer, so nothing could catch this. The timeout must not be ignored.
                self.execution.pause(f"a timeout cannot be set: {error}")
            elif self.execution.outlasting_steps is not None:
                self.execution.outlasting_steps.keep_timeout(self)
        elif isinstance(error, asyncio.CancelledError):
            self.sleeper.cancel()
        else:
            _failures.set_origin(error, self.number)
            if self.branch is not None and flags & frames.HEARD:
                self.execution.note_cancellation(self.branch, error)
            self.sleeper.set_exception(error)
