"""The port of Tests/Conformance/Swift/Streams.swift."""

import flotilla
from support import Declined, act, effect, quick_retry


@flotilla.step(retry=quick_retry(2))
async def draft() -> str:
    attempt = flotilla.current_step().attempt
    text = f"draft-{attempt}"
    await effect(text)
    await flotilla.emit(text)
    if attempt != 2:
        raise Declined("busy")
    return text


@flotilla.workflow
async def retraction() -> str:
    answer = await draft()
    await flotilla.close_stream()
    await act("end")
    return answer


@flotilla.workflow
async def transcripts(left: int) -> list[str]:
    whole, recent = flotilla.Transcript("all", str), flotilla.Transcript("recent", str)
    await whole.append("ask", "wait")
    turn = await act("turn", f"turn-{left}")
    if left == 1:
        await recent.clear()
    await whole.append(turn)
    await recent.append(turn)
    if left > 0:
        await flotilla.continue_as_new(left - 1)
    return [" ".join(await whole.read()), " ".join(await recent.read())]
