"""Recognizes cleanup code by its bytecode: `finally` blocks and `__aexit__` methods."""

import dis
import functools
import itertools
import sys
import types

from . import _failures
from ._loop import WorkflowLoop

_TESTS = ("CHECK_EXC_MATCH", "CHECK_EG_MATCH")


def is_running() -> bool:
    """Whether the current task is in cleanup code, or in a function that such code awaits."""
    return depth() > 0


def depth() -> int:
    """Returns how many of the current task's functions are in cleanup code."""
    frame: types.FrameType | None = sys._getframe(1)
    count = 0
    while frame is not None and (code := frame.f_code) is not WorkflowLoop.drain.__code__:
        count += code.co_name == "__aexit__" or frame.f_lineno in _awaits_in_finally(code)
        frame = frame.f_back
    return count


def handled_error() -> Exception | None:
    """Returns the error that the current task cleans up after, or the likely bug that it handles."""
    problem = sys.exception()
    if not isinstance(problem, Exception) or problem.__traceback__ is None:
        return None
    frame: types.FrameType | None = sys._getframe(1)
    # The application may run its own loop inside a handler.
    while frame is not problem.__traceback__.tb_frame:
        if frame is None or frame.f_code is WorkflowLoop.drain.__code__:
            return None
        frame = frame.f_back
    return problem if _failures.bug(problem) is not None or (is_own(problem) and is_running()) else None


def is_own(problem: Exception) -> bool:
    """Whether workflow code has raised an error by itself, and not because of a recorded failure or a timeout."""
    return not _failures.origin(problem, last_expired=1)[0]


@functools.lru_cache(maxsize=1_024)
def _awaits_in_finally(code: types.CodeType) -> frozenset[int | None]:
    """Returns the lines of the awaits in `finally` blocks.

    The compiler copies such a block for each way out of its `try`, and all copies have the same lines. The copy for
    exceptions is the one that can be recognized: it is a handler that neither tests nor drops the exception.
    """
    bytecode = dis.Bytecode(code)
    instructions = [each for each in bytecode if each.opname != "EXTENDED_ARG"]
    handlers = {
        offset: entry.target
        for entry in vars(bytecode)["exception_entries"]
        for offset in range(entry.start, entry.end)
    }
    # The code of a handler is covered by a second one, which restores the previous exception.
    testing = {handlers.get(each.offset) for each in instructions if each.opname in _TESTS}
    blocks = {
        handlers.get(first.offset): first.offset
        for first, second in itertools.pairwise(instructions)
        if first.opname == "PUSH_EXC_INFO"
        and second.opname not in ("POP_TOP", "WITH_EXCEPT_START")
        and handlers.get(first.offset) not in testing
    }

    def is_in_block(offset: int) -> bool:
        seen = set()
        while offset in handlers and offset not in seen:
            seen.add(offset)
            # The body of the `try` reaches the second handler too, but through the start of the block.
            if blocks.get(handlers[offset], offset) != offset:
                return True
            offset = handlers[offset]
        return False

    return frozenset(
        each.positions.lineno
        for each in instructions
        if each.opname == "SEND" and each.positions and is_in_block(each.offset)
    )
