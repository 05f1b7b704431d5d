"""Flotilla's exceptions: one subclass of `FlotillaError` for each error code."""

import pickle
from dataclasses import dataclass
from typing import Any, Self


@dataclass(frozen=True)
class Failure:
    """The recorded type name and message of an exception that user code raised."""

    type: str
    message: str


class TaskFailure(Exception):
    """What a task's worker has reported, or a timeout such as `QueueTimeout`. It is the `cause` of a `StepFailed`."""

    def __init__(self, type: str, message: str, is_retryable: bool = True) -> None:
        super().__init__(type, message)
        #: The error's type, as the worker has named it.
        self.type = type
        self.message = message
        #: Whether the worker has allowed another attempt.
        self.is_retryable = is_retryable

    def __str__(self) -> str:
        return f"{self.type}: {self.message}"


class WorkflowCodeError(RuntimeError):
    """Workflow code did something that cannot be replayed, such as I/O outside a step."""


class FlotillaError(Exception):
    """An error of the engine. Match on its class or `code`, because messages can change."""

    #: The error's code, which is the same in all languages.
    code: str = ""
    #: The exception of user code behind this error, if there is one.
    failure: Failure | None = None
    #: That exception itself, if its class is registered with `flotilla.error`.
    cause: BaseException | None = None
    #: For a conflict: the ID belongs to a run that has finished and was deleted.
    has_already_run: bool = False

    def __reduce__(self) -> tuple[Any, ...]:
        # A process pool hangs or breaks on an error that it cannot load. `failure` still describes the cause.
        try:
            pickle.loads(pickle.dumps(self.cause))
        except Exception:
            return type(self), self.args, vars(self) | {"cause": None}
        return type(self), self.args, vars(self)

    def __copy__(self) -> Self:
        # `copy` would otherwise drop such a cause too.
        copy = type(self)(*self.args)
        vars(copy).update(vars(self))
        return copy


class DuplicateStep(FlotillaError):
    """Two concurrent calls have the same name."""

    code = "duplicateStep"


class ResultTooLarge(FlotillaError):
    """A result, a checkpoint or an output exceeds the size limit."""

    code = "resultTooLarge"


class InvalidName(FlotillaError):
    """A name is empty, is too long, or starts with `$`."""

    code = "invalidName"


class Unencodable(FlotillaError):
    """A value cannot be encoded as JSON."""

    code = "unencodable"


class UndecodableInput(FlotillaError):
    """An input does not match its annotation."""

    code = "undecodableInput"


class UndecodableResult(FlotillaError):
    """A recorded value does not match the requested type."""

    code = "undecodableResult"


class UnknownPayloadKey(FlotillaError):
    """A payload needs a key or a codec that this node lacks."""

    code = "unknownPayloadKey"


class DamagedPayload(FlotillaError):
    """A recorded payload cannot be decoded with its key."""

    code = "damagedPayload"


class PayloadUnavailable(FlotillaError):
    """A stored payload is missing, or the node has no payload store."""

    code = "payloadUnavailable"


class ContextEnded(FlotillaError):
    """The run or the attempt has already ended."""

    code = "contextEnded"


class StepFailed(FlotillaError):
    """A step has failed permanently. `failure` describes its last attempt."""

    code = "stepFailed"


class OutcomeUnknown(FlotillaError):
    """An at-most-once step was interrupted, and may have had its effect."""

    code = "outcomeUnknown"


class StepTimedOut(FlotillaError):
    """An attempt exceeded a timeout of its retry policy."""

    code = "stepTimedOut"


class RunCancelled(FlotillaError):
    """The run was cancelled. Each task gets this error once, and may then clean up."""

    code = "cancelled"


class InvalidAttribute(FlotillaError):
    """An attribute is invalid, or there are too many."""

    code = "invalidAttribute"


class OutboxFull(FlotillaError):
    """The run has too many children or undelivered messages."""

    code = "outboxFull"


class CompensationFailed(FlotillaError):
    """An undo step has failed permanently. `failure` is what caused the compensation."""

    code = "compensationFailed"


class Rejected(FlotillaError):
    """An update, an awakeable or a request was rejected, or a query handler or a method raised."""

    code = "rejected"


class InputTooLarge(FlotillaError):
    """An input exceeds the size limit."""

    code = "inputTooLarge"


class InvalidInput(FlotillaError):
    """An argument is invalid."""

    code = "invalidInput"


class Conflict(FlotillaError):
    """The ID belongs to a different run, or has already run."""

    code = "conflict"


class UnknownWorkflow(FlotillaError):
    """No node has registered this workflow and version."""

    code = "unknownWorkflow"


class NotFound(FlotillaError):
    """The run, or the requested item, does not exist."""

    code = "notFound"


class WrongState(FlotillaError):
    """The call is not allowed here, or in the run's current state."""

    code = "wrongState"


class MailboxFull(FlotillaError):
    """The run has too many pending messages."""

    code = "mailboxFull"


class MessageOutOfOrder(FlotillaError):
    """The sender's previous message has not arrived."""

    code = "messageOutOfOrder"


class UnknownQuery(FlotillaError):
    """The workflow does not answer this query."""

    code = "unknownQuery"


class UnknownMethod(FlotillaError):
    """The object has no such method."""

    code = "unknownMethod"


class AlreadyCompleted(FlotillaError):
    """The awakeable was already completed with a different outcome."""

    code = "alreadyCompleted"


class InvalidPage(FlotillaError):
    """A pagination cursor is invalid."""

    code = "invalidPage"


class DiskFull(FlotillaError):
    """The node's disk is full. The request had no effect."""

    code = "diskFull"


class RunFailed(FlotillaError):
    """The run has failed. `failure` says why."""

    code = "failed"


class RunTerminated(FlotillaError):
    """The run was terminated."""

    code = "terminated"


class TimedOut(FlotillaError, TimeoutError):
    """A wait has timed out. The run continues."""

    code = "timedOut"


class Overloaded(FlotillaError):
    """The node is overloaded. Retry later."""

    code = "overloaded"


class TooManyWorkflows(FlotillaError):
    """The limit on unfinished runs was reached. No run was started."""

    code = "tooManyWorkflows"


class Unavailable(FlotillaError):
    """The fleet did not answer. It is safe to retry with the same ID."""

    code = "unavailable"


class Stopped(FlotillaError):
    """The node is not open, or is stopping."""

    code = "stopped"


class DuplicateWorkflow(FlotillaError):
    """Two workflows have the same name and version."""

    code = "duplicateWorkflow"


class UnexpectedAnswer(FlotillaError):
    """The fleet sent an answer that this version does not know."""

    code = "unexpectedAnswer"


class InvalidConfiguration(FlotillaError):
    """The node's settings are invalid."""

    code = "invalidConfiguration"


class DataUnusable(FlotillaError):
    """The data directory cannot be used."""

    code = "dataUnusable"


class JoinRefused(FlotillaError):
    """No node of `join` answered, or the fleet rejected this node."""

    code = "joinRefused"


class ListenFailed(FlotillaError):
    """The node cannot listen on an address."""

    code = "listenFailed"


class AlreadyRunning(FlotillaError):
    """The node is already open."""

    code = "alreadyRunning"


class UnknownNode(FlotillaError):
    """The fleet has no such node."""

    code = "unknownNode"


class UnknownGroup(FlotillaError):
    """This node has no replica of the group."""

    code = "unknownGroup"


class UnknownCluster(FlotillaError):
    """The fleet has no such cluster."""

    code = "unknownCluster"


class Refused(FlotillaError):
    """The fleet rejected the change."""

    code = "refused"


class ProtocolError(FlotillaError):
    """The library and this package disagree about their protocol."""

    code = "protocolError"
