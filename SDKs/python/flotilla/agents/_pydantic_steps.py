"""The surroundings of pydantic-ai's code in a step."""

import copy
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from pydantic_ai import RunContext, _enqueue, _utils
from pydantic_ai import durable_exec as durable
from pydantic_ai.usage import RunUsage

from ._calls import Body

#: A tool's own copy of the run's usage, which tells its delegates' requests from those of parallel tools.
tool_usage: ContextVar[RunUsage | None] = ContextVar("flotilla.usage", default=None)
#: Refuse what the running step has changed in its `RunContext`.
step_checks: ContextVar[list[Callable[[], None]]] = ContextVar("flotilla.checks")


async def detached(body: Body) -> Any:
    """Resets the context variables that a step inherits from the workflow."""
    _utils._disable_threads.set(False)
    # Events of `ctx.emit` then come back with the result, and do not wake the workflow from the step.
    _enqueue._UNIT_BODIES_RUN_HERE.set(None)
    step_checks.set(checks := list[Callable[[], None]]())
    result = await body()
    for check in checks:
        check()
    return result


async def counting(ctx: RunContext[Any], body: Body) -> Any:
    """Runs a tool's step, and adds the usage of its delegates to its outcome."""
    before = copy.deepcopy(ctx.usage)
    tool_usage.set(usage := copy.deepcopy(before))
    outcome = await detached(body)
    return outcome if usage == before else outcome | {"usage_delta": durable.JSON_CODEC.dump(RunUsage, usage - before)}
