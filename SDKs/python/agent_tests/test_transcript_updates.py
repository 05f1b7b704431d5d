"""`update_transcript` beside the writes of other tasks."""

import asyncio

import pytest

import flotilla
from flotilla.agents import update_transcript
from shops import result_of, started

pytestmark = pytest.mark.flotilla

transcript = flotilla.Transcript("messages")


def update(*items):
    return update_transcript(transcript, [*items])


def helper(call):
    return asyncio.create_task(call)


async def two_tasks(items):
    async def turn(seconds):
        await asyncio.sleep(seconds)
        await update(*items, seconds)

    await asyncio.gather(turn(1), turn(2))


async def append_beside_a_helpers_update(items):
    await asyncio.gather(update(*items, "question"), transcript.append("note"))
    await update(*items, "question", "answer")


async def append_during_an_update(items):
    task = helper(transcript.append("note"))
    await update(*items, "question")
    await task
    await update(*items, "question", "answer")


async def append_before_another_read(items):
    async def touch():
        await update(*await transcript.read())

    await helper(transcript.append("note"))
    await helper(touch())
    await update("summary")


async def equal_answers(items):
    await helper(update(*items, "first", "OK"))
    await update(*items, "second", "OK")


async def append_that_a_helper_has_kept(items):
    await helper(transcript.append("note"))
    await helper(update(*items, "note", "turn"))
    await update(*items, "turn", "more")


async def removal_by_an_update(items):
    await helper(update())
    await update(*items, "turn")


async def summary_by_a_helper(items):
    await helper(update("summary"))
    await update(*items, "turn")


async def two_tasks_that_save_twice(items):
    async def turn(seconds):
        await asyncio.sleep(seconds)
        await update(*items, seconds)
        await update(*items, seconds, -seconds)

    await asyncio.gather(turn(1), turn(2))


async def summary_after_turns_with_their_own_reads(items):
    async def turn(name):
        await update(*await transcript.read(), name)

    await helper(turn("first"))
    await helper(turn("second"))
    await update("summary")


FROM_ANY_START = [two_tasks, append_beside_a_helpers_update, append_during_an_update, append_before_another_read]
FROM_ANY_START += [two_tasks_that_save_twice, summary_after_turns_with_their_own_reads]
AFTER_AN_ITEM = [equal_answers, append_that_a_helper_has_kept, removal_by_an_update, summary_by_a_helper]


@pytest.mark.parametrize(
    ("race", "earlier"),
    [*((each, []) for each in FROM_ANY_START), *((each, ["earlier"]) for each in FROM_ANY_START + AFTER_AN_ITEM)],
)
async def test_an_update_does_not_undo_the_write_of_another_task(race, earlier):
    async def ask(_):
        await transcript.append(*earlier)
        await race(await transcript.read())

    with pytest.raises(flotilla.RunFailed, match="since it was read"):
        await result_of(ask)


@pytest.mark.parametrize("earlier", [[], ["earlier"]])
@pytest.mark.parametrize("is_handler_first", [False, True])
async def test_a_handler_and_its_workflow_do_not_erase_each_others_turns(is_handler_first, earlier, caplog):
    async def ask(_):
        async def turn(name, is_first):
            if name == "note":
                has_begun.set()
            await has_begun.wait()
            if not is_first:
                await has_ended.wait()
            await update(*items, name)
            has_ended.set()

        await transcript.append(*earlier)
        items, has_begun, has_ended = await transcript.read(), asyncio.Event(), asyncio.Event()
        flotilla.Signal("note", None).handle(lambda: turn("note", is_handler_first))
        await turn("turn", not is_handler_first)
        await asyncio.Event().wait()

    async with started(ask) as run:
        await run.signal("note", None)
        with pytest.raises(flotilla.RunFailed, match="since it was read"):
            await run.result(timeout=30)
    caplog.clear()


async def test_an_update_keeps_an_appended_item_whose_json_has_another_type(caplog):
    async def ask(_):
        await transcript.read()
        await helper(transcript.append(item := ("user", await flotilla.now())))
        await update(item, "answer")
        return len(await transcript.read())

    assert await result_of(ask) == 2
    caplog.clear()


async def test_a_summary_may_drop_its_own_append_after_that_of_a_helper():
    async def ask(_):
        await transcript.read()
        await helper(transcript.append("note"))
        await transcript.append("question")
        await update("summary", "note")
        return await transcript.read()

    assert await result_of(ask) == ["summary", "note"]


def window(items):
    return items[-4:]


def without_calls(items):
    return [each for each in items if not each.startswith("call")]


def summary(items):
    return [f"summary to {items[-3]}"] if len(items) > 4 else items


@pytest.mark.parametrize("shorten", [window, without_calls, summary])
@pytest.mark.parametrize("reads", [False, True])
async def test_turns_in_consecutive_tasks_may_shorten_the_messages_that_they_pass_on(shorten, reads):
    def extended(items, number):
        return [*shorten(items), f"question {number}", f"call {number}", "OK"]

    async def turn(items, number):
        await update(*(items := extended(await transcript.read() if reads else items, number)))
        return items

    async def ask(_):
        items = await transcript.read()
        for number in range(6):
            items = await helper(turn(items, number))
        if not reads:
            await update("end")
        return items

    expected = []
    for number in range(6):
        expected = extended(expected, number)
    assert await result_of(ask) == expected


@pytest.mark.parametrize("preamble", [[], ["system"]])
async def test_a_later_task_may_summarize_what_two_others_have_read_and_saved(preamble):
    async def ask(_):
        await transcript.append(*preamble)
        await helper(update(*await helper(transcript.read()), "question", "answer"))
        await helper(update(*preamble, "summary"))
        return await transcript.read()

    assert await result_of(ask) == [*preamble, "summary"]


async def test_an_update_tells_a_boolean_from_an_equal_number():
    async def ask(_):
        await update({"flags": [1]})
        await transcript.read()
        await update({"flags": [True]})
        return repr(await transcript.read())

    assert await result_of(ask) == "[{'flags': [True]}]"
