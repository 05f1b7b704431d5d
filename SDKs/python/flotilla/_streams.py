"""What the readers of a stream get."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Generic, TypeVar

from ._decoding import Decoder
from ._session import Document, decoded

T = TypeVar("T")


@dataclass(frozen=True)
class StreamEvent(Generic[T]):
    """A value that a run has emitted."""

    value: T
    #: Pass it as `after` to continue behind this event.
    position: str
    recorded_at: datetime

    # Further fields would change the equality, the tuples and the JSON that released programs see.
    @property
    def step(self) -> str | None:
        """The step that has emitted the value, such as "model#0". None for the workflow function."""
        return vars(self).get("_step")

    @property
    def attempt_id(self) -> str | None:
        """Identifies the attempt at that step within this stream. See `Retraction`."""
        return vars(self).get("_attempt_id")


@dataclass(frozen=True)
class Retraction:
    """Withdraws the events of an attempt that has ended without a result, because of an error or a crash."""

    #: The `attempt_id` of the withdrawn events.
    attempt_id: str
    step: str
    #: Pass it as `after` to continue behind this retraction.
    position: str


@dataclass(frozen=True)
class StreamToken:
    """The permission to read the streams of one run, and nothing else, for a limited time."""

    #: The path at which any node or proxy serves the streams. It contains the secret.
    path: str = field(repr=False)
    expires_at: datetime


def changes_in(page: Document, name: str, decode: Decoder) -> Iterator[StreamEvent[Any] | Retraction]:
    """Yields a page's events, and then its retraction."""
    for each in page["events"]:
        value = decoded(decode, each["value"], f"a value of stream '{name}'")
        event = StreamEvent(value, each["position"], datetime.fromisoformat(each["recordedAt"]))
        if "step" in each:
            vars(event).update(_step=each["step"], _attempt_id=each["attemptId"])
        yield event
    if retraction := page.get("retraction"):
        yield Retraction(retraction["attemptId"], retraction["step"], retraction["position"])
