"""Finds state that steps leave in a workflow's objects. A replay runs no steps, so it loses that state."""

import contextlib
from collections.abc import Iterable
from typing import NamedTuple

from .._encoding import encode
from .._execution import Execution


class Snapshot(NamedTuple):
    """An object that a step gets as `self` or as an argument, at the time of the call."""

    step: str
    holder: object
    #: Each attribute's value and JSON. Values without JSON, such as connections, have None.
    attributes: dict[str, tuple[object, bytes | None]]


def _json(value: object) -> bytes | None:
    # A step on a thread may be changing the value.
    with contextlib.suppress(Exception):
        return encode(value)
    return None


def watch(execution: Execution) -> list[Snapshot]:
    """Returns the list that collects the snapshots of an execution."""
    snapshots: list[Snapshot] = []

    def observe(step: str, arguments: list[object]) -> None:
        for holder in arguments:
            if isinstance(attributes := getattr(holder, "__dict__", None), dict):
                values = {name: (value, _json(value)) for name, value in attributes.copy().items()}
                snapshots.append(Snapshot(step, holder, values))

    execution.observe_arguments = observe
    return snapshots


def lost(original: Iterable[Snapshot], replayed: Iterable[Snapshot]) -> str | None:
    """Describes the first attribute that has changed since an earlier step, but not equally in the replay."""
    earliest: dict[int, Snapshot] = {}
    for first, second in zip(original, replayed, strict=False):
        # What both executions share is not the workflow's own, such as a global fake of a service.
        if first.holder is second.holder:
            continue
        start = earliest.setdefault(id(first.holder), first)
        for name, (value, text) in first.attributes.items():
            other, other_text = second.attributes.get(name, (object(), None))
            has_changed = text != start.attributes.get(name, (None, None))[1]
            if has_changed and text is not None and text != other_text and value is not other:
                return (
                    f"step {first.step} gets another {type(first.holder).__name__}.{name} in a replay. State that a "
                    "step leaves in an object is not recorded; return it from the step instead"
                )
    return None
