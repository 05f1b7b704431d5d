"""Other libraries' decorators around steps and workflows."""

import contextlib
import functools
import inspect
from typing import Any

import pytest

import flotilla
from support import result_of

pytestmark = pytest.mark.flotilla


def twice(function: Any) -> Any:
    """Chooses its wrapper as tenacity does."""

    def plain(*args: Any) -> Any:
        with contextlib.suppress(Exception):
            return function(*args)
        return function(*args)

    async def awaiting(*args: Any) -> Any:
        with contextlib.suppress(Exception):
            return await function(*args)
        return await function(*args)

    return functools.wraps(function)(awaiting if inspect.iscoroutinefunction(function) else plain)


@pytest.mark.parametrize("place", ["above", "above_def", "above_workflow", "below", "helper"])
async def test_a_decorator_that_cannot_see_the_outcome_is_logged(place: str, caplog: pytest.LogCaptureFixture) -> None:
    attempts = []

    def fail() -> None:
        attempts.append(1)
        raise ValueError

    async def charge() -> None:
        fail()

    step = flotilla.step(charge, name=place)

    async def helper() -> None:
        await (lambda: step())()

    call = {
        "above": twice(step),
        "above_def": twice(flotilla.step(fail)),
        "above_workflow": twice(flotilla.workflow(helper)),
        "below": flotilla.step(twice(charge)),
        "helper": twice(helper),
    }[place]

    @flotilla.workflow
    async def pay() -> None:
        with contextlib.suppress(flotilla.StepFailed):
            await call()

    await result_of(pay)
    # A second attempt from above would also repeat the failed steps of open runs.
    assert (len(attempts), caplog.text.count("does not await")) == ((1, 1) if "above" in place else (2, 0))
