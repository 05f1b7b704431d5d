"""A Django site in one file. The first request of each worker opens its node."""

import asyncio
import contextvars
import os

import django
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import JsonResponse
from django.urls import path

import flotilla

database = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "CONN_MAX_AGE": 600}
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="test", DATABASES={"default": database})
django.setup()
customer = contextvars.ContextVar("customer", default=None)


@flotilla.step
async def look_up() -> str | None:
    # It has no retry policy, so a failure that a reload causes would fail the run.
    await asyncio.sleep(0.1)
    return await asyncio.to_thread(customer.get)


@flotilla.step(retry=flotilla.Retry(attempts=100, max_delay=0.5))
def insert(id: str, seen: str | None) -> None:
    with connection.cursor() as cursor:
        cursor.execute("insert into orders values (%s, %s) on conflict do nothing", [id, seen or customer.get()])


@flotilla.workflow
async def order() -> None:
    await insert(flotilla.current_run().id + "/first", None)
    await insert(flotilla.current_run().id, await look_up())


node = flotilla.BlockingNode([order], data="data")


def place(request, id):
    customer.set(id)
    node.start(order, id=id)
    return JsonResponse({"worker": os.getpid()})


def count(request):
    return JsonResponse(node.request("GET", "/v1/workflow-count")["byStatus"])


urlpatterns = [path("orders/<id>", place), path("count", count)]
application = get_wsgi_application()
