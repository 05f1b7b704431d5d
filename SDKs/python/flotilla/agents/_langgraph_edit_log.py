"""Remembers the edits that calls have merged into the members of a graph's state.

A resumed task gets its state as it was at the start of its step, without the edits of other tasks.
"""

from typing import Any, NamedTuple

from ._members import encoded_members
from ._replay import local


class Edit(NamedTuple):
    """One call's edit of a member. It keeps that alive, so that its ID stays unique."""

    key: object
    #: The `ExecutionInfo` of the call's node.
    run: Any
    member: object
    #: The `content_of` the member before the edit.
    before: int


def content_of(member: object) -> int:
    """Stands for a member's JSON within this process."""
    return hash(encoded_members({"": member}).get(""))


def _log() -> dict[int, list[Edit]]:
    return local("edits of the state", dict)


def edits_of(member: object) -> list[Edit]:
    """Returns them from the first."""
    return [*_log().get(id(member), ())]


def edits_since(edits: list[Edit], content: int) -> list[Edit]:
    """Returns those since a member last had that content, or none if it has never had it."""
    return edits[max((n for n, each in enumerate(edits) if each.before == content), default=len(edits)) :]


def note_edits(member: object, edits: list[Edit]) -> None:
    """Follows a merge."""
    _log().setdefault(id(member), []).extend(edits)


def content_at_start(member: object, run: Any) -> int | None:
    """Returns that before the edits in the step of a node's run, or None if there were none."""
    own = (each for each in edits_of(member) if each.run is not None and each.run.checkpoint_id == run.checkpoint_id)
    return next((each.before for each in own), None)
