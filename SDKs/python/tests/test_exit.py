"""The exit of an interpreter whose node is still open."""

import math
import re
import signal
import time

import pytest

from flotilla._exit_hold import _UNITS
from support import REPOSITORY, python

# `first` runs until the exit has reached the node.
PROGRAM = """
import atexit, sys, threading, time, flotilla
started, finished = threading.Event(), threading.Event()

@flotilla.step
def first() -> None:
    started.set()
    while not flotilla.current_step().is_closing:
        time.sleep(0.01)
    print("first")

@flotilla.step(at_most_once=True)
async def second() -> None:
    print("second")
    finished.set()

@flotilla.step(at_most_once=True)
def queued() -> None:
    print("queued")

@flotilla.workflow
async def order() -> None:
    await first()
    await second()

@flotilla.workflow
async def other() -> None:
    await queued()

node = flotilla.BlockingNode([order, other], data="data", threads=1, step_grace_period="1h")
run = node.start(order, id="one")
"""


def test_running_steps_end_before_exit_handlers_and_further_ones_are_handed_over(tmp_path):
    ending = """
started.wait()
node.start(other, id="two")
while len(node.aio._host.works) < 2:
    time.sleep(0.01)
atexit.register(print, "flushed")
"""
    ended = python(PROGRAM + ending, tmp_path)
    assert ended.stdout == "first\nflushed\n", ended.stderr
    ended = python(PROGRAM + "print(run.result(), node.get_run('two').result())", tmp_path)
    assert ended.stdout.endswith("None None\n"), ended.stderr


@pytest.mark.parametrize(("handler", "seconds"), [("run.result", 3600), ("finished.wait", 0.1)])
def test_an_exit_handler_can_wait_for_further_steps(handler, seconds, tmp_path):
    ending = f"flotilla._exit_hold.HOLD_SECONDS = {seconds}; started.wait(); atexit.register({handler})"
    ended = python(PROGRAM + ending, tmp_path)
    assert ended.stdout == "first\nsecond\n", ended.stderr


@pytest.mark.parametrize("at_most_once", [False, True])
def test_a_stuck_step_gets_one_grace_period(at_most_once, tmp_path):
    program = f"""
        import atexit, threading, time, flotilla
        started = threading.Event()

        @flotilla.step(at_most_once={at_most_once})
        def hang() -> None:
            started.set()
            threading.Event().wait()

        @flotilla.workflow
        async def order() -> None:
            await hang()

        atexit.register(lambda: print(time.monotonic() - began))
        flotilla.BlockingNode([order], memory=True, step_grace_period="0.05m1000ms").start(order)
        started.wait()
        began = time.monotonic()
    """
    assert 4 <= float(python(program, tmp_path).stdout) < 8


def test_a_client_stays_open_until_the_node_has_closed(tmp_path):
    program = """
        import atexit, flotilla
        node = flotilla.BlockingNode(memory=True, http="127.0.0.1:0").open()
        atexit.register(lambda: print(client.count_runs()))
        client = flotilla.BlockingClient(node.http_address).open()
    """
    ended = python(program, tmp_path)
    assert (ended.stdout, "Traceback" in ended.stderr) == ("0\n", False), ended.stderr


@pytest.mark.parametrize("keyword", ["def", "async def"])
def test_the_exit_names_the_threads_that_are_daemons_only_because_a_step_started_them(keyword, tmp_path):
    program = f"""
        import threading, flotilla
        forever = threading.Event().wait

        def monitor():
            thread = threading.Thread(target=forever)
            thread.daemon = True
            thread.start()

        @flotilla.step
        {keyword} notify() -> None:
            threading.Thread(target=forever, name="mail").start()
            threading.Thread(target=forever, daemon=True).start()
            monitor()

        @flotilla.workflow
        async def order() -> None:
            await notify()

        flotilla.BlockingNode([order], memory=True).start(order).result()
    """
    assert python(program, tmp_path).stderr.count("threads that steps have started (mail)") == 1


def test_the_exit_knows_every_unit_that_the_library_accepts_in_a_grace_period():
    source = next((REPOSITORY / "Sources").rglob("DurationText.swift")).read_text()
    units = re.findall(r'\("(\w+)", ([\d_ *]+)\)', source)
    assert {unit: math.prod(map(int, product.split("*"))) / 1000 for unit, product in units} == _UNITS


@pytest.mark.parametrize("moment", ["flotilla.current_step().is_closing", "host.is_stopping"])
def test_a_step_that_raises_during_the_exit_does_not_delay_it_and_runs_again(moment, tmp_path):
    program = f"""
        import atexit, sys, threading, time, flotilla
        started = threading.Event()

        @flotilla.step
        def charge() -> None:
            if sys.argv[1] == "raise":
                started.set()
                while not {moment}:
                    time.sleep(0.01)
                raise ValueError

        @flotilla.workflow
        async def order() -> None:
            await charge()

        def start():
            node.start(order, id="one")
            started.wait()

        node = flotilla.BlockingNode([order], data="data", step_grace_period="1h").open()
        host = node.aio._host
        if sys.argv[1] == "raise":
            atexit.register(start) if {moment == "host.is_stopping"} else start()
        else:
            print(node.get_run("one").result())
    """
    began = time.monotonic()
    python(program, tmp_path, "raise")
    assert time.monotonic() - began < 20
    assert python(program, tmp_path, "return").stdout == "None\n"


@pytest.mark.parametrize("opening", ["early", "late"])
def test_a_running_step_finishes_before_uvicorn_kills_its_process(tmp_path, opening):
    program = """
        import asyncio, os, signal, sys, threading, time, flotilla
        started = threading.Event()

        @flotilla.step
        def charge() -> None:
            started.set()
            while not flotilla.current_step().is_closing:
                time.sleep(0.01)
            # gunicorn repeats its signal during a reload.
            os.kill(os.getpid(), signal.SIGTERM)
            print("charged", flush=True)

        @flotilla.workflow
        async def order() -> None:
            await charge()

        async def app(scope, receive, send):
            await asyncio.to_thread(node.start, order)
            started.wait()
            os.kill(os.getpid(), signal.SIGTERM)

        node = flotilla.BlockingNode([order], memory=True)
        if sys.argv[1] == "early":
            node.open()
        import uvicorn
        uvicorn.run(app, port=0)
    """
    ended = python(program, tmp_path, opening)
    assert (ended.stdout, ended.returncode) == ("charged\n", -signal.SIGTERM), ended.stderr
