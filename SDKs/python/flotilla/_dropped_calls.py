"""Notices a call of a step that workflow code discards, or takes for its result in a condition."""

import dis
import sys

from ._encoding import warn
from ._execution import running

_DISCARDS = ("POP_TOP", "POP_JUMP", "JUMP_IF", "TO_BOOL", "UNARY_NOT")


def report(name: str, _: object) -> None:
    """For a coroutine that is freed before its start. That alone is no mistake: a loop over calls may end early."""
    if (execution := running()) is None or execution.is_over:
        return
    frame = sys._getframe(1)
    instructions = dis.get_instructions(frame.f_code)
    done = [each.opname for each in instructions if each.offset <= frame.f_lasti and each.opname != "EXTENDED_ARG"]
    if not (done and done[-1].startswith(_DISCARDS) and done[-2].startswith("CALL")):
        return
    problem = f"step '{name}' was called without await at {frame.f_code.co_filename}:{frame.f_lineno}, and does not run"
    warn(problem)
    # A run that has gone on without the step gains nothing from a pause.
    if not execution.is_replaying:
        execution.doubt(problem)
