"""The Python snippets of the guide on streams. See test_guides.py."""

from datetime import timedelta

import flotilla

answer = flotilla.Stream("answer", str)


async def test_a_reader_discards_a_failed_attempt_and_ends_at_the_close(simulate):
    @flotilla.step(retry=flotilla.Retry(2, delay=0))
    async def model() -> None:
        await answer.emit(f"draft {flotilla.current_step().attempt}")
        assert flotilla.current_step().attempt == 2

    @flotilla.workflow
    async def chat() -> None:
        await model()
        # snippet: retractions
        # In the workflow, after the step that emits:
        await answer.close()
        # end snippet
        await flotilla.Signal("never").receive()

    async with simulate([chat]) as node:
        run, texts = await node.start(chat, id="chat"), {}
        # snippet: retractions
        # In a client:
        async for event in run.stream(answer, retractions=True):
            if isinstance(event, flotilla.Retraction):
                texts.pop(event.attempt_id, None)
            else:
                texts[event.attempt_id] = texts.get(event.attempt_id, "") + event.value
        # end snippet
        assert list(texts.values()) == ["draft 2"]
        # snippet: stream_token
        token = await run.stream_token(expires=timedelta(hours=1))
        # end snippet
        assert token.path.startswith("/v1/workflows/chat/tokens/")


async def test_the_next_execution_reads_the_transcript(simulate):
    @flotilla.workflow
    async def chat(question: str) -> list[str]:
        # snippet: transcript
        messages = flotilla.Transcript("messages", str)
        await messages.append(question)
        conversation = await messages.read()
        # end snippet
        if len(conversation) == 1:
            await flotilla.continue_as_new("why")
        return conversation

    async with simulate([chat]) as node:
        assert await (await node.start(chat, "how")).result() == ["how", "why"]
