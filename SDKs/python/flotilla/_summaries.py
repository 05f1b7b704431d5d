"""Emits a line about a step's arguments, which the history does not keep."""

from collections.abc import Callable
from typing import Any

from ._attempts import current_step
from ._loop import log
from ._records import emit

_STREAM = "flotilla.summary"
_LENGTH_MAX = 200


def summarized(
    name: str,
    function: Callable[[], Any],
    is_async: bool,
    summary: Callable[..., str],
    args: tuple[Any, ...],
    kwargs: dict[str, Any],
) -> Callable[[], Any]:
    """Returns a function that emits the summary first."""

    def text() -> str:
        try:
            return str(summary(*args, **kwargs))[:_LENGTH_MAX].encode(errors="replace").decode()
        except Exception:
            log.exception("the summary of step %s has failed, so the step runs without one", name)
            return ""

    async def on_loop() -> Any:
        if line := text():
            await emit(line, _STREAM)
        return await function()

    def on_thread() -> Any:
        if line := text():
            current_step().run(emit(line, _STREAM))
        return function()

    return on_loop if is_async else on_thread
