"""Results, failures and progress in a form that a node accepts."""

from __future__ import annotations

import json
from typing import Any

_BODY_BYTES_MAX = 8 << 20
_MESSAGE_CHARACTERS_MAX = 16_000
# A node records 64 KiB, which includes the assignment and a base64 encoding.
_PROGRESS_BYTES_MAX = 45_000


def _encode(value: object) -> bytes:
    return json.dumps(value, allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode()


def success(result: object) -> bytes:
    """The report of a result, or else of why it cannot be recorded."""
    try:
        report = _encode({"output": result})
    except (TypeError, ValueError, RecursionError) as error:
        return refusal(f"the result is no JSON: {error}")
    if len(report) > _BODY_BYTES_MAX:
        return refusal(f"the result is too large: it takes {len(report)} bytes as JSON")
    return report


def refusal(reason: str) -> bytes:
    """The report of a result that cannot be recorded. Another attempt would only repeat the work."""
    return _failure("ResultRefused", reason, retryable=False)


def failure(error: BaseException, *, retryable: bool) -> bytes:
    """The report of an exception."""
    kind = getattr(error, "type", None)
    try:
        message = str(error)
    except Exception:  # noqa: BLE001 (a broken __str__ may raise anything)
        message = "the exception cannot be printed"
    return _failure(kind if kind and isinstance(kind, str) else type(error).__name__, message, retryable=retryable)


def _failure(kind: str, message: str, *, retryable: bool) -> bytes:
    def printable(text: str) -> str:
        # File names that are not UTF-8 contain lone surrogates.
        return text[:_MESSAGE_CHARACTERS_MAX].encode(errors="backslashreplace").decode()

    return _encode({"failure": {"type": printable(kind), "message": printable(message), "retryable": retryable}})


def snapshot(progress: object) -> Any:
    """A copy of a task's progress, which the task may go on changing. Raises `TypeError` or `ValueError`."""
    encoded = _encode(progress)
    if len(encoded) > _PROGRESS_BYTES_MAX:
        raise ValueError(f"the progress takes {len(encoded)} bytes as JSON; the limit is {_PROGRESS_BYTES_MAX}")
    return json.loads(encoded)
