"""What the adapters for agent frameworks share: events, approvals and retries. It needs no framework itself."""

from ._approvals import answer, approval
from ._events import ApprovalAnswer, ApprovalRequest, Event, Text, ToolCall, ToolResult, events, text_writer
from ._history import update_transcript
from ._retries import MODEL_RETRY, is_transient, retry_after

__all__ = [
    "MODEL_RETRY",
    "ApprovalAnswer",
    "ApprovalRequest",
    "Event",
    "Text",
    "ToolCall",
    "ToolResult",
    "answer",
    "approval",
    "events",
    "is_transient",
    "retry_after",
    "text_writer",
    "update_transcript",
]
