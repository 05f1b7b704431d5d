"""The tasks that Celery is measured with."""

import os

import task_work
from celery import Celery

app = Celery("load", broker=os.environ["CELERY_URL"], backend=os.environ["CELERY_URL"])
app.conf.update(task_acks_late=True, task_reject_on_worker_lost=True, worker_prefetch_multiplier=64)

empty, count, die_once = map(app.task, (task_work.empty, task_work.count, task_work.die_once))
