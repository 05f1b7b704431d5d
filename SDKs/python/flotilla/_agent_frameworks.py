"""Recognizes agent frameworks on the stack. These rules hold without an adapter too."""

import sys
import types

_LOOPS = ("agents.run_internal.", "pydantic_ai.", "langgraph.", "langchain_core.", "flotilla.agents.")
_TOOL_MAKERS = ("agents.tool.", "pydantic_ai.", "langgraph.", "langchain_core.")


def _is_in(frame: types.FrameType, packages: tuple[str, ...]) -> bool:
    return f"{frame.f_globals.get('__name__')}.".startswith(packages)


def is_calling(outermost: types.CodeType) -> bool:
    """Whether a framework has called the running code. Callers end at `outermost`."""
    frame: types.FrameType | None = sys._getframe(1)
    while frame is not None and frame.f_code is not outermost:
        if _is_in(frame, _LOOPS):
            return True
        frame = frame.f_back
    return False


def asks_if_async(frame: types.FrameType) -> bool:
    """Whether a frame is part of a framework's call of `inspect.iscoroutinefunction`."""
    while _is_in(frame, ("inspect.",)) and frame.f_back is not None:
        if frame.f_code.co_name == "iscoroutinefunction":
            return _is_in(frame.f_back, _TOOL_MAKERS)
        frame = frame.f_back
    return False
