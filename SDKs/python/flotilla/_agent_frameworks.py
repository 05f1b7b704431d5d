"""Recognizes agent frameworks on the stack. These rules hold without an adapter too."""

import dis
import sys
import traceback
import types

_LOOPS = ("agents.run_internal.", "pydantic_ai.", "langgraph.", "langchain_core.", "flotilla.agents.")
_TOOL_MAKERS = ("agents.tool.", "pydantic_ai.", "langgraph.", "langchain_core.", "langchain.")
_CATCHERS = (*_LOOPS, "agents.tool.", "agents.mcp.", "langchain.")
LANGGRAPH_REMEDY = "install flotilla-workflows[langgraph], and import flotilla.langgraph when the program starts"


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


def has_got(problem: BaseException) -> bool:
    """Whether an exception has passed into a framework, and has not come out to the running code."""
    if problem.__traceback__ is None:
        return False
    catcher = problem.__traceback__.tb_frame
    frame: types.FrameType | None = sys._getframe(1)
    while frame is not None and not _is_in(frame, _LOOPS):
        if frame is catcher:
            return False
        frame = frame.f_back
    # A catcher that has ended with `raise Other` has passed it on, which its traceback does not show.
    operation, argument = catcher.f_code.co_code[catcher.f_lasti : catcher.f_lasti + 2]
    is_wrapped = dis.opname[operation] == "RAISE_VARARGS" and argument > 0
    return is_wrapped or any(_is_in(each, _CATCHERS) for each, _ in traceback.walk_tb(problem.__traceback__))


def asks_if_async(frame: types.FrameType) -> bool:
    """Whether a frame is part of a framework's call of `inspect.iscoroutinefunction`."""
    while _is_in(frame, ("inspect.",)) and frame.f_back is not None:
        if frame.f_code.co_name == "iscoroutinefunction":
            return _is_in(frame.f_back, _TOOL_MAKERS)
        frame = frame.f_back
    return False


def lacks_langgraph_adapter(module: object) -> bool:
    """Whether a module is one of LangGraph or LangChain, and their adapter has not set its hooks."""
    return str(module).startswith(("langgraph.", "langchain_core.")) and "flotilla.langgraph" not in sys.modules
