"""Notices a call of a step that code discards, or takes for its result in a condition."""

import dis
import functools
import inspect
import sys
import weakref
from collections.abc import Coroutine
from types import CodeType, FrameType
from typing import Any

from ._encoding import log, warn
from ._execution import running

_DISCARDS = ("POP_TOP", "POP_JUMP", "JUMP_IF", "TO_BOOL", "UNARY_NOT")
_OPERANDS = ("LOAD_CONST", "LOAD_SMALL_INT", "LOAD_FAST", "LOAD_FAST_BORROW", "LOAD_DEREF", "LOAD_GLOBAL")
_READS = (*_DISCARDS, "COMPARE_OP", "FORMAT_", "BINARY_", "GET_ITER", "UNPACK_SEQUENCE")


@functools.lru_cache(maxsize=1_024)
def expects_result(code: CodeType, offset: int, name: str) -> bool:
    """Whether a plain function uses its call of `name` as a value or discards it, so that nothing could await it."""
    instructions = [each for each in dis.get_instructions(code) if each.opname != "EXTENDED_ARG"]
    index = sum(each.offset <= offset for each in instructions)

    def start(instruction: dis.Instruction) -> object:
        return (place := instruction.positions) and (place.lineno, place.col_offset)

    def is_read(at: int) -> bool:
        if instructions[at].opname in _OPERANDS:
            return instructions[at + 1].opname.startswith(("COMPARE_OP", "CONTAINS_OP", "BINARY_")) or (
                instructions[at].opname == "LOAD_CONST" and instructions[at + 1].opname.startswith("FORMAT_")
            )
        return instructions[at].opname.startswith(_READS)

    # The callee may be a built-in that calls the step, as in `calls.extend(map(step, items))`.
    call = instructions[index - 1]
    if not any(each.argval == name and start(each) == start(call) for each in instructions[:index]):
        return False
    if (store := instructions[index]).opname != "STORE_FAST":
        return is_read(index)
    return all(
        each.argval == store.argval and is_read(at + 1)
        for at, each in enumerate(instructions)
        if "LOAD_FAST" in each.opname and store.argval in each.argrepr.split(", ")
    )


class _Name(str):
    """Python formats a coroutine's name to warn that it was never awaited. A weak reference also sees cancellations."""

    def __format__(self, specification: str) -> str:
        if sys._getframe(1).f_code.co_name == "_warn_unawaited_coroutine":
            log.error("step '%s' was never awaited, and does not run; await it, or pass its .function", str(self))
        return super().__format__(specification)


def logged(call: Coroutine[Any, Any, Any], name: str) -> Coroutine[Any, Any, Any]:
    """Makes a call outside workflows log an error if it is never awaited."""
    if inspect.iscoroutine(call):
        call.__qualname__ = _Name(name)
    return call


def watch(call: object, name: str, caller: FrameType) -> object:
    """Watches a step's coroutine while the result is kept. The caller may be a helper that returns the coroutine."""
    outer = caller.f_back or caller
    origins = [(caller.f_code, caller.f_lasti), (outer.f_code, outer.f_lasti)]
    return weakref.ref(call, functools.partial(_report, name, origins))


def _report(name: str, origins: list[tuple[CodeType, int]], _: object) -> None:
    """For a coroutine that is freed before its start. That alone is no mistake: a loop over calls may end early."""
    if (execution := running()) is None or execution.is_over:
        return
    frame = sys._getframe(1)
    instructions = dis.get_instructions(frame.f_code)
    done = [each for each in instructions if each.offset <= frame.f_lasti and each.opname != "EXTENDED_ARG"]
    if not (done and done[-1].opname.startswith(_DISCARDS) and done[-2].opname.startswith("CALL")):
        return
    # Another call, such as `calls.pop()`, discards it on purpose.
    if not any(code is frame.f_code and done[-2].offset <= offset < done[-1].offset for code, offset in origins):
        return
    problem = f"step '{name}' was called without await at {frame.f_code.co_filename}:{frame.f_lineno}, and does not run"
    warn(problem)
    # A run that has gone on without the step gains nothing from a pause.
    if not execution.is_replaying:
        execution.doubt(problem)
