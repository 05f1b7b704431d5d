"""The program around a node keeps working."""

import asyncio
import contextvars
import os
import signal
import socket
import subprocess
import sys

import pytest

import flotilla
from support import eventually, python, result_of, started


def test_steps_get_no_context_variable_of_the_caller_that_has_opened_the_node():
    tenant = contextvars.ContextVar("tenant", default=None)

    @flotilla.workflow
    async def invoice() -> list[str | None]:
        return [tenant.get(), await flotilla.step(lambda: tenant.get(), name="write")()]

    def request():
        tenant.set("ann")
        with flotilla.BlockingNode([invoice], memory=True) as node:
            return node.start(invoice).result()

    assert contextvars.Context().run(request) == [None, None]


@pytest.mark.parametrize(
    "patch",
    ["from gevent import monkey; monkey.patch_all()", "import flotilla, nest_asyncio; nest_asyncio.apply()"],
    ids=["gevent", "nest_asyncio"],
)
def test_views_and_steps_use_django_in_a_patched_program(patch, tmp_path):
    if "nest_asyncio" in patch and sys.version_info >= (3, 14):
        pytest.skip("nest_asyncio breaks asyncio itself from Python 3.14 on")
    program = f"""
        {patch}
        import asyncio, django, flotilla
        from django.conf import settings
        settings.configure(DATABASES={{"default": {{"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}}}})
        django.setup()
        from django.db import connection

        @flotilla.step
        def query() -> int:
            return connection.cursor().execute("select 1").fetchone()[0]

        @flotilla.workflow
        async def report() -> int:
            await asyncio.sleep(0.01)
            return sum(await asyncio.gather(query(), query()))

        with flotilla.BlockingNode([report], memory=True) as node:
            print(node.start(report).result(timeout=20), query())
    """
    finished = python(program, tmp_path)
    assert finished.stdout == "2 1\n", finished.stderr


def test_a_signal_handler_may_use_files_while_workflow_code_runs(tmp_path):
    program = """
        import asyncio, signal, flotilla

        def reload(*_):
            open("program.py").close()
            print("reloaded")

        @flotilla.workflow
        async def job() -> int:
            signal.raise_signal(signal.SIGHUP)
            return 1

        async def main():
            signal.signal(signal.SIGHUP, reload)
            async with flotilla.Node([job], memory=True) as node:
                print(await (await node.start(job)).result(timeout=20))

        asyncio.run(main())
    """
    assert python(program, tmp_path).stdout == "reloaded\n1\n"


def test_the_guard_runs_no_python_code_for_the_programs_other_audit_events(tmp_path):
    program = """
        import sys, flotilla

        @flotilla.workflow
        async def job() -> None: ...

        with flotilla.BlockingNode([job], memory=True):
            calls = []
            flotilla._guard._audit.__cantrace__ = True
            sys.setprofile(lambda frame, event, _: event == "call" and calls.append(frame.f_code.co_name))
            id(calls)
            sys.audit("os.system", "true")
            sys.setprofile(None)
            print(calls.count("_audit"))
    """
    assert python(program, tmp_path).stdout == "1\n"


def test_a_fork_exits_with_its_status_after_the_node_has_stored_history(tmp_path):
    program = """
        import asyncio, os, signal, sys, warnings, flotilla

        warnings.simplefilter("ignore")

        @flotilla.step
        async def has_database() -> bool:
            return any("CURRENT" in files for _, _, files in os.walk("data"))

        @flotilla.workflow
        async def job() -> None:
            while not all(await asyncio.gather(*(has_database() for _ in range(100)))):
                pass

        with flotilla.BlockingNode([job], data="data") as node:
            node.start(job).result(timeout=40)
        if (child := os.fork()) == 0:
            signal.alarm(10)
            sys.exit(3)
        print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
    """
    assert python(program, tmp_path).stdout == "3\n"


def test_a_fork_keeps_no_connection_of_a_node_that_is_killed(tmp_path):
    program = """
        import os, signal, time, warnings, flotilla

        warnings.simplefilter("ignore")
        with flotilla.BlockingNode(memory=True, http="127.0.0.1:0") as node:
            signal.signal(signal.SIGUSR1, lambda *_: print(child) if (child := os.fork()) else time.sleep(60))
            print(node.http_address)
            for _ in range(1200):
                time.sleep(0.05)
    """
    with started(program, tmp_path) as process:
        host, _, port = process.stdout.readline().rpartition(":")
        with socket.create_connection((host, int(port)), timeout=10) as connection:
            connection.sendall(b"HEAD /v1/status HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert connection.recv(10_000).startswith(b"HTTP/1.1 200")
            process.send_signal(signal.SIGUSR1)
            child = int(process.stdout.readline())
            try:
                process.kill()
                assert connection.recv(10_000) == b""
            finally:
                os.kill(child, signal.SIGKILL)


SHARING = """
    import sys, time, flotilla

    @flotilla.workflow(version=int(sys.argv[1]))
    async def order() -> int:
        return order.version

    with flotilla.BlockingNode([order], data="data") as node:
        print("open")
        print(node.start(order).result())
        time.sleep(float(sys.argv[2]))
"""


def test_a_new_process_starts_its_own_version_once_the_old_node_has_ended(tmp_path):
    with started(SHARING, tmp_path, "1", "60") as old:
        assert old.stdout.readline() + old.stdout.readline() == "open\n1\n"
        with started(SHARING, tmp_path, "2", "0") as new:
            assert new.stdout.readline() == "open\n"
            with pytest.raises(subprocess.TimeoutExpired):
                new.wait(1)
            old.kill()
            assert new.stdout.readline() == "2\n"


def test_another_process_reaches_a_node_whose_socket_was_removed(tmp_path):
    with started(SHARING, tmp_path, "1", "60") as first:
        assert first.stdout.readline() == "open\n"
        eventually((tmp_path / "data/host.socket").exists)
        (tmp_path / "data/host.socket").unlink()
        assert python(SHARING, tmp_path, "1", "0").stdout == "open\n1\n"


def test_open_logs_what_it_waits_for(tmp_path):
    program = """
        import fcntl, logging, os, sys, flotilla

        logging.basicConfig(stream=sys.stdout, format="%(message)s")
        os.mkdir("data")
        lock = open("data/host.lock", "w")
        fcntl.flock(lock, fcntl.LOCK_EX)
        flotilla.BlockingNode(data="data").open()
    """
    with started(program, tmp_path) as process:
        assert process.stdout.readline().startswith("waiting for the process that has locked")


def test_the_ids_of_starts_without_one_do_not_push_other_ids_out_of_the_window():
    @flotilla.workflow
    async def work() -> None: ...

    limits = {"keep_finished": "1", "id_window": "24h", "max_remembered_ids": 5}
    with flotilla.BlockingNode([work], memory=True, **limits) as node:
        node.start(work, id="order-1").result()
        for _ in range(20):
            node.start(work)
        eventually(lambda: node.count_runs() <= 1)
        with pytest.raises(flotilla.Conflict):
            node.start(work, id="order-1")


@pytest.mark.parametrize("cause", ["exit handler", "signal", "executor"])
def test_a_step_that_the_end_of_its_program_breaks_runs_again(cause, tmp_path):
    program = """
        import atexit, contextlib, subprocess, sys, threading, flotilla
        started, broken = threading.Event(), threading.Event()

        @flotilla.step
        def save() -> str:
            if sys.argv[1] == "again":
                return "saved"
            started.set()
            broken.wait()
            if sys.argv[1] == "signal":
                subprocess.run(["sh", "-c", "kill -TERM $$"], check=True)
            if sys.argv[1] == "executor":
                raise RuntimeError("cannot schedule new futures after shutdown")
            raise ConnectionError("the pool is closed")

        @flotilla.workflow
        async def order() -> str:
            return await save()

        def break_step():
            broken.set()
            # A recorded failure would end the run within this time.
            with contextlib.suppress(flotilla.FlotillaError, TimeoutError):
                run.result(timeout=0.3)

        node = flotilla.BlockingNode([order], data="data", step_grace_period="200ms")
        run = node.start(order, id="one")
        if sys.argv[1] == "again":
            print(run.result())
        elif started.wait() and sys.argv[1] != "exit handler":
            break_step()
        else:
            atexit.register(break_step)
    """
    python(program, tmp_path, cause)
    ended = python(program, tmp_path, "again")
    assert ended.stdout == "saved\n", ended.stderr


def test_a_timeout_ends_an_async_django_step_whose_query_hangs(tmp_path):
    program = """
        import threading, django, flotilla
        from asgiref.sync import sync_to_async
        from django.conf import settings
        settings.configure()
        django.setup()
        import django.db
        released = threading.Event()

        @flotilla.step(retry=flotilla.Retry(attempts=100, attempt_timeout=0.5))
        async def query() -> str:
            if flotilla.current_step().attempt == 1:
                await sync_to_async(released.wait)()
            return "retried"

        @flotilla.workflow
        async def report() -> str:
            return await query()

        with flotilla.BlockingNode([report], memory=True) as node:
            try:
                print(node.start(report).result(timeout=20))
            finally:
                released.set()
    """
    finished = python(program, tmp_path)
    assert finished.stdout == "retried\n", finished.stderr


def test_the_exit_leaves_a_running_step_its_temporary_files(tmp_path):
    program = """
        import atexit, os, sys, tempfile, threading, flotilla
        started, exiting = threading.Event(), threading.Event()

        @flotilla.step
        def export() -> None:
            with tempfile.TemporaryDirectory(dir=".") as folder:
                started.set()
                exiting.wait()
                print(os.path.exists(folder))

        @flotilla.workflow
        async def report() -> None:
            await export()

        node = flotilla.BlockingNode([report], memory=True, step_grace_period="2s").open()
        atexit.register(exiting.set)
        node.start(report)
        started.wait()
    """
    finished = python(program, tmp_path)
    assert finished.stdout == "True\n", finished.stderr


def test_a_signal_handler_can_close_a_node_that_is_still_opening(tmp_path):
    program = """
        import fcntl, logging, os, signal, sys, flotilla

        logging.basicConfig(stream=sys.stdout, format="%(message)s")
        os.mkdir("data")
        lock = open("data/host.lock", "w")
        fcntl.flock(lock, fcntl.LOCK_EX)
        node = flotilla.BlockingNode(data="data")
        signal.signal(signal.SIGTERM, lambda *_: node.close())
        try:
            node.open()
        except flotilla.Stopped:
            sys.exit(3)
    """
    with started(program, tmp_path) as process:
        assert process.stdout.readline().startswith("waiting for")
        process.terminate()
        assert process.wait(30) == 3


def test_an_exit_in_a_task_of_a_step_fails_the_step_and_not_the_node(tmp_path):
    program = """
        import asyncio, sys, flotilla

        async def tool():
            sys.exit(2)

        @flotilla.step
        async def convert() -> None:
            await asyncio.create_task(tool())

        @flotilla.workflow
        async def report() -> str:
            try:
                await convert()
            except flotilla.StepFailed as error:
                return error.failure.type

        with flotilla.BlockingNode([report], memory=True) as node:
            print(node.start(report).result(timeout=20))
    """
    finished = python(program, tmp_path)
    assert finished.stdout == "SystemExit\n", finished.stderr


@pytest.mark.parametrize("keyword", ["def", "async def"])
def test_a_child_that_a_step_forks_exits_with_its_output_written(keyword, tmp_path):
    program = f"""
        import os, signal, sys, warnings, flotilla

        warnings.simplefilter("ignore")

        @flotilla.step
        {keyword} convert() -> int:
            if (child := os.fork()) == 0:
                signal.alarm(10)
                sys.stdout.reconfigure(write_through=False)
                print("converted")
                sys.exit(3)
            return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])

        @flotilla.workflow
        async def upload() -> int:
            return await convert()

        with flotilla.BlockingNode([upload], memory=True) as node:
            print(node.start(upload).result())
    """
    assert python(program, tmp_path).stdout == "converted\n3\n"


def test_a_keyboard_interrupt_that_no_signal_can_have_raised_fails_its_step():
    @flotilla.step
    async def interrupt() -> None:
        raise KeyboardInterrupt

    @flotilla.workflow
    async def job() -> None:
        await interrupt()

    with flotilla.BlockingNode([job], memory=True) as node, pytest.raises(flotilla.RunFailed, match="KeyboardInt"):
        node.start(job).result(timeout=20)


def test_an_interrupted_step_fails_if_its_program_carries_on(tmp_path):
    program = """
        import asyncio, flotilla

        @flotilla.step
        async def interrupt() -> None:
            raise KeyboardInterrupt

        @flotilla.workflow
        async def job() -> None:
            await interrupt()

        async def main():
            async with flotilla.Node([job], memory=True, step_grace_period="10ms") as node:
                await (await node.start(job)).result(timeout=20)

        flotilla._work._EXIT_SECONDS = 0
        loop = asyncio.new_event_loop()
        task = loop.create_task(main())
        try:
            loop.run_until_complete(task)
        except KeyboardInterrupt:
            print(type(loop.run_until_complete(asyncio.gather(task, return_exceptions=True))[0]).__name__)
    """
    assert python(program, tmp_path).stdout == "RunFailed\n"


@pytest.mark.parametrize("error", ["SystemExit", "KeyboardInterrupt", "RuntimeError"])
def test_a_signal_handler_that_raises_in_workflow_code_undoes_nothing(tmp_path, error):
    code = f"""
        import asyncio, signal, flotilla

        def stop(*_):
            raise {error}

        @flotilla.step
        async def do(what: str) -> None:
            print(what)

        @flotilla.workflow
        async def order() -> None:
            async with flotilla.compensating() as saga:
                await do("charge")
                saga.undo(do, "refund")
                signal.raise_signal(signal.SIGTERM)
                await do("ship")

        async def main():
            async with flotilla.Node([order], data="data") as node:
                await (await node.start(order, id="a")).result(timeout=20)

        signal.signal(signal.SIGTERM, stop)
        try:
            asyncio.run(main())
        except BaseException:
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
            asyncio.run(main())
    """
    assert python(code, tmp_path).stdout.split() == ["charge", "ship"]


def test_a_child_of_multiprocessing_lets_its_steps_finish_when_it_exits(tmp_path):
    code = """
        import multiprocessing, threading, time, flotilla

        began = threading.Event()

        @flotilla.step
        def work() -> None:
            began.set()
            while not flotilla.current_step().is_closing:
                time.sleep(0.01)
            print("finished", flush=True)

        @flotilla.workflow
        async def job() -> None:
            await work()

        def child():
            flotilla.BlockingNode([job], memory=True).start(job)
            began.wait()

        process = multiprocessing.get_context("fork").Process(target=child)
        process.start()
        process.join()
    """
    assert python(code, tmp_path).stdout.split() == ["finished"]


def test_a_call_fails_if_the_loop_of_its_node_is_not_running(monkeypatch):
    monkeypatch.setattr(flotilla._session, "_IDLE_LOOP_SECONDS", 0.01)
    node = flotilla.Node([], memory=True)
    with asyncio.Runner() as runner:
        runner.run(node.open())
        with pytest.raises(flotilla.Stopped, match="is not running"):
            asyncio.run(asyncio.wait_for(node.count_runs(), 20))
        runner.run(node.close())


SUBTASKS = """
    import asyncio, signal, sys, anyio, uvloop, flotilla

    async def leave():
        sys.exit(7)

    async def grouped():
        async with anyio.create_task_group() as group:
            group.start_soon(leave)

    async def signalled(handler):
        signal.signal(signal.SIGTERM, handler)
        signal.raise_signal(signal.SIGTERM)
        await asyncio.Event().wait()

    @flotilla.step
    async def convert(code: str) -> None:
        await eval(code)

    @flotilla.workflow
    async def report(code: str) -> str:
        try:
            await convert(code)
        except flotilla.StepFailed as error:
            return error.failure.type

    async def main():
        async with flotilla.Node([report], memory=True, step_grace_period="10ms") as node:
            for code in sys.argv[2:]:
                print(await (await node.start(report, code)).result(timeout=20))
            await asyncio.create_task(leave())

    sys.modules[sys.argv[1]].run(main())
"""


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_an_exit_in_a_task_ends_an_async_program_unless_a_step_has_started_the_task(loop, tmp_path):
    calls = ["asyncio.gather(leave(), leave())", "asyncio.wait_for(leave(), 60)", "asyncio.gather(grouped())"]
    calls += ["asyncio.to_thread(flotilla.current_step().run, leave())"]
    finished = python(SUBTASKS, tmp_path, loop, *calls)
    assert (finished.stdout, finished.returncode) == ("SystemExit\n" * 4, 7), finished.stderr


@pytest.mark.parametrize(("work", "outcome"), [("leave()", "SystemExit"), ("Request()", "LookupError")])
def test_tasks_of_steps_work_under_a_factory_that_awaits_their_coroutines_as_sentry_does(work, outcome, tmp_path):
    traced = """
    class Request:
        def __await__(self):
            yield
            raise LookupError

    async def trace(coroutine):
        return await coroutine

    async def main():
        asyncio.get_running_loop().set_task_factory(lambda _, work, **options: asyncio.Task(trace(work), **options))
"""
    program = SUBTASKS.replace("    async def main():\n", traced)
    finished = python(program, tmp_path, "asyncio", f"asyncio.gather({work})")
    assert finished.stdout == f"{outcome}\n", finished.stderr


@pytest.mark.parametrize(
    "action", ["sys.exit(7)", "(signal.signal(15, signal.SIG_DFL), sys.exit(7))", "asyncio.create_task(leave())"]
)
def test_a_signal_handler_that_interrupts_a_task_of_a_step_can_end_the_program(action, tmp_path):
    finished = python(SUBTASKS, tmp_path, "asyncio", f"asyncio.gather(signalled(lambda *_: {action}))")
    assert (finished.stdout, finished.returncode) == ("", 7), finished.stderr


@pytest.mark.flotilla
async def test_the_task_factory_of_the_program_makes_the_tasks_of_steps_and_is_put_back():
    class Traced(asyncio.Task):
        pass

    def factory(loop, coroutine, **options):
        return Traced(coroutine, loop=loop, **options)

    @flotilla.step
    async def spawn() -> bool:
        await (task := asyncio.create_task(asyncio.sleep(0)))
        return type(task) is Traced and "sleep()" in repr(task)

    @flotilla.workflow
    async def job() -> bool:
        return await spawn()

    asyncio.get_running_loop().set_task_factory(factory)
    assert await result_of(job)
    assert asyncio.get_running_loop().get_task_factory() is factory


def test_closing_does_not_wait_for_a_finished_thread_if_gevent_patches_after_the_import(tmp_path):
    program = """
        import flotilla
        from gevent import monkey

        flotilla._blocking._JOIN_SECONDS = 3600
        node = flotilla.BlockingNode([], memory=True)
        monkey.patch_all()
        node.open()
        node.close()
        print("closed")
    """
    finished = python(program, tmp_path)
    assert finished.stdout == "closed\n", finished.stderr


def test_a_fork_under_gevent_does_not_continue_other_steps(tmp_path):
    program = """
        from gevent import monkey
        monkey.patch_all()
        import multiprocessing, threading, gevent, flotilla
        waiting, released = threading.Event(), threading.Event()

        @flotilla.step(at_most_once=True)
        def charge() -> None:
            waiting.set()
            released.wait()
            print("charged", flush=True)

        def write():
            released.set()
            gevent.idle()
            print("written", flush=True)

        @flotilla.step
        def render() -> None:
            waiting.wait()
            child = multiprocessing.get_context("fork").Process(target=write)
            child.start()
            child.join()
            released.set()

        @flotilla.workflow
        async def order(renders: bool) -> None:
            await (render() if renders else charge())

        with flotilla.BlockingNode([order], memory=True) as node:
            for run in [node.start(order, False), node.start(order, True)]:
                run.result()
    """
    finished = python(program, tmp_path)
    assert finished.stdout == "written\ncharged\n", finished.stderr


def test_an_async_django_step_can_give_up_on_a_query_that_hangs(tmp_path):
    program = """
        import asyncio, threading, flotilla
        from asgiref.sync import sync_to_async
        from django.conf import settings
        settings.configure()
        import django.db
        released = threading.Event()

        @flotilla.step
        async def query() -> str:
            try:
                return await asyncio.wait_for(sync_to_async(released.wait)(), 0.5)
            except TimeoutError:
                return "fallback"

        @flotilla.workflow
        async def report() -> str:
            return await query()

        with flotilla.BlockingNode([report], memory=True) as node:
            try:
                print(node.start(report).result(timeout=20))
            finally:
                released.set()
    """
    finished = python(program, tmp_path)
    assert finished.stdout == "fallback\n", finished.stderr


def test_a_call_from_a_forked_child_of_a_step_raises_stopped(tmp_path):
    program = """
        import asyncio, os, flotilla

        @flotilla.step
        def render() -> None:
            if child := os.fork():
                os.waitpid(child, 0)
                return
            try:
                asyncio.run(asyncio.wait_for(flotilla.emit("progress", 1), 10))
            except flotilla.Stopped:
                print("stopped")

        @flotilla.workflow
        async def report() -> None:
            await render()

        with flotilla.BlockingNode([report], memory=True) as node:
            node.start(report).result()
    """
    finished = python(program, tmp_path)
    assert finished.stdout == "stopped\n", finished.stderr


def test_a_node_opens_under_gevent_while_an_async_view_runs(tmp_path):
    program = """
        from gevent import monkey
        monkey.patch_all()
        import asyncio, flotilla

        node = flotilla.BlockingNode([], memory=True)
        print(asyncio.run(asyncio.to_thread(node.count_runs)), node.count_runs())
    """
    finished = python(program, tmp_path)
    assert finished.stdout == "0 0\n", finished.stderr


@pytest.mark.parametrize("broken", ["_blocking.StepThread.start", "_blocking.weakref", "_session.Host"])
def test_a_call_after_a_failed_open_tries_again(broken, monkeypatch):
    node = flotilla.BlockingNode([], memory=True)
    with monkeypatch.context() as patch:
        patch.setattr(f"flotilla.{broken}", None)
        with pytest.raises(Exception, match="NoneType"):
            node.open()
    assert node.count_runs() == 0
    node.close()


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_a_call_tries_again_if_the_loop_has_closed_during_the_open(monkeypatch):
    node = flotilla.BlockingNode([], memory=True)
    with monkeypatch.context() as patch:
        patch.setattr("flotilla._blocking.StepThread.start", lambda _: node._thread._loop.close())
        with pytest.raises(RuntimeError, match="closed"):
            node.open()
    assert node.count_runs() == 0
    node.close()
