"""Recognizes cleanup code by its bytecode: `finally` blocks, handlers that raise again and `__aexit__` methods."""

import asyncio
import dis
import functools
import itertools
import sys
import types

from . import _failures
from ._loop import Branch, WorkflowLoop
from .errors import RunCancelled

_TESTS = ("CHECK_EXC_MATCH", "CHECK_EG_MATCH")


def is_running() -> bool:
    """Whether the current task is in cleanup code, or in a function that such code awaits."""
    return depth() > 0


def depth() -> int:
    """Returns how many of the current task's functions are in cleanup code."""
    frame: types.FrameType | None = sys._getframe(1)
    count = 0
    while frame is not None and frame.f_code is not WorkflowLoop.drain.__code__:
        count += _is_cleanup(frame)
        frame = frame.f_back
    return count


def handles_cancellation() -> bool:
    """Whether the current task is in the handler of a cancellation, or in another handler inside that."""
    errors: list[BaseException] = []
    link = sys.exception()
    while link is not None and not any(link is each for each in errors):
        if isinstance(link, asyncio.CancelledError | RunCancelled):
            # An error that has left the handler has the cancellation as its context too.
            return not errors or _open_handlers() > 1
        errors.append(link)
        link = link.__context__
    return False


def _open_handlers() -> int:
    """Returns how many exceptions the current task is handling."""
    frame: types.FrameType | None = sys._getframe(1)
    count = 0
    while frame is not None and frame.f_code is not WorkflowLoop.drain.__code__:
        bytecode, offset = dis.Bytecode(frame.f_code), frame.f_lasti
        handlers = _handlers(bytecode)
        starts = {each.offset for each in bytecode if each.opname == "PUSH_EXC_INFO"}
        seconds = {handlers.get(start) for start in starts}
        while offset in handlers:
            count += offset not in starts and handlers[offset] in seconds
            offset = handlers.pop(offset)
        frame = frame.f_back
    return count


def _handlers(bytecode: dis.Bytecode) -> dict[int, int]:
    """Returns the offset that an exception jumps to, for each offset that has one."""
    entries = vars(bytecode)["exception_entries"]
    return {offset: entry.target for entry in entries for offset in range(entry.start, entry.end)}


def is_waiting(task: Branch | None) -> bool:
    """Whether another task is suspended in cleanup code."""
    return task is not None and depth_of(task) > 0


def depth_of(task: Branch) -> int:
    """Returns how many functions of a suspended task are in cleanup code."""
    waiting: object = task.get_coro()
    count = 0
    while isinstance(waiting, types.CoroutineType) and waiting.cr_frame is not None:
        count += _is_cleanup(waiting.cr_frame)
        waiting = waiting.cr_await
    return count


def _is_cleanup(frame: types.FrameType) -> bool:
    lines = _cleanup_lines(frame.f_code)
    return frame.f_code.co_name == "__aexit__" or (bool(lines) and frame.f_lineno in lines)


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


def reraised_error() -> Exception | None:
    """Returns such an error if an `except` block has caught it, and will raise it again."""
    problem = handled_error()
    if problem is None or problem.__traceback__ is None:
        return None
    frame = problem.__traceback__.tb_frame
    return problem if _cleanup_lines(frame.f_code).get(frame.f_lineno) == "except" else None


def is_own(problem: Exception) -> bool:
    """Whether workflow code has raised an error by itself, and not because of a recorded failure or a timeout."""
    return not _failures.origin(problem, last_expired=1)[0]


@functools.lru_cache(maxsize=1_024)
def _cleanup_lines(code: types.CodeType) -> dict[int | None, str]:
    """Returns the kind of cleanup block, `finally` or `except`, for each line with a call or an await in one.

    The compiler copies a `finally` block for each way out of its `try`, and all copies have the same lines. The copy
    for exceptions is the one that can be recognized: it is a handler that neither tests nor drops the exception.
    """
    bytecode = dis.Bytecode(code)
    instructions = list(bytecode)
    handlers = _handlers(bytecode)
    # The code of a handler is covered by a second one, which restores the previous exception.
    testing = {handlers.get(each.offset) for each in instructions if each.opname in _TESTS}
    blocks = {
        handlers.get(first.offset): first.offset
        for first, second in itertools.pairwise(each for each in instructions if each.opname != "EXTENDED_ARG")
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

    seconds = {handlers.get(each.offset) for each in instructions if each.opname == "PUSH_EXC_INFO"}
    indexes = {each.offset: index for index, each in enumerate(instructions)}

    def is_in_handler(offset: int) -> bool:
        for _ in instructions:
            if offset not in handlers or instructions[indexes[offset]].opname == "PUSH_EXC_INFO":
                break
            if (offset := handlers[offset]) in seconds:
                return True
        return False

    def always_raises(start: int) -> bool:
        """Whether no path from an instruction leaves its handler normally."""
        pending, seen = [start], set()
        while pending:
            if (index := pending.pop()) in seen:
                continue
            seen.add(index)
            each = instructions[index]
            if each.opname.startswith(("POP_EXCEPT", "RETURN_")):
                return False
            if each.opcode in dis.hasjrel:
                pending.append(indexes[each.argval])
            if not each.opname.startswith(("RAISE_VARARGS", "RERAISE", "JUMP_FORWARD", "JUMP_BACKWARD")):
                pending.append(index + 1)
        return any(instructions[index].opname == "RAISE_VARARGS" for index in seen)

    lines: dict[int | None, str] = {}
    for index, each in enumerate(instructions):
        if each.opname in ("SEND", "CALL", "CALL_KW") and each.positions:
            if is_in_block(each.offset):
                lines[each.positions.lineno] = "finally"
            elif is_in_handler(each.offset) and always_raises(index):
                lines.setdefault(each.positions.lineno, "except")
    return lines
