"""Pauses a run for refused I/O before a retry, a fallback or an error handler of LangChain takes it for a failure."""

import functools
import importlib
import importlib.util
from collections.abc import Sequence
from typing import Any

from langchain_core.callbacks import AsyncCallbackManagerForChainRun
from langgraph.prebuilt import tool_node

from .._execution import in_workflow, required

_on_chain_error, _handle_tool_error = AsyncCallbackManagerForChainRun.on_chain_error, tool_node._handle_tool_error


def _check(problem: BaseException) -> None:
    if in_workflow() and not (execution := required("a graph")).is_over:
        execution.pause_if_refused(problem)


@functools.wraps(_on_chain_error)
def _on_chain_error_checked(self: Any, error: BaseException, **kwargs: Any) -> Any:
    """Follows the error of any node or runnable."""
    _check(error)
    return _on_chain_error(self, error, **kwargs)


def _handle_tool_error_checked(problem: Exception, **kwargs: Any) -> Any:
    _check(problem)
    return _handle_tool_error(problem, **kwargs)


def _checked(layer: Any) -> Any:
    async def call(request: object, handler: object) -> Any:
        try:
            return await layer(request, handler)
        except Exception as problem:
            _check(problem)
            raise

    return call


def _checking(chain: Any) -> Any:
    def chain_checked(layers: Sequence[Any]) -> Any:
        return chain([*map(_checked, layers)])

    return chain_checked


def install() -> None:
    """Sets the hooks."""
    AsyncCallbackManagerForChainRun.on_chain_error = _on_chain_error_checked  # type: ignore[method-assign]
    vars(tool_node)["_handle_tool_error"] = _handle_tool_error_checked
    if importlib.util.find_spec("langchain"):
        factory = vars(importlib.import_module("langchain.agents.factory"))
        for name in "_chain_async_tool_call_wrappers", "_chain_async_model_call_handlers":
            factory[name] = _checking(factory[name])
