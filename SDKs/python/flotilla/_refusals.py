"""Refusals of I/O in workflow code, and the places of the calls that were refused."""

import sys
import types

from . import _failures
from .errors import WorkflowCodeError

_PLACE = "_flotilla_place"


def place_of_call(outermost: types.CodeType) -> str:
    """Returns the innermost place on the stack in the application, or else in a library, or else in Python's own."""
    places: dict[int, str] = {}
    frame: types.FrameType | None = sys._getframe(1)
    while frame is not None and (code := frame.f_code) is not outermost:
        if not code.co_filename.startswith(_failures.SDK_FOLDER):
            is_standard = str(frame.f_globals.get("__name__")).partition(".")[0] in sys.stdlib_module_names
            is_installed = "site-packages" in code.co_filename or "dist-packages" in code.co_filename
            rank = 2 if is_standard else 1 if is_installed else 0
            places.setdefault(rank, f"{code.co_filename}:{frame.f_lineno} in {code.co_name}")
        frame = frame.f_back
    return places[min(places)] if places else "an unknown place"


def create(message: str, place: str) -> WorkflowCodeError:
    """Returns the error for a refusal."""
    refusal = WorkflowCodeError(message)
    vars(refusal)[_PLACE] = place
    return refusal


def behind(problem: BaseException) -> tuple[str, str] | None:
    """Returns the place and the message of the refusal that an exception is, contains or comes from."""
    return next(((vars(link)[_PLACE], str(link)) for link in _failures.chain(problem) if _PLACE in vars(link)), None)
