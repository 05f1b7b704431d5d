"""Reduces a history to what must be equal in every language, and compares two of them."""

import base64
import difflib
import json
from datetime import datetime
from typing import Any

from .api import Failure
from .moves import Run
from .scenarios import Scenario

#: Records whose values are random, or depend on timing.
_VARYING = ("$now", "$random", "$uuid", "$child/", "$cancelled", "$inner/accepted", "token")
#: Markers that depend on the loss of an owner, on the length of a wait, or on the language.
_MARKER_KINDS = ("in-doubt", "awaited", "inexact", "idle", "batch", "thrown", "validated", "handling", "redone")
_MARKERS = ("$inner/joining sagas", *(f"$inner/{kind} " for kind in _MARKER_KINDS))


def _portable(value: Any) -> Any:
    """Removes the wording of errors, and the names of error types that only one language has."""
    if isinstance(value, list):
        return [_portable(element) for element in value]
    if not isinstance(value, dict):
        return value
    members = {name: _portable(member) for name, member in value.items()}
    if isinstance(members.get("message"), str):
        del members["message"]
        if not str(members.get("type", "Declined")).startswith(("Declined", "WorkflowError.", "CancellationError")):
            members["type"] = "another error"
    if members.get("type") == "Declined" and isinstance(members.get("value"), str):
        members["value"] = json.loads(base64.b64decode(members["value"]))
    return members


def _event(event: dict[str, Any]) -> str:
    facts: dict[str, Any] = {name: event[name] for name in ("attempt", "failure", "message") if name in event}
    # The value of a failure is the error in its language's own encoding.
    if "value" in event and not event["name"].startswith(_VARYING) and "failure" not in event:
        facts["value"] = event["value"]
    # A second copy of a condition's value says that its predicate is checked again. Swift does that only for booleans.
    if event["name"].startswith("$condition/") and "value" in facts:
        facts["value"] = facts["value"][:1]
    if event["kind"] == "sleep":
        facts["fired"] = "firedAt" in event
        if event["name"] != "until":
            length = datetime.fromisoformat(event["deadline"]) - datetime.fromisoformat(event["time"])
            facts["seconds"] = round(length.total_seconds(), 3)
    # Records of a step's own calls are numbered at random.
    occurrence = "" if event["name"].startswith("$inner/") else f"#{event['occurrence']}"
    return f"{event['kind']} {event['name']}{occurrence} {json.dumps(_portable(facts), sort_keys=True)}"


def read(run: Run, scenario: Scenario) -> list[str]:
    """Returns the histories of a run and its children, as one line for each event."""
    lines = []
    for suffix in ("", *scenario.children) if scenario.compares_history else ():
        history = run.stage.expect("GET", run.path(f"{suffix}/history?values=1&limit=1000"))
        if history["next"] is not None:
            raise Failure("the history has more than one page")
        events = [_event(event) for event in history["events"] if not event["name"].startswith(_MARKERS)]
        # These come from outside, so they race with the run's own records. A message's receipt has a fixed place.
        arrivals = sorted(event for event in events if event.startswith(("message ", "step $cancelled#")))
        end = {name: history["workflow"].get(name) for name in ("type", "version", "status", "attributes", "failure")}
        lines += [f"run {{id}}{suffix} {json.dumps(_portable(end), sort_keys=True)}"]
        lines += [event for event in events if event not in arrivals] + arrivals
    return [line.replace(run.id, "{id}") for line in lines]


def compare(reference: list[str], actual: list[str]) -> None:
    """Fails with the difference if two histories are not equal."""
    if actual != reference:
        difference = difflib.unified_diff(reference, actual, "Swift's", "this run's", n=1, lineterm="")
        raise Failure("the history differs:\n" + "\n".join(difference))
