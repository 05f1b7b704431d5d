"""Has workers of Ray do empty tasks for a while, and writes one line of JSON.

ray-load.py CALLERS WARMUP SECONDS
ray-load.py graph SIZE

CALLERS tasks are in flight: for each result the next one is sent.
"""

import sys
import time

import ray
import task_work

ray.init(num_cpus=2, include_dashboard=False, log_to_driver=False, _node_ip_address="127.0.0.1")
empty, die_once = ray.remote(task_work.empty), ray.remote(task_work.die_once)
# The workers have begun.
ray.get([empty.remote(number) for number in range(100)])
if sys.argv[1] == "graph":
    size = int(sys.argv[2])
    count = ray.remote(lambda *results: len(results))
    task_work.report_graph(
        size,
        lambda: ray.get(count.remote(*map(empty.remote, range(size)))),
        lambda path: ray.get(die_once.remote(path)),
    )
    sys.exit()

callers, warmup, seconds = int(sys.argv[1]), float(sys.argv[2]), float(sys.argv[3])
begin = time.monotonic() + warmup
sent, latencies = {}, []
while time.monotonic() < begin + seconds:
    while len(sent) < callers:
        moment = time.monotonic()
        sent[empty.remote(0)] = moment
    # Tasks end nearly in their order, and `ray.wait` would look at all of them for each.
    oldest = next(iter(sent))
    ray.get(oldest)
    done, moment = time.monotonic(), sent.pop(oldest)
    if done >= begin:
        if not latencies:
            print("measuring", flush=True)
        latencies.append((done - moment) * 1e6)
task_work.report_load(latencies, seconds)
# The processes are counted a moment after the end, and nothing may be written behind the result.
time.sleep(60)
