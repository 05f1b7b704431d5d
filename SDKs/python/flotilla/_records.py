"""Timers, recorded values, checkpoints, streams and attributes. Most of them work inside steps too."""

import asyncio
import contextlib
import secrets
from collections.abc import AsyncIterator, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Generic, overload
from uuid import UUID, uuid4

from . import _attempts
from . import _frames as frames
from ._codec import ANY, Codec
from ._decoding import decoder, parse
from ._encoding import Duration, checked_attributes, duration, encode, moment, options, seconds
from ._execution import Execution, required, running
from ._saved_values import UNDECLARED, codec_of, doubt_about
from ._sent_values import encode_in_run
from ._typing import JSON, TypeForm, Value
from ._unset import warn_of_nulls
from .errors import WrongState

# Histories from before this patch read a value as the first class that fitted.
_TWINS_PATCH = "flotilla.refuse-ambiguous-values"

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


async def sleep(length: Duration | datetime, *, name: str = "sleep") -> None:
    """Sleeps for a duration or until a time. Unlike `asyncio.sleep`, it takes a name for the history."""
    if execution := running():
        end = options(until=moment(length)) if isinstance(length, datetime) else options(duration=duration(length))
        await execution.call(frames.SLEEP, name, end).reply()
    else:
        await asyncio.sleep(seconds(length - datetime.now(UTC) if isinstance(length, datetime) else length))


@contextlib.asynccontextmanager
async def timeout(length: Duration, *, name: str = "timeout") -> AsyncIterator[asyncio.Timeout]:
    """Like `asyncio.timeout`, but it also takes a `timedelta`, and a name for the history."""
    async with asyncio.timeout(None) as limit:
        deadline, execution = asyncio.get_running_loop().time() + seconds(length), running()
        if execution is None:
            limit.reschedule(deadline)
        else:
            usual, execution.timer_name = execution.timer_name, name
            try:
                limit.reschedule(deadline)
            finally:
                execution.timer_name = usual
        yield limit


async def now(name: str = "") -> datetime:
    """Returns the current time in UTC, and records it for replays."""
    if execution := running():
        return _EPOCH + timedelta(microseconds=int(await execution.call(frames.NOW, name).reply()) // 1000)
    return datetime.now(UTC)


async def _draw(execution: Execution, kind: int, name: str) -> bytes:
    """Names the task, so that the engine notices if two tasks swap their values."""
    return await execution.call(kind, name, options(branch=list(execution.branch().path) or None)).reply()


async def random(name: str = "") -> int:
    """Returns 64 random bits, and records them for replays. Seed a `random.Random` with them for other values."""
    if execution := running():
        return int(await _draw(execution, frames.RANDOM, name))
    return secrets.randbits(64)


async def uuid(name: str = "") -> UUID:
    """Returns a random UUID, and records it for replays."""
    if execution := running():
        return UUID(parse(await _draw(execution, frames.UUID, name)))
    return uuid4()


async def is_cancelled(name: str = "") -> bool:
    """Returns whether the run was cancelled. A replay gets the same answer at the same call."""
    if execution := running():
        return await execution.call(frames.IS_CANCELLED, name).reply() == b"true"
    return _attempts.current_step().is_cancelled


async def patched(change: str) -> bool:
    """Returns false in runs that passed this point before the change was deployed, and true in all others."""
    execution = required("patched")
    # Histories from before version 0.3.0 have raised a delayed cancellation here.
    if not (branch := execution.branch()).owed or not execution.is_upgraded or "hasUndescribedSteps" in execution.facts:
        return await execution.call(frames.PATCHED, change).reply() == b"true"
    # The cancellation must reach the same call as in code without the patch.
    depth = branch.owed_depth
    answer = await execution.is_patched(change)
    branch.owed_depth = depth
    return answer


async def pause_if_ambiguous(value: object, hint: object, what: str) -> None:
    """Pauses the run if a value's writer may have meant another class of its union."""
    if (doubt := doubt_about(value, hint)) and await patched(_TWINS_PATCH):
        required(what).doubt(f"{what} may have changed: {doubt}")


async def _record(what: str, kind: int, name: str = "", payload: bytes = b"", keep_last: int | None = None) -> bytes:
    given = options(keepLast=keep_last)
    if execution := running():
        return await execution.call(kind, name, given, payload).reply()
    if attempt := _attempts.current.get():
        return await attempt.request(kind, name, given, payload)
    raise WrongState(f"{what} works only in a workflow function and its steps")


async def checkpoint(key: str, value: object, *, keep_last: int | None = None) -> None:
    """Records a value under a key. Clients can read it and the key's earlier values.

    `keep_last` drops all but so many values. Dropping stops at a value that the workflow function has read.
    """
    if type(value) is dict or (codec := codec_of(value)) is ANY:
        codec = UNDECLARED
    await _record("checkpoint", frames.CHECKPOINT, key, await encode_in_run(codec, value), keep_last)


@overload
async def latest(key: str, type: type[Value]) -> Value | None: ...
@overload
async def latest(key: str, type: object = Any) -> Any: ...
async def latest(key: str, type: object = Any) -> Any:
    """Returns the last value that this run has recorded under a key, or None."""
    decode = decoder(type)
    payload = await _record("latest", frames.LATEST, key)
    if not payload:
        return None
    if execution := running():
        value = await execution.decode(decode, payload, f"checkpoint '{key}'")
        await pause_if_ambiguous(value, type, f"checkpoint '{key}'")
        execution.compare("checkpoint", key, payload, value)
    else:
        value = _attempts.current_step()._attempt.read(type, payload, "checkpoint", key)
    warn_of_nulls(value, payload)
    return value


async def emit(value: object, stream: str = "progress", *, keep_last: int | None = None) -> None:
    """Appends a value to one of the run's streams. A step that is repeated emits its values again.

    `keep_last` drops all but so many values. A reader whose next value was dropped gets `InvalidPage`.
    """
    await _record("emit", frames.EMIT, stream, await encode_in_run(UNDECLARED, value), keep_last)


async def close_stream(stream: str = "progress") -> None:
    """Ends a stream for its readers, while the run continues. A later `emit` opens it again."""
    await required("close_stream").call(frames.CLOSE_STREAM, stream).reply()


class Stream(Generic[Value]):
    """A stream's name and the type of its values, for both the workflow and its readers."""

    def __init__(self, name: str, type: TypeForm[Value] = JSON) -> None:
        self.name = name
        self._codec = Codec(type, f"a value of stream '{name}'")
        self._decode = self._codec.decode

    async def emit(self, value: Value, *, keep_last: int | None = None) -> None:
        """Appends a value to this stream of the current run. See `flotilla.emit`."""
        await _record("emit", frames.EMIT, self.name, await encode_in_run(self._codec, value), keep_last)

    async def close(self) -> None:
        """Ends this stream of the current run. See `flotilla.close_stream`."""
        await close_stream(self.name)


async def set_attributes(changes: Mapping[str, str | None], *, name: str = "") -> None:
    """Sets attributes that lists can filter by. None removes an attribute."""
    await _record("set_attributes", frames.SET_ATTRIBUTES, name, encode(checked_attributes(changes)))


async def attributes() -> dict[str, str]:
    """Returns the run's attributes."""
    values: dict[str, str] = parse(await _record("attributes", frames.ATTRIBUTES))
    return values
