"""The rollback of docs/guides/changing-code.md, with runs at each point of a workflow."""

import asyncio
import collections
import itertools

import pytest

import flotilla
from support import COMMAND, node_with, stock_node, until, until_paused, until_waiting

pytestmark = pytest.mark.flotilla

STAGES = [flotilla.Signal(name) for name in ("paid", "packed", "returned")]
GOOD = [("charge", 10), ("ship", 1)]
BAD = {
    "renamed": [("pay", 10), ("ship", 1)],
    "changed": [("charge", 20), ("ship", 1)],
    "added": [("charge", 10), ("ship", 1), ("fee", 5)],
    "removed": [("charge", 10)],
}


@pytest.mark.parametrize("change", BAD)
async def test_a_strict_rollback_repeats_no_step_and_undoes_what_each_run_has_done(change):
    ledger = collections.defaultdict(list)

    @flotilla.step
    async def book(name, amount):
        ledger[flotilla.current_run().id].append((name, amount))

    def release(steps, version=1, strict=False):
        @flotilla.workflow(name="checkout", version=version, strict=strict)
        async def checkout():
            async with flotilla.compensating() as saga:
                for signal, stage in zip(STAGES, (steps[:1], steps[1:], []), strict=True):
                    await signal.receive()
                    for name, amount in stage:
                        await book.options(name=name)(name, amount)
                        saga.undo(book.options(name=f"undo {name}"), name, -amount)
                raise ValueError("out of stock")

        return checkout

    async def command(words):
        process = await asyncio.create_subprocess_exec(COMMAND, *words.split(), "--http", address)
        assert await process.wait() == 0

    async def advance(run, start, end):
        async def has_stopped():
            facts = await run.describe()
            waits = [each["name"] for each in facts["waits"]]
            return (
                facts["status"] in ("paused", "failed") or waits == [each.name for each in STAGES[end : end + 1]] != []
            )

        for signal in STAGES[start:end]:
            await run.signal(signal, None)
        await until(has_stopped)

    def worker(*definitions):
        return flotilla.WorkflowWorker(definitions, join=address, queue="shop")

    # The numbers of stages on the good code and on the bad code.
    plans = [(good, bad) for good, bad in itertools.product(range(3), repeat=2) if good + bad <= 2]
    with stock_node() as address:
        async with flotilla.Client(address) as client:
            async with worker(release(GOOD)):
                runs = {plan: await client.start("checkout", id=str(plan)) for plan in plans}
                await asyncio.gather(*(advance(run, 0, good) for (good, _), run in runs.items()))
            async with worker(release(BAD[change])):
                await asyncio.gather(*(advance(run, plan[0], sum(plan)) for plan, run in runs.items()))
                await command("fleet hold")
            async with worker(release(GOOD, strict=True)):
                await command("workflow pause --all --type checkout --yes")
                await command("workflow resume --all --type checkout --yes")
                await command("fleet resume")
                if change in ("renamed", "changed"):
                    await until_paused(runs[0, 1])
                await asyncio.gather(*(advance(run, sum(plan), 3) for plan, run in runs.items()))
            copies = release(GOOD, 1, True), release(BAD[change], 2, True), release(GOOD, 3, True)
            async with worker(*copies):
                await command("workflow move --all --type checkout --version 1 --status paused --to-version 2 --yes")
                await command("workflow resume --all --type checkout --version 2 --yes")
                await asyncio.gather(*(advance(run, 3, 3) for run in runs.values()))
            statuses = {plan: await run.describe() for plan, run in runs.items()}

    for (good, bad), facts in statuses.items():
        entries = ledger[str((good, bad))]
        names = [name for name, amount in entries if amount > 0]
        assert len(names) == len(set(names))
        if change == "renamed" and good > 0:
            # The bad code has charged these runs a second time, so neither code can undo them.
            assert (facts["status"], names[0]) == ("paused", "charge")
        else:
            assert (facts["status"], sum(amount for _, amount in entries)) == ("failed", 0)
            assert not {"charge", "pay"} <= set(names)
    assert ledger["(0, 0)"][:2] == GOOD


async def test_the_table_of_a_history_lists_a_step_that_has_no_outcome_yet():
    @flotilla.step(retry=flotilla.Retry(2, delay=3_600))
    async def charge():
        raise ConnectionError

    @flotilla.workflow
    async def checkout():
        await charge()

    async with node_with(checkout, http="127.0.0.1:0") as node:
        await until_waiting(await node.start(checkout, id="a"))
        words = "workflow", "history", "a", "--http", node.http_address
        process = await asyncio.create_subprocess_exec(COMMAND, *words, stdout=asyncio.subprocess.PIPE)
        table, _ = await process.communicate()
    assert table.splitlines()[-1].split()[1:] == [b"open", b"step", b"charge", b"0"]
