"""Classifies the errors of model providers by their attributes, so that no client library is needed."""

import contextlib
import dataclasses
import email.utils
import json
import re
import time

from .._error_classes import causes
from .._steps import Retry
from ..errors import InvalidInput

_TRANSIENT_STATUSES = (408, 409, 425, 429)
_MISTAKES = (TypeError, ValueError, LookupError, AttributeError, NameError, ImportError, AssertionError)
#: OpenAI's client raises these for a complete response.
_FINAL = ("LengthFinishReasonError", "ContentFilterFinishReasonError")
#: Frameworks keep only the text of an error that a server reports after the status 200.
_SERVER_FAILURE = re.compile(
    r"^(408|429|5\d\d):|"
    r"""\b(server_error|server_is_overloaded|rate_limit_exceeded)\b|\bcode['"]?[=:] ?['"]?(408|429|5\d\d)\b"""
)
_DELAY_SECONDS_MAX = 3_600.0


def is_transient(error: BaseException) -> bool:
    """Whether another request may succeed. That excludes most 4xx statuses, a spent quota and mistakes in code."""
    if isinstance(error, BaseExceptionGroup):
        return any(map(is_transient, error.exceptions))
    if any(
        getattr(link, "code", None) == "insufficient_quota" or type(link).__name__ in _FINAL for link in causes(error)
    ):
        return False
    for link in causes(error):
        for holder, name in (link, "status_code"), (getattr(link, "response", None), "status_code"), (link, "code"):
            if isinstance(status := getattr(holder, name, None), int) and 400 <= status < 600:
                return status >= 500 or status in _TRANSIENT_STATUSES
    # A response that breaks off inside an event or a character raises these kinds of `ValueError`.
    if isinstance(error, json.JSONDecodeError | UnicodeDecodeError):
        return True
    if getattr(error, "is_retryable", None) is True or (type(error) is ValueError and is_server_failure(str(error))):
        return True
    return not isinstance(error, (*_MISTAKES, NotImplementedError, Warning))


def is_server_failure(message: str) -> bool:
    """Whether the message of an error without a status names a temporary failure of the server."""
    return _SERVER_FAILURE.search(message) is not None


def retry_after(error: BaseException) -> float | None:
    """Returns the seconds that a `Retry-After` or `retry-after-ms` header asks for, at most an hour."""
    if isinstance(error, BaseExceptionGroup):
        return min((delay for each in error.exceptions if (delay := retry_after(each)) is not None), default=None)
    for link in causes(error):
        for holder in link, getattr(link, "response", None):
            if hasattr(headers := getattr(holder, "headers", {}), "items"):
                delay = _delay({str(name).lower(): str(value) for name, value in headers.items()})
                if delay is not None and delay >= 0:
                    return min(delay, _DELAY_SECONDS_MAX)
    return None


def _delay(headers: dict[str, str]) -> float | None:
    with contextlib.suppress(KeyError, ValueError):
        return float(headers["retry-after-ms"]) / 1000
    with contextlib.suppress(KeyError, ValueError):
        return float(headers["retry-after"])
    with contextlib.suppress(KeyError, ValueError):
        return email.utils.parsedate_to_datetime(headers["retry-after"]).timestamp() - time.time()
    return None


def check_finish(reason: object) -> None:
    """Raises for the finish reasons with which gateways and servers report that they have broken off."""
    if str(reason).lower() in ("error", "timeout", "abort", "network_error", "insufficient_system_resource"):
        raise ConnectionError(f"the model's answer has broken off with the finish reason '{reason}'")


def unfinished(holder: str) -> str:
    """Describes a stream without a finish reason. `holder` takes the option that allows one."""
    return (
        "the model's stream has ended without a finish reason, so its answer may be incomplete; "
        f"if the server never sends one, pass require_finish_signal=False to {holder}"
    )


def for_model(retry: Retry, *never: type[BaseException], but: tuple[type[BaseException], ...] = ()) -> Retry:
    """Completes a policy for model requests. `but` has the subclasses of `never` that are retried."""
    if retry.heartbeat_timeout is not None:
        raise InvalidInput("a model sends no heartbeats; use attempt_timeout, or the read timeout of its client")

    def may_retry(error: BaseException) -> bool:
        return isinstance(error, but) or (not isinstance(error, never) and is_transient(error))

    return dataclasses.replace(
        retry,
        cancel_with_run=True,
        retry_if=retry.retry_if or may_retry,
        retry_after=retry.retry_after or retry_after,
    )


#: The default policy of model requests.
MODEL_RETRY = Retry(attempts=6, delay=1)
