"""The scenarios: a workflow, what is done to its run, and how the run must end.

Steps wait at their gates, so a scenario lists every execution of a step that has an effect. The run must have exactly those.
"""

from dataclasses import dataclass

from .api import TRACE
from .moves import (
    Complete,
    Effect,
    LoggedOnce,
    Move,
    Open,
    Post,
    Recorded,
    ReturnsRecordedValues,
    Signal,
    Step,
    Together,
    Until,
    Work,
)


@dataclass(frozen=True)
class Scenario:
    """One run, from its start to its end."""

    name: str
    workflow: str
    #: The run is started together with the first move. The process may be killed after each move.
    moves: list[Move]
    #: What the run's description must contain in the end.
    end: dict[str, object]
    input: object = None
    #: The suffixes of the children's workflow IDs. Their histories are compared too.
    children: tuple[str, ...] = ()
    #: It means something only if the process is replaced after its first move, so it runs only in handovers.
    needs_restart: bool = False
    #: It would take another path under the old code, which begins the runs of a handover.
    needs_new_code: bool = False
    #: The headers of the start.
    headers: dict[str, str] | None = None
    #: False if the records depend on timing.
    compares_history: bool = True


def returns(output: object) -> dict[str, object]:
    """The end of a run that completes."""
    return {"status": "completed", "output": output}


def fails(error: str) -> dict[str, object]:
    """The end of a run that fails with an error of this type."""
    return {"status": "failed", "failure": {"type": error}}


def steps(*labels: str) -> list[Move]:
    """Lets these steps run in this order."""
    return [Step(label) for label in labels]


def update(name: str, value: object, expected: object) -> Move:
    """Sends the update `deposit`, and checks the answer."""
    return Post("/updates/deposit?wait=25s", {"id": name, "input": value}, expected=expected)


def query(value: object, expected: object, status: int = 200) -> Move:
    """Runs the query `scaled`."""
    return Post("/queries/scaled", {"input": value}, status, expected)


def events(*values: object) -> dict[str, object]:
    """A page of a stream."""
    return {"events": [{"value": value} for value in values]}


#: A cancellation takes effect at its record. Until then, a replay counts the steps that it reaches as running.
CANCEL = Together(Post("/cancel"), Recorded("step", "$cancelled"))
CANCELLED: dict[str, object] = {"status": "cancelled"}
FAILED = Until({"status": "failed"})
SAMPLE = {"text": 'é😀 "<&>\\\n\u2028\0', "count": 2**53 + 1, "ratio": -0.1, "flags": [True, False]}
BOTH_SLEEP = Together(Recorded("sleep", "left"), Recorded("sleep", "right"))
REPAIR: list[Move] = [
    Step("before"),
    Together(Step("fragile"), FAILED),
    Together(Open("repaired"), Post("/retry"), Step("fragile")),
]

STEPS = [
    Scenario("values", "values", steps("echo", "end"), returns(SAMPLE), SAMPLE),
    Scenario("wrong_input", "values", [FAILED], fails("WorkflowError.undecodableInput"), "text"),
    Scenario(
        "steps",
        "steps",
        # A message may be repeated if the process is killed before the next record.
        [Together(*steps("first", "second"), LoggedOnce()), Step("pay-ann"), Together(Step("pay-7"), LoggedOnce())],
        returns(["first", "second"]),
    ),
    Scenario("empty_steps", "benchmark_steps", [Recorded("step", "step", 2)], returns(3), {"steps": 3}),
    Scenario(
        "attempts",
        "attempts",
        steps("flaky-1", "flaky-2", "flaky-3"),
        returns([f"progress 20, trace {TRACE}", "never ready"]),
    ),
    Scenario(
        "errors",
        "errors",
        steps("typed", "untyped", "exhausted-1", "exhausted-2", "permanent", "end"),
        returns(["funds", "stepFailed:broken", "stepFailed:busy", "stepFailed:stolen", "resultTooLarge"]),
    ),
    Scenario("uncaught_error", "double", steps("double"), fails("Declined"), -1),
    Scenario(
        "step_timeouts",
        "step_timeouts",
        [Recorded("step", "total"), Step("end")],
        returns(["stepFailed", "stepFailed", "stepFailed"]),
    ),
    Scenario(
        "at_most_once",
        "at_most_once",
        [Together(Open("confirmed"), Effect("sent"), Step("confirmed")), Step("end")],
        returns("charged"),
    ),
    Scenario(
        "at_most_once_crash",
        "at_most_once",
        [Effect("sent"), Together(Open("confirmed"), Step("end"))],
        returns("outcomeUnknown"),
        needs_restart=True,
    ),
    Scenario(
        "recorded_values",
        "recorded_values",
        [Recorded("step", "$uuid"), Step("middle"), ReturnsRecordedValues()],
        {"status": "completed"},
    ),
    Scenario(
        "records",
        "records",
        [
            Until({"attributes": {"stage": "one"}}),
            Step("stream"),
            Step("end"),
            Together(
                Until(events("started"), "/stream?wait=0s"),
                Until(events("a", "b"), "/stream?stream=tokens&wait=0s"),
                Until({"checkpoints": [{"value": "one"}, {"value": "two"}]}, "/checkpoints/stage"),
                Until({"value": "two"}, "/checkpoints/stage/latest?wait=5s"),
            ),
        ],
        returns(["none", "one", "two", "inner,stage"]),
    ),
    Scenario("payloads", "payloads", steps("store", "load"), returns(sum(index % 256 for index in range(100_000)))),
    Scenario("operator_retry", "repair", REPAIR, returns("repaired"), False),
    Scenario("operator_retry_wrapped", "repair", REPAIR, returns("repaired"), True),
    Scenario("patch_new", "patch", steps("new", "end"), returns("new"), needs_new_code=True),
    Scenario("patch_old", "patch", steps("old", "end"), returns("old"), needs_restart=True),
    Scenario("mismatch", "mismatch", [Step("value"), Open("end")], {"status": "paused"}, needs_restart=True),
]

BRANCHES = [
    Scenario("parallel", "parallel", steps("right", "left", "middle", "end"), returns(["right", "left", "middle"])),
    Scenario("race_step_wins", "race", [Recorded("sleep", "slow"), *steps("work", "end")], returns("work")),
    Scenario("race_signal_wins", "race", [Recorded("sleep", "slow"), Signal("word", "hi"), Step("end")], returns("hi")),
    Scenario("race_cancelled", "race", [Recorded("sleep", "slow"), CANCEL], CANCELLED),
    Scenario(
        "timeouts",
        "timeouts",
        [
            Recorded("sleep", "met"),
            # A kill before the shield is entered could let its timeout expire first.
            Together(Step("quick"), Recorded("sleep", "sleep")),
            *steps("protected", "end"),
        ],
        returns(["quick", "timedOut", "none", "timedOut"]),
    ),
    Scenario(
        "cancellation",
        "cancellation",
        [
            BOTH_SLEEP,
            CANCEL,
            *steps("release-right", "release-left", "farewell"),
            Until({"checkpoints": [{"value": [False, True]}]}, "/checkpoints/cancelled"),
        ],
        CANCELLED,
    ),
    Scenario("termination", "cancellation", [BOTH_SLEEP, Post("/terminate")], {"status": "terminated"}),
    Scenario(
        "cancelled_step",
        "cancelled_step",
        [Together(Effect("watch"), CANCEL, Recorded("step", "watch")), Step("end")],
        returns(["noticed", "cancelled", "end"]),
    ),
    Scenario(
        "saga_completes", "saga", [*steps("reserve", "charge"), Signal("word", "ship")], returns("shipped"), False
    ),
    Scenario(
        "saga_fails",
        "saga",
        [*steps("reserve", "charge"), Signal("word", "stop"), *steps("refund", "release")],
        fails("Declined"),
        False,
    ),
    Scenario(
        "saga_cancelled", "saga", [*steps("reserve", "charge"), CANCEL, *steps("refund", "release")], CANCELLED, False
    ),
    Scenario(
        "saga_undo_fails",
        "saga",
        [*steps("reserve", "charge"), Signal("word", "stop"), *steps("refund", "release")],
        fails("WorkflowError.compensationFailed"),
        True,
    ),
    Scenario(
        "maps",
        "maps",
        steps("item-2", "item-3", "item-1", "b-2", "a-1", "quote", "end"),
        returns(["completed:item-1,item-3:1", "completed:a-1,b-2:0", "enoughSucceeded:quote:0", "tooManyFailed::1"]),
    ),
    Scenario("map_cancelled", "maps", [Step("item-2"), Together(Step("item-3"), CANCEL), Step("item-1")], CANCELLED),
    Scenario(
        "scopes", "scopes", [Until({"status": "running"}), Step("end")], returns(["timeout", "shield", "compensating"])
    ),
    Scenario("branches", "branches", steps("south", "north"), returns(["north", "south"])),
    Scenario(
        "continue_as_new",
        "countdown",
        [
            Together(Effect("tick-2"), Until({"execution": 2})),
            Together(Effect("tick-1"), Until({"execution": 3})),
            Step("tick-0"),
        ],
        returns(3),
        2,
    ),
]

MESSAGES = [
    Scenario(
        "signals_and_queries",
        "sum",
        [
            Together(Signal("number", 3), Recorded("receipt", "signal/number")),
            Together(query(2, {"output": 6}), Signal("number", "three", 2), Recorded("step", "$left out/number", 1)),
            Together(Signal("number", 4, 3), Recorded("receipt", "signal/number", 2)),
            Together(query(1, {"output": 7}), Signal("number", 0, 4), Until({"status": "completed"})),
            Together(
                query(10, {"output": 70}),
                query(-1, {"code": "rejected"}, 422),
                Post("/queries/other", {}, 404, {"code": "unknownQuery"}),
            ),
        ],
        returns(7),
    ),
    Scenario(
        "updates_and_conditions",
        "account",
        [
            update("first", 4, {"output": 4}),
            update("negative", -1, {"failure": {"message": "not positive: negative"}}),
            update("text", "four", {"failure": {"type": "WorkflowError.undecodableInput"}}),
            Together(update("first", 4, {"output": 4}), update("second", 7, {"output": 11})),
            Step("end"),
        ],
        returns([11, -1]),
    ),
    Scenario(
        "awakeable_resolved",
        "awakeables",
        [Recorded("checkpoint", "token"), Complete({"value": "yes"}), Step("end")],
        returns(["none", "yes", "timedOut"]),
    ),
    Scenario(
        "awakeable_rejected",
        "awakeables",
        [Complete({"reject": "no"}), Step("end")],
        returns(["none", "rejected", "timedOut"]),
    ),
    Scenario(
        "children",
        "children",
        [
            Until({"attributes": {"role": "child"}}, "-good"),
            Step("double", "-good"),
            Step("double", "-bad"),
            Step("end"),
            Together(
                Until({"status": "terminated"}, "-terminated"),
                Until({"status": "cancelled"}, "-cancelled"),
                Signal("number", 0, child="-abandoned"),
                Until(returns(0), "-abandoned"),
            ),
        ],
        returns(["42", "failed:negative", "5", "notFound"]),
        children=("-good", "-bad", "-sum", "-abandoned"),
    ),
    Scenario("unknown_child", "parent", [Until({"status": "completed"})], returns("unknownWorkflow"), "nowhere"),
    Scenario(
        "objects",
        "objects",
        [
            *steps("added-1", "added-2", "added-3"),
            Post("/v1/objects/counter/{id}/add?wait=25s", {"input": 10, "id": "last"}, expected={"output": 113}),
        ],
        returns(["101", "rejected:negative", "103"]),
    ),
    Scenario(
        "tasks_and_graphs",
        "tasks",
        [
            Work("square", 3, {"failure": {"message": "busy"}}),
            Work("square", 3, {"output": 9}, attempt=2),
            Work("first", 2, {"output": 4}),
            Work("second", 4, {"output": 16}),
        ],
        returns([9, 16]),
    ),
]

CLOSED = Recorded("step", "$condition/closed")


def booking(user: str, amount: int, answer: object) -> list[Move]:
    """Sends the update `deposit`, and gets its answer after the handler's step."""
    sending = Post("/updates/deposit?wait=0s", {"id": user, "input": amount, "headers": {"user": user}}, 202)
    return [sending, Together(Step(f"book-{user}"), Until(answer, f"/updates/deposit?updateId={user}&wait=5s"))]


HANDLERS = [
    Scenario(
        "handlers",
        "cart",
        [
            Together(Signal("number", 1), Signal("number", 2, 2), Step("add-2")),
            Step("add-1"),
            *booking("ann", 10, {"output": 13}),
            *booking("bob", 100, {"failure": {"cause": {"value": {"reason": "too much"}}}}),
            Together(Signal("word", "end", 3), CLOSED),
        ],
        returns(13),
        0,
    ),
    Scenario(
        "handlers_continue",
        "cart",
        [
            Together(Signal("number", 1), Signal("word", "continue", 2), CLOSED, Signal("number", 2, 3)),
            Together(Effect("add-1"), Until({"execution": 2})),
            Together(Step("add-2"), Signal("word", "end", 4)),
        ],
        returns(3),
        0,
    ),
    Scenario(
        "validator",
        "cart",
        [
            Recorded("step", "$inner/validated step/deposit"),
            update("zero", 0, {"failure": {"type": "WorkflowError.invalidUpdate", "cause": {"type": "Declined"}}}),
            Signal("word", "end"),
        ],
        returns(5),
        5,
        compares_history=False,
    ),
    Scenario("handler_fails", "cart", [Signal("number", -1), FAILED], fails("Declined"), 0),
    Scenario("handlers_cancelled", "cart", [Together(Signal("number", 1), Step("add-1")), CANCEL], CANCELLED, 0),
    Scenario(
        "headers_and_facts",
        "facts",
        [Step("look"), Step("look", "-child")],
        returns(["top acme ann started direct anonymous short", "child acme cy started direct anonymous short"]),
        children=("-child",),
        headers={"tenant": "acme", "user": "ann"},
    ),
    Scenario(
        "cancel_children",
        "cancel_children",
        [
            Together(Step("started"), Recorded("step", "$cancel/{id}-first")),
            # A child that has ended before its parent waits again gets no marker.
            Together(Step("clean", "-first"), Recorded("step", "$inner/shielded step/$child/tidy", 1)),
            Step("clean", "-second"),
            Step("end"),
        ],
        returns(["cancelled", "timedOut"]),
    ),
    Scenario("retry_after", "throttled", steps("call-1", "call-2"), returns(2)),
]

FIRST_DRAFT = {"step": "draft#0", "attemptId": "1.0"}

STREAMS = [
    Scenario(
        "retraction",
        "retraction",
        [
            Step("draft-1"),
            Until({"events": [{"value": "draft-1"} | FIRST_DRAFT], "retraction": FIRST_DRAFT}, "/stream?wait=0s"),
            Step("draft-2"),
            Together(
                Until({"events": [{"value": "draft-2", "attemptId": "1.2"}]}, "/stream?after=1.1&wait=0s"),
                Until({"events": [], "ended": True}, "/stream?after=1.2&wait=0s"),
            ),
            Step("end"),
        ],
        returns("draft-2"),
    ),
    Scenario(
        "transcripts",
        "transcripts",
        [
            Together(Effect("turn-2"), Until({"execution": 2})),
            Together(Effect("turn-1"), Until({"execution": 3})),
            Step("turn-0"),
        ],
        returns(["ask wait turn-2 ask wait turn-1 ask wait turn-0", "turn-1 turn-0"]),
        2,
    ),
]

SCENARIOS = STEPS + BRANCHES + MESSAGES + HANDLERS + STREAMS
