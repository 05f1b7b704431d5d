"""Runs a model request as a step, and checks that its record belongs to it."""

import asyncio
import re
import secrets
from collections.abc import Callable, Collection, Mapping
from typing import Any, Protocol

from .._encoding import warn
from .._execution import required
from ._agent_runs import enclosing_origin, forget_failures, proceed
from ._call_indexes import mend_stream
from ._calls import Body, Options, record
from ._decisions import decisions
from ._endings import endings
from ._equal_requests import place_of
from ._events import ToolCall, well_formed, without_iterators
from ._lost_members import Unknown, unknown_arguments
from ._replay import digest
from ._request_sequences import check_next_request, note_response
from ._subjects import check_subject, subject_of

_RECANCEL_SECONDS = 0.5
#: The options that do not shape an answer. Some of them hold IDs that differ in a replay.
_INCIDENTAL = re.compile(
    "(openai_|anthropic_)?(metadata|prompt_cache_key|safety_identifier|user)|(default|extra)_headers|(request_)?timeout"
    "|(correlation|request|trace)_id|idempotency_key|include_usage|retry|stream(_options)?"
)


class Branches(Protocol):
    """Those of the fan-outs around a request."""

    def marks(self) -> object:
        """Returns the JSON that identifies them."""

    def replace_others(self, recorded: Any) -> bool:
        """Whether that belongs to other ones."""


async def _interruptibly(body: Body) -> Any:
    """Repeats a cancellation. Clients wait for chunks with `wait_for`, which can swallow one before Python 3.12."""
    task = asyncio.ensure_future(body())
    task.add_done_callback(lambda _: task.cancelled() or task.exception())
    try:
        await asyncio.wait([task])
    finally:
        while task.cancel():
            await asyncio.wait([task], timeout=_RECANCEL_SECONDS)
    return task.result()


def _named(asker: str) -> str:
    return f"'{asker}'" if asker else "code outside a named agent or node"


def _check_by_order(asker: str, recorded: dict[str, Any], branches: Branches | None) -> None:
    """Follows a request with other messages than its record."""
    if branches and branches.replace_others(recorded.get("branches", [])):
        required("an agent").doubt(
            f"a model request of {_named(asker)} has other messages, and would get the answer of another branch of "
            "its fan-out; send the branches in their first order, or restore the messages"
        )
    warn(
        f"a model request of {_named(asker)} has other messages than its record, and matches by order; that suits an "
        "edited prompt, but repeats and skips work if a loop has another order; strict mode would pause the run"
    )


def shaping_options(options: Mapping[str, Any]) -> dict[str, object]:
    """Returns those that an answer may depend on. One of them may be all that has a customer's data."""
    return {
        name: shaping_options(item)
        if name in ("extra_args", "extra_body") and isinstance(item, Mapping)
        else without_iterators(item)
        for name, item in options.items()
        if item is not None and not _INCIDENTAL.fullmatch(str(name))
    }


async def request_model(
    body: Body,
    options: Options,
    asker: str,
    identity: object,
    answered: Collection[object],
    calls_in: Callable[[Any], list[ToolCall]],
    prompt: object,
    context: object,
    schemas: Mapping[str, object],
    settings: dict[str, bytes] | None = None,
    branches: Branches | None = None,
    qualified_in: Callable[[Any], list[ToolCall]] | None = None,
) -> Any:
    """Records a model request of an agent or a node, unless that has to end.

    The request holds the results of the `answered` call IDs. `prompt` has what a deploy may edit, such as the model.
    `schemas` has those of the offered tools by their names. Only a graph's requests have `branches`.
    `qualified_in` is like `calls_in`, with those names if they have a namespace.
    """

    def unknown_in(response: Any) -> list[list[Unknown]]:
        calls = (qualified_in or calls_in)(response)
        return [unknown_arguments(call.arguments, schemas.get(call.name)) for call in calls]

    async def request() -> Any:
        mend_stream()
        response = well_formed(await _interruptibly(body))
        unknown = sorted({each.path for found in unknown_in(response) for each in found})
        # The ID keeps apart the decisions about equal calls, such as those of a request that a fork repeats.
        return {
            "response": response,
            "id": secrets.token_hex(4),
            "asker": asker,
            "place": [own, place],
        } | {name: item for name, item in {"branches": marks, "subject": subject, "unknown": unknown}.items() if item}

    proceed()
    forget_failures()
    marks = branches and branches.marks()
    calls = await decisions().move_on(answered)
    await endings().before_request(asker, answers_calls=bool(calls))
    if branches is not None:
        await check_next_request()
    own = digest([asker, identity, calls, enclosing_origin()])
    subject = {} if calls else subject_of(context, settings)
    # The keys of answered calls are unique.
    place = 0 if calls else await place_of(asker, own, prompt, context, settings)
    proceed()
    recorded = await record("model", request, options, (own, place), response="".join(calls[:1]))
    if recorded["place"][0] == own and recorded["place"][1] != place:
        await required("an agent").pause_and_wait(
            f"a model request of {_named(asker)} would get the answer to another one with the same messages, "
            "so the run can continue only in a fork from an earlier step"
        )
    # Outside strict mode, a request with other messages takes the record at its position.
    if recorded["asker"] != asker:
        required("an agent").doubt(
            f"a model request of {_named(asker)} would get an answer that was recorded for "
            f"{_named(recorded['asker'])}, which is right only if that agent or node was renamed"
        )
    check_subject(asker or "a model", subject, recorded.get("subject", {}))
    if recorded["place"][0] != own:
        _check_by_order(asker, recorded, branches)
    expected = decisions().expect(calls_in(recorded["response"]), recorded["id"])
    for call, found in zip(expected, unknown_in(recorded["response"]), strict=True):
        call.lost = next((each for each in found if each.path not in recorded.get("unknown", ())), None)
    if branches is not None and not expected:
        note_response(recorded["id"], is_by_order=recorded["place"][0] != own)
    endings().after_response(recorded["id"], asker, expected, is_in_loop=branches is None)
    return recorded["response"]
