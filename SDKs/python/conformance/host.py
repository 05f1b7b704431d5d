"""The Python program of the conformance suite. Tests/Conformance/README.md has its contract."""

import asyncio
import contextlib
import logging
import os
import signal
import sys
from typing import Any

import branch_workflows
import handler_workflows
import message_workflows
import order_workflows
import portable_workflows
import step_workflows
import stream_workflows

import flotilla


async def main(role: str, words: list[str]) -> None:
    settings: dict[str, Any] = {}
    for word in words:
        name, equals, value = word.removeprefix("--").partition("=")
        settings[name] = value if equals else True
    modules = (
        branch_workflows,
        handler_workflows,
        message_workflows,
        order_workflows,
        portable_workflows,
        step_workflows,
        stream_workflows,
    )
    definitions = [
        each
        for module in modules
        for each in vars(module).values()
        if isinstance(each, flotilla.Workflow | flotilla.Object)
    ]
    host: flotilla.Client
    if role == "worker":
        host = flotilla.WorkflowWorker(definitions, **settings)
    else:
        replay_always = "FLOTILLA_CONFORMANCE_REPLAY_ALWAYS" in os.environ
        host = flotilla.Node([*definitions, message_workflows.beacon], replay_always=replay_always, **settings)
    serving = asyncio.current_task()
    assert serving is not None
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, serving.cancel)
    async with host:
        await host.wait_closed()


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    with contextlib.suppress(asyncio.CancelledError):
        asyncio.run(main(sys.argv[1], sys.argv[3:]))
