"""What clients can do with runs, objects, schedules, queues, jobs and services."""

import asyncio
import http.server
import queue
import threading
from datetime import timedelta
from pathlib import Path
from typing import Any, assert_type

import pytest

import flotilla
from support import echo, node_with, result_of, until, until_waiting

pytestmark = pytest.mark.flotilla

number = flotilla.Signal("number", int)
deposit = flotilla.Update("deposit", int, int)
total = flotilla.Query("total", None, int)


@flotilla.workflow
async def adding() -> int:
    added = 0
    total.answer(lambda: added)
    async for value in number:
        if value == 0:
            break
        added += value
        await flotilla.emit(added)
    return added


@flotilla.workflow
async def same(value: int) -> int:
    await flotilla.checkpoint("value", await echo(value))
    return value


async def test_signals_arrive_once_and_in_order_and_those_of_other_types_are_dropped() -> None:
    async with node_with(adding, evict_after=0.01) as node:
        run = await node.start(adding, id="a/b c?é", signal=(number, 1))
        for _ in range(2):
            await run.signal(number, 10, sender="ann", number=1)
        await run.signal("number", "text")
        for _ in range(300):
            await run.signal(number, 1)
        await run.signal(number, 0)
        assert assert_type(await run.result(), int) == assert_type(await run.query(total), int) == 311
        events = [event async for event in run.stream()]
        assert [event.value for event in events] == [1, *range(11, 312)]
        assert [event.value async for event in run.stream(after=events[-2].position)] == [311]


async def test_updates_are_answered_rejected_and_deduplicated() -> None:
    @flotilla.workflow
    async def account() -> None:
        balance = 0
        async for request in deposit:
            if request.input < 0:
                await request.reject("negative")
            else:
                balance += request.input
                await request.reply(balance)

    async with node_with(account) as node:
        run = await node.start(account)
        assert [await run.update(deposit, 5, id=id) for id in "aab"] == [5, 5, 10]
        with pytest.raises(flotilla.Rejected, match="negative"):
            await run.update(deposit, -1)
        with pytest.raises(flotilla.Rejected, match="expected int"):
            await run.update("deposit", "text")
        with pytest.raises(flotilla.UnknownQuery):
            await run.query(total)


async def test_a_predicate_that_raises_fails_its_condition() -> None:
    @flotilla.workflow
    async def watching() -> str:
        try:
            await flotilla.condition(lambda: 1 / 0)
        except ZeroDivisionError:
            return str(await echo("caught"))
        return "held"

    assert await result_of(watching) == "caught"


async def test_awakeables_are_resolved_or_rejected_from_outside() -> None:
    @flotilla.workflow
    async def asking() -> int:
        answer = await flotilla.awakeable("answer", int, heartbeat_timeout=60)
        await flotilla.emit(answer.token)
        return await answer.result()

    async def token(run: flotilla.Run[int]) -> str:
        async for event in run.stream():
            return str(event.value)
        raise AssertionError

    async with node_with(asking) as node:
        first, second = await node.start(asking), await node.start(asking)
        await node.heartbeat(await token(first))
        await node.resolve(await token(first), 7)
        await node.reject(await token(second), ValueError("no way"))
        assert await first.result() == 7
        with pytest.raises(flotilla.RunFailed, match="no way"):
            await second.result()


async def test_runs_can_be_listed_paused_forked_and_deleted() -> None:
    async with node_with(same, adding) as node:
        runs = await asyncio.gather(
            *(node.start(same, n, id=f"s{n}", attributes={"odd": str(n % 2)}) for n in range(240))
        )
        assert await asyncio.gather(*(run.result() for run in runs)) == list(range(240))
        assert len({run["id"] async for run in node.list_runs(workflow=same, newest_first=True)}) == 240
        assert await node.count_runs(attributes={"odd": "1"}, id_prefix="s") == 120
        assert await (await runs[3].fork("echo", id="fork")).result() == 3
        assert await runs[3].checkpoints("value", int) == [3]
        with pytest.raises(flotilla.Conflict) as conflict:
            await node.start(same, 1, id="s0")
        assert not conflict.value.has_already_run
        await runs[0].delete()
        with pytest.raises(flotilla.NotFound):
            await runs[0].describe()
        with pytest.raises(flotilla.UndecodableResult):
            await node.get_run("s1", str).result()

        waiting = await node.start(adding)
        await waiting.pause("later")
        await waiting.signal(number, 0)
        with pytest.raises(TimeoutError):
            await waiting.result(timeout=0.05)
        await waiting.resume()
        assert await waiting.result() == 0
        assert "flotilla_" in await node.request("GET", "/metrics")


async def test_signals_that_a_finished_run_never_received_are_described_and_counted() -> None:
    async with node_with(adding) as node:
        run = await node.start(adding)
        await run.pause("until all are sent")
        for value in (0, 1, 2):
            await run.signal(number, value)
        await run.resume()
        assert await run.result() == 0
        assert (await run.describe())["warnings"] == [
            "the run finished without receiving 2 of its messages to signal 'number'"
        ]

        async def is_counted() -> bool:
            return "\nflotilla_unreceived_messages_total 2\n" in await node.request("GET", "/metrics")

        await until(is_counted)


async def test_an_operators_retry_starts_an_expired_timeout_again() -> None:
    @flotilla.workflow
    async def hurried() -> int:
        async with asyncio.timeout(0.3):
            return await number.receive()

    async with node_with(hurried) as node:
        run = await node.start(hurried)
        with pytest.raises(flotilla.RunFailed, match="timedOut"):
            await run.result()
        await run.retry()
        await run.signal(number, 4)
        assert await run.result() == 4


async def test_continue_as_new_is_followed_by_result() -> None:
    @flotilla.workflow
    async def countdown(left: int = 3) -> str:
        if left:
            await flotilla.continue_as_new(left - 1)
        return "done"

    async with node_with(countdown) as node:
        assert await (await node.start("countdown")).result() == "done"


async def test_requeue_changes_the_priority_and_ends_the_delay() -> None:
    async with node_with(same) as node:
        await node.set_queue("one", concurrency=1)
        run = await node.start(same, 2, id="a/b", options=flotilla.StartOptions(queue="one", delay=timedelta(days=1)))
        assert (await node.requeue(run.id, priority=7))["queue"]["priority"] == 7
        await node.requeue(run.id, delay=0)
        assert await run.result() == 2
        with pytest.raises(flotilla.NotFound):
            await node.requeue("missing", priority=1)


async def test_debounce_max_limits_how_long_later_starts_postpone_a_run() -> None:
    hour = timedelta(hours=1)
    options = flotilla.StartOptions(queue="one", key="k", debounce=10 * hour, debounce_max=12 * hour)
    async with flotilla.testing.simulation([same]) as sim:
        await sim.set_queue("one", concurrency=1)
        await sim.start(same, 1, options=options)
        await sim.skip(9 * hour)
        run = await sim.start(same, 2, options=options)
        assert "until 2030-01-01T12:" in (await run.describe())["queue"]["reason"]
        assert await run.result() == 2


async def test_a_queue_limits_runs_and_a_timeout_cancels_them() -> None:
    async with node_with(adding, same) as node:
        await node.set_queue("one", concurrency=1, rate="100/1m")
        first = await node.start(adding, options=flotilla.StartOptions(queue="one"))
        await until_waiting(first)
        second = await node.start(same, 2, options=flotilla.StartOptions(queue="one", priority=1))
        assert (await node.get_queue("one"))["queued"] == 1
        await first.signal(number, 0)
        assert await second.result() == 2
        assert [each["name"] async for each in node.list_queues()] == ["one"]
        await node.delete_queue("one", force=True)

        late = await node.start(adding, options=flotilla.StartOptions(delay=0.01, timeout=timedelta(seconds=0.05)))
        with pytest.raises((flotilla.RunCancelled, flotilla.RunFailed), match="time"):
            await late.result()


async def test_setting_a_schedule_twice_replaces_it() -> None:
    async with node_with(same) as node:
        await asyncio.gather(*(node.set_schedule("tick", same, 1, every=timedelta(days=1)) for _ in range(3)))
        assert (await node.set_schedule("tick", same, 2, cron="0 0 1 1 *", overlap="allow"))["input"] == 2
        assert [each["name"] async for each in node.list_schedules()] == ["tick"]
        assert (await node.control_schedule("tick", "pause"))["paused"]
        await node.delete_schedule("tick")
        with pytest.raises(flotilla.NotFound):
            await node.get_schedule("tick")


async def test_a_job_is_delivered_after_it_was_changed() -> None:
    bodies: queue.Queue[bytes] = queue.Queue()

    class Receiver(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            bodies.put(self.rfile.read(int(self.headers["content-length"])))
            self.send_response(204)
            self.end_headers()

    with http.server.HTTPServer(("127.0.0.1", 0), Receiver) as server:
        server.timeout = 20
        async with node_with(jobs_allow="127.0.0.1") as node:
            await node.create_job(f"http://127.0.0.1:{server.server_port}/", {"a": 1}, id="job", delay=3_600)
            assert [job["id"] async for job in node.list_jobs(status="open")] == ["job"]
            await node.change_job("job", delay=timedelta(0))
            await asyncio.to_thread(server.handle_request)
            assert bodies.get_nowait() == b'{"a":1}'

            async def is_delivered() -> bool:
                return bool((await node.get_job("job"))["status"] == "delivered")

            await until(is_delivered)
            await node.delete_job("job")


async def test_an_object_discards_the_changes_of_a_method_that_raises() -> None:
    carts = flotilla.Object("cart", list[str](), type=list[str])

    @carts.method
    def put(cart: flotilla.State[list[str]], item: str) -> None:
        cart.value.append(item)
        if not item:
            raise ValueError("empty")

    @carts.method
    def size(cart: flotilla.State[list[str]]) -> int:
        return len(cart.value)

    async with node_with(carts) as node:
        await node.call(put, "ann", "kettle")
        with pytest.raises(flotilla.Rejected, match="empty"):
            await node.call(put, "ann", "")
        assert await node.state(carts, "ann") == ["kettle"]
        assert [await node.call(size, "ann"), await node.call("cart.size", "bob")] == [1, 0]


async def test_a_service_runs_until_the_node_closes() -> None:
    stopped = []

    @flotilla.service
    async def web(instance: flotilla.Instance) -> None:
        await instance.ready("web.invalid:80")
        try:
            await asyncio.Event().wait()
        finally:
            stopped.append(instance.node)

    async with node_with(web) as node:
        await node.apply_blueprint({"services": {"web": {"version": 1, "instances": 1}}})
        assert (await until(lambda: node.endpoints("web")))[0]["address"] == "web.invalid:80"
    assert stopped == [1]


async def test_a_client_a_workflow_worker_and_a_task_worker_serve_one_run() -> None:
    @flotilla.workflow
    async def remote(value: int) -> int:
        return await flotilla.task("square", await echo(value), returns=int, queue="math")

    async with node_with(http="127.0.0.1:0") as node:
        assert node.http_address
        tasks = flotilla.Worker([f"http://{node.http_address}"], queue="math")
        tasks.task("square")(lambda value: value * value)
        thread = threading.Thread(target=tasks.run)
        thread.start()
        try:
            worker = flotilla.WorkflowWorker([remote], join=node.http_address, queue="code")
            async with worker, flotilla.Client([node.http_address]) as client:
                assert await (await client.start(remote, 7)).result() == 49
        finally:
            tasks.stop()
            await asyncio.to_thread(thread.join)


async def test_a_closing_worker_finishes_its_step_and_does_not_keep_the_run() -> None:
    started, finished = [], []

    @flotilla.step
    async def send() -> None:
        started.append(None)
        await asyncio.sleep(0.2)
        finished.append(None)

    @flotilla.workflow
    async def endless() -> None:
        while True:
            await send()

    # The node's time limit is shorter than the 30 seconds that a worker gives its tasks.
    async with node_with(endless, http="127.0.0.1:0", workflows_on="code") as node:
        async with flotilla.WorkflowWorker([endless], join=node.http_address, queue="code"):
            await node.start(endless)
            await until(lambda: asyncio.sleep(0, started))
        assert started == finished


async def test_a_closing_node_records_the_step_that_a_worker_is_running(tmp_path: Path) -> None:
    started = []

    @flotilla.step
    async def charge() -> None:
        started.append(None)
        await asyncio.sleep(1)

    @flotilla.workflow
    async def paying() -> None:
        await charge()

    async with flotilla.Node([paying], data=tmp_path, http="127.0.0.1:0", workflows_on="code") as node:
        await node.start(paying, id="one")
        async with flotilla.WorkflowWorker([paying], join=node.http_address, queue="code"):
            await until(lambda: asyncio.sleep(0, started))
            await node.close()
    async with flotilla.Node([paying], data=tmp_path) as node:
        await node.get_run("one").result()
    assert len(started) == 1


async def test_opening_and_closing_report_their_errors(tmp_path: Path) -> None:
    settings: list[dict[str, Any]] = [{}, {"memory": True, "colour": "red"}]
    for each in settings:
        with pytest.raises(flotilla.InvalidConfiguration):
            await flotilla.Node(**each).open()
    node = flotilla.Node([adding], data=tmp_path)
    with pytest.raises(flotilla.Stopped, match="not open"):
        await node.start(adding)
    async with node:
        with pytest.raises(flotilla.DataUnusable):
            await flotilla.Node(data=tmp_path, exclusive=True).open()
        run = await node.start(adding)
        waiting = asyncio.create_task(run.result())
    with pytest.raises(flotilla.Stopped):
        await waiting
    async with node:
        await run.signal(number, 0)
        assert await run.result() == 0


def test_the_blocking_api_serves_threads_steps_and_other_loops() -> None:
    @flotilla.step
    def delegate(value: int) -> int:
        return node.start(same, value).result()

    @flotilla.step
    async def deadlock() -> int:
        return node.count_runs()

    @flotilla.workflow
    async def outer(value: int) -> int:
        return await (delegate(value) if value else deadlock())

    node = flotilla.BlockingNode([outer, same, adding], memory=True)
    try:
        assert assert_type(node.start(outer, 5).result(timeout=20), int) == 5
        with pytest.raises(flotilla.RunFailed, match="would block the node"):
            node.start(outer, 0).result(timeout=20)
        run = node.start(adding)
        for value in (2, 0):
            run.signal(number, value)
        assert [event.value for event in run.stream()] == [2]
        assert asyncio.run(run.aio.result()) == run.query(total) == 2
        assert len(list(node.list_runs(status="completed"))) == 3
    finally:
        node.close()
    with pytest.raises(flotilla.Stopped):
        node.count_runs()


def test_the_blocking_classes_have_every_method_of_the_async_ones() -> None:
    for blocking, original in [(flotilla.BlockingClient, flotilla.Client), (flotilla.BlockingRun, flotilla.Run)]:
        assert {name for name in dir(original) if name[0] != "_"} <= set(dir(blocking))


async def test_the_timeout_of_a_result_mentions_a_pause(monkeypatch):
    monkeypatch.setattr("flotilla._runs._DESCRIBE_SECONDS", 90)

    @flotilla.workflow
    async def idle() -> None:
        await asyncio.sleep(3600)

    async with node_with(idle) as node:
        run = await node.start(idle)
        await run.pause()
        with pytest.raises(flotilla.TimedOut, match="it is paused"):
            await run.result(timeout=0.01)


async def test_a_former_execution_has_no_result() -> None:
    @flotilla.workflow
    async def twice() -> None:
        if flotilla.current_run().execution == 1:
            await flotilla.continue_as_new()

    async with node_with(twice) as node:
        await (await node.start(twice, id="a")).result()
        with pytest.raises(flotilla.WrongState, match="continued"):
            await node.get_run("a~1").result(timeout=10)
