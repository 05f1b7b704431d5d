"""Logging that is silent during replay."""

import logging
from collections.abc import MutableMapping
from contextvars import ContextVar
from typing import Any

from . import _attempts, _foreign
from ._execution import Execution, running

#: The execution whose record the logging handlers are working on.
logging_execution: ContextVar[Execution | None] = ContextVar("flotilla.logging_execution", default=None)


def is_replaying() -> bool:
    """Whether workflow code is repeating what it has done before. Use it for metrics, never for decisions."""
    execution = running()
    return execution is not None and execution.is_replaying


class _RunLogger(logging.LoggerAdapter[logging.Logger]):
    def isEnabledFor(self, level: int) -> bool:
        return not is_replaying() and super().isEnabledFor(level)

    def log(self, level: int, msg: object, *args: object, stacklevel: int = 1, **kwargs: Any) -> None:
        if (execution := running()) is None:
            super().log(level, msg, *args, stacklevel=stacklevel + 1, **kwargs)
        elif self.isEnabledFor(level):
            token = logging_execution.set(execution)
            try:
                # A replay skips the handlers, so their tasks must not join the run.
                with _foreign.outside(execution):
                    super().log(level, msg, *args, stacklevel=stacklevel + 1, **kwargs)
            finally:
                logging_execution.reset(token)

    def process(self, msg: Any, kwargs: MutableMapping[str, Any]) -> tuple[Any, MutableMapping[str, Any]]:
        attempt = _attempts.current.get()
        if execution := running() or logging_execution.get() or (attempt and attempt.execution):
            info = execution.info
            fields = {"workflow": info.workflow, "workflow_id": info.id, "run_id": info.run_id}
            kwargs["extra"] = fields | dict(kwargs.get("extra") or {})
        return msg, kwargs


def get_logger(name: str) -> logging.LoggerAdapter[logging.Logger]:
    """Returns a logger that is silent during replay, and adds `workflow`, `workflow_id` and `run_id` to its records."""
    return _RunLogger(logging.getLogger(name))


#: Such a logger, named `flotilla.workflow`.
logger = get_logger("flotilla.workflow")
