"""Requests to a node's HTTP API, and waits for what they return."""

import http.client
import json
import time
from collections.abc import Callable
from typing import Any, TypeVar

T = TypeVar("T")

#: The longest wait for anything, in seconds. Only a failure or an overloaded machine takes that long.
PATIENCE = 30.0


class Failure(Exception):
    """A program did not do what a scenario expects."""


def wait_for(what: str, look: Callable[[], T | None], patience: float = PATIENCE) -> T:
    """Polls with backoff until `look` returns a truthy value."""
    deadline, pause = time.monotonic() + patience, 0.01
    while not (found := look()):
        if time.monotonic() > deadline:
            raise Failure(f"waited {patience:.0f} s for {what}")
        time.sleep(pause)
        pause = min(pause * 1.5, 0.2)
    return found


def contains(actual: object, expected: object) -> bool:
    """Whether two JSON values are equal, apart from object members that `expected` does not mention."""
    if isinstance(expected, dict) and isinstance(actual, dict):
        return all(name in actual and contains(actual[name], value) for name, value in expected.items())
    if isinstance(expected, list) and isinstance(actual, list):
        return len(actual) == len(expected) and all(map(contains, actual, expected))
    return actual == expected and isinstance(actual, bool) == isinstance(expected, bool)


def send(port: int, method: str, path: str, body: object = None) -> tuple[int, Any]:
    """Sends one request, and returns its status and JSON. The status is 0 if the node did not answer."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)
    try:
        content = None if body is None else json.dumps(body)
        connection.request(method, path, content, {"Content-Type": "application/json", "traceparent": TRACEPARENT})
        response = connection.getresponse()
        text = response.read()
        return response.status, json.loads(text) if text and "json" in response.getheader("Content-Type", "") else None
    except (OSError, http.client.HTTPException):
        return 0, None
    finally:
        connection.close()


#: Every run is started with this trace, which its steps must see.
TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"
TRACEPARENT = f"00-{TRACE}-00f067aa0ba902b7-01"
