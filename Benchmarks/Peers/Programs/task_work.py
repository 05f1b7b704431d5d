"""The tasks that every contestant is measured with, and how its load program tells what came of them."""

import math
import os
import signal
import time


def empty(number):
    return number


def count(results):
    return len(results)


def die_once(path):
    """Kills its process the first time, and returns the seconds since then the second time."""
    if not os.path.exists(path):
        with open(path, "w") as file:
            file.write(repr(time.monotonic()))
        os.kill(os.getpid(), signal.SIGKILL)
    with open(path) as file:
        return time.monotonic() - float(file.read())


def report_graph(size, run_graph, run_kill):
    start = time.monotonic()
    if run_graph() != size:
        raise SystemExit(f"the graph has not done {size} tasks")
    seconds = time.monotonic() - start
    print(f"graph {seconds} {run_kill(os.path.abspath('killed'))}\ndone", flush=True)


def report_load(microseconds, seconds):
    values = sorted(microseconds)

    def at(share):
        return values[max(0, math.ceil(share * len(values)) - 1)] if values else 0

    print(
        '{"operations":%d,"seconds":%f,"p50":%.1f,"p99":%.1f,"p999":%.1f,"most":%.1f}'
        % (len(values), seconds, at(0.5), at(0.99), at(0.999), at(1)),
        flush=True,
    )
