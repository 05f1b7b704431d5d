"""Has workers of Celery do empty tasks for a while, and writes one line of JSON.

celery-load.py CALLERS WARMUP SECONDS
celery-load.py graph SIZE

Each of CALLERS threads sends a task, waits for its result, and sends the next one.
"""

import math
import sys
import threading
import time

from celery import chord
from celery_tasks import count, die_once, empty
from task_work import report_graph, report_load

# The worker has begun.
empty.delay(0).get(timeout=60)
if sys.argv[1] == "graph":
    size = int(sys.argv[2])
    report_graph(
        size,
        lambda: chord([empty.s(number) for number in range(size)])(count.s()).get(timeout=500),
        lambda path: die_once.delay(path).get(timeout=60),
    )
    sys.exit()

callers, warmup, seconds = int(sys.argv[1]), float(sys.argv[2]), float(sys.argv[3])
latencies = [[] for _ in range(callers)]
begin = end = math.inf


def work(caller):
    moment = time.monotonic()
    while moment < end:
        empty.delay(caller).get(timeout=60)
        done = time.monotonic()
        if begin <= done < end:
            latencies[caller].append((done - moment) * 1e6)
        moment = done


begin = time.monotonic() + warmup
end = begin + seconds
threads = [threading.Thread(target=work, args=(caller,)) for caller in range(callers)]
for thread in threads:
    thread.start()
time.sleep(max(0, begin - time.monotonic()))
print("measuring", flush=True)
for thread in threads:
    thread.join()
report_load((value for part in latencies for value in part), seconds)
