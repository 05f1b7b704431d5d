"""Repeats what a step assigns to the argument of its `Send`. That may be an object of the state, such as a job."""

import copy
from typing import Any

from langgraph._internal._constants import PUSH

from .._encoding import warn
from ..errors import Unencodable, WrongState
from ._aliases import fill, first_difference, parts_of
from ._langgraph_messages import has_references
from ._langgraph_results import dump, load
from ._links import links_in, with_links
from ._members import assign
from ._merges import MISSING


def is_sent(config: Any) -> bool:
    """Whether a `Send` has started the node of a config."""
    return bool(config["metadata"].get("langgraph_path", ("",))[0] == PUSH)


def assignments(step: str, before: Any, after: Any) -> list[dict[str, Any]]:
    """In a step: compares a shallow copy of an argument with the original, and returns the JSON for `repeat`."""
    old, new = parts_of(before) or {}, parts_of(after) or {}
    if not isinstance(after, dict) and (path := first_difference(after, fill(copy.copy(before), new, after), "input")):
        raise WrongState(f"step '{step}' has assigned {path}, which is no field, and so is not recorded")
    found = [{"removed": dump(name)} for name in old if name not in new]
    for name, item in new.items():
        if old.get(name, MISSING) is not item:
            try:
                found += [{"assigned": dump([name, item]), "links": links_in(item, {"": before}, has_references)}]
            except Unencodable:
                if not isinstance(after, dict):
                    raise Unencodable(f"step '{step}' has assigned {name!r} a value that cannot be recorded") from None
                # A router usually builds a dict for one call alone.
                warn(f"step '{step}' has assigned {name!r} of its input, which only that call sees")
    return found


def repeat(recorded: list[dict[str, Any]], argument: object) -> None:
    """Makes the assignments to the graph's own object."""
    members = [(load(each["removed"]), MISSING) for each in recorded if "removed" in each]
    for each in (each for each in recorded if "assigned" in each):
        name, item = load(each["assigned"])
        members.append((name, with_links(item, each["links"], {"": argument}, has_references)))
    for name, item in members:
        assign(argument, name, item)
