"""Finds the record of a request among those with the same messages, such as one prompt for each customer.

They match by order, so that a deploy may edit a system prompt. An operator's retry can add requests before recorded
ones. So where it has undone a failure, they match by their details: the model, the system prompt and the context.
"""

import asyncio
import itertools
from typing import Any

from .._execution import required
from ._context import encoded_members, public_members
from ._decisions import decisions
from ._replay import digest, local

_OTHER = "if it is another one, as for another customer"
_EDITED = "if a deploy, a clock or a random value has caused the difference"


class _Places:
    """The positions of the requests with one key."""

    def __init__(self, asker: str, key: str) -> None:
        self._asker, self._key = asker, f"request:{key}"
        self._skipped, self._unseen, self._lock = list[int](), itertools.count(), asyncio.Lock()

    async def take(self, details: str) -> int:
        failures = required("an agent").failure_checksum
        async with self._lock:
            passed: list[int] = []
            try:
                return await self._search(details, failures, passed)
            finally:
                self._skipped = passed + self._skipped

    async def _search(self, details: str, failures: int, passed: list[int]) -> int:
        own, edited = {details}, local("edited askers", set[str])
        while True:
            place = self._skipped.pop(0) if self._skipped else next(self._unseen)
            recorded, former = await decisions().fixed(self._key, [details, failures], place)
            if former == failures:
                if recorded != details:
                    edited.add(self._asker)
                if passed:
                    self._doubt("start anew", _OTHER, f"repeats its tools {_EDITED}")
                return place
            if not passed:
                # A later deploy may edit the prompt.
                own.add(await decisions().fixed(f"{self._key}:{failures}", details))
            if recorded in own:
                return place
            if self._asker in edited:
                self._doubt("get the recorded answer", _EDITED, f"not {_OTHER}")
                return place
            passed.append(place)

    def _doubt(self, action: str, right: str, wrong: str) -> None:
        required("an agent").doubt(
            f"after a retry, a request of '{self._asker or 'a model'}' has the messages of a recorded one, but another "
            f"model, system prompt or context, and would {action}; that is right {right}, but {wrong}"
        )


def _first_digest(value: object) -> str:
    """The agents that a retry adds may change what they share with later ones."""
    # The entry keeps the value alive, so that its ID stays unique.
    return local(("first digest", id(value)), lambda: (value, digest(encoded_members({"": value}))))[1]


def _subject(context: Any) -> list[str]:
    return sorted(f"{name} {_first_digest(item)}" for name, item in (public_members(context) or {"": context}).items())


async def place_of(asker: str, key: str, prompt: object, context: object) -> int:
    """Returns a request's position among those with its key."""
    return await local(("places", key), lambda: _Places(asker, key)).take(digest([prompt, _subject(context)]))
