"""Checks that the scenarios cover Swift's workflow API and the frames of the C ABI."""

import re

from .api import Failure
from .programs import ROOT
from .scenarios import SCENARIOS

#: Members of `WorkflowContext` that other languages do not have, with the reason.
_SWIFT_ONLY = {
    "isTerminated": "OVER unwinds a hosted function at once",
    "trace": "a host gets the trace context with each attempt",
}

#: Frames that Swift has no counterpart of. The SDKs' own tests cover them.
_HOSTED_ONLY = {"FIX_INPUT", "QUEUED", "STARTED"}

#: For each frame that workflow code, a step or a service causes, the Swift whose port sends it.
_FRAMES = {
    "CANCEL": ".cancelAll(",
    "EXIT": "return ",
    "THROW": "throw ",
    "MISMATCH": "if runsOldCode",
    "FOUND": ".condition(",
    "CHECKED": ".receive(",
    "UNDO": ".undo(",
    "ANSWERS": ".answer(",
    "STEP": ".step(",
    "SLEEP": "context.sleep(",
    "TIMER": ".withTimeout(",
    "NOW": ".now(",
    "RANDOM": ".random(",
    "UUID": ".uuid(",
    "IS_CANCELLED": ".isCancelled(",
    "PATCHED": ".patched(",
    "CHECKPOINT": '.checkpoint("stage", "',
    "LATEST": '.checkpoint("stage", as:',
    "EMIT": ".emit(",
    "CLOSE_STREAM": ".closeStream(",
    "TRANSCRIPT": ".transcript(",
    "SET_ATTRIBUTES": ".setAttributes(",
    "ATTRIBUTES": "context.attributes",
    "RECEIVE": ".receive(word",
    "RECEIVE_UPDATE": ".receive(deposit",
    "REPLY": ".reply(",
    "REJECT": ".reject(",
    "AWAKEABLE": ".awakeable(",
    "CHILD": ".child(",
    "AWAIT": ".result(",
    "SIGNAL": ".signal(",
    "CALL_OBJECT": ".call(",
    "TASK": ".task(",
    "GRAPH": ".run(graph",
    "CONDITION": ".condition(",
    "CONTINUE_AS_NEW": ".continueAsNew(",
    "BRANCH": ".addTask",
    "TIMEOUT": ".withTimeout(",
    "SHIELD": ".shielded",
    "COMPENSATING": ".compensating",
    "MAP": "context.map(",
    "HANDLE": ".withHandlers(",
    "AWAIT_HANDLERS": ".waitForHandlers(",
    "CANCEL_CHILD": ".cancel(",
    "HEARTBEAT": ".heartbeat(",
    "STORE": ".store(",
    "LOAD": ".load(",
    "SERVICE_READY": "service.ready(",
    "ENDPOINTS": "service.endpoints(",
    "REPORT": "service.report(",
    "SERVICE_LOG": "service.logger",
}

#: flotilla.h numbers those frames in this range. The others belong to the connection, or come from the library.
_CALL_NUMBERS = range(10, 100)


def _exercised_code() -> str:
    """Returns the source of the service and of the Swift workflows that have a scenario."""
    wanted = {scenario.workflow for scenario in SCENARIOS} | {"beacon"}
    source = "\n".join(path.read_text() for path in sorted((ROOT / "Tests/Conformance/Swift").glob("*.swift")))
    declarations = re.finditer(r'^let \w+ = \w+\("(\w+)", version: 1\).*?^}', source, re.MULTILINE | re.DOTALL)
    return re.sub(r"//.*", "", "\n".join(found[0] for found in declarations if found[1] in wanted))


def _context_members() -> set[str]:
    members = set()
    for path in (ROOT / "Sources/Runtime").rglob("*.swift"):
        pattern = r"^(?:public struct|extension) WorkflowContext\b.*?^}"
        for block in re.findall(pattern, path.read_text(), re.MULTILINE | re.DOTALL):
            members |= set(re.findall(r"^    (?:@\w+ )*public (?:func|var|let) (\w+)", block, re.MULTILINE))
    return members


def check() -> str:
    """Fails if a member or a frame has no scenario. Returns a summary, with the error codes that scenarios expect."""
    code, members = _exercised_code(), _context_members()
    header = re.findall(r"FLOTILLA_FRAME_(\w+) = (\d+)", (ROOT / "SDKs/c/flotilla.h").read_text())
    frames = [name for name, number in header if int(number) in _CALL_NUMBERS and name not in _HOSTED_ONLY]
    errors = (ROOT / "Sources/Runtime/Values/WorkflowError.swift").read_text()
    codes = re.findall(r"^        case (\w+)$", errors, re.MULTILINE)
    if "step" not in members or "STEP" not in frames or "stepFailed" not in codes:
        raise Failure("the declarations of members, frames or error codes were not found")
    unused = {name for name in members if not re.search(rf"\bcontext\.{name}\b", code)}
    missing = [f"WorkflowContext.{name}" for name in sorted(unused - set(_SWIFT_ONLY))]
    missing += [f"the frame {name}" for name in frames if name not in _FRAMES or _FRAMES[name] not in code]
    if missing:
        raise Failure("no scenario covers " + ", ".join(missing))
    expected = (ROOT / "Tests/Conformance/driver/scenarios.py").read_text()
    covered = [name for name in codes if re.search(rf'(?:"|WorkflowError\.){name}[":]', expected)]
    return (
        f"{len(members - unused)} of {len(members)} members of WorkflowContext (only in Swift: "
        f"{', '.join(sorted(unused))}), {len(frames)} frames, {len(covered)} of {len(codes)} error codes "
        f"({', '.join(covered)})"
    )
