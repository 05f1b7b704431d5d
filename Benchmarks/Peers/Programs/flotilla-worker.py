"""Does the tasks that Flotilla is measured with.

flotilla-worker.py CONCURRENCY ADDRESS...
"""

import sys

import task_work
from flotilla import Worker

worker = Worker(sys.argv[2:], queue="benchmark")
for task in task_work.empty, task_work.count, task_work.die_once:
    worker.task()(task)
worker.run(concurrency=int(sys.argv[1]))
