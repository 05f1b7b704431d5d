"""Detects blocking I/O in workflow code, and the processes that steps start or signal, with an audit hook."""

import atexit
import contextlib
import ctypes
import functools
import os
import sys
import types
from collections.abc import Iterator
from contextvars import ContextVar

from . import _attempts, _failures, _library, _reloaders
from ._execution import running
from ._loop import WorkflowLoop

_EVENTS = {
    **dict.fromkeys(["socket.connect", "socket.bind", "socket.sendto", "socket.sendmsg"], "use the network"),
    **dict.fromkeys(["socket.getaddrinfo", "socket.gethostbyname", "http.client.send"], "use the network"),
    **dict.fromkeys(["subprocess.Popen", "os.system", "os.exec", "os.posix_spawn", "os.fork"], "start a process"),
    **dict.fromkeys(
        ["open", "os.remove", "os.rename", "os.mkdir", "os.rmdir", "os.listdir", "os.scandir"], "use files"
    ),
    **dict.fromkeys(["_thread.start_new_thread", "_thread.start_joinable_thread"], "start a thread"),
    "sqlite3.connect": "open a database",
    "builtins.input": "read input",
    "time.sleep": "call time.sleep",
}
_KILLS = ("os.kill", "os.killpg")
_SPAWNS = ("subprocess.Popen", "os.system", "os.posix_spawn")
# Each may keep its pipes open.
_CHILDREN_MAX = 8
# The I/O of these packages does not affect what a workflow does.
_HARMLESS = frozenset(
    ["importlib", "_frozen_importlib", "_frozen_importlib_external", "zipimport", "zoneinfo", "sysconfig", "gettext"]
) | {
    "logging",
    "structlog",
    "loguru",
    "warnings",
    "traceback",
    "linecache",
    "inspect",
    "bdb",
    "pdb",
    "coverage",
    "_pytest",
}
# These start a thread that exports the traces of agents.
_TRACERS = ("agents.tracing.", "langchain_core.tracers.langchain", "langsmith.run_trees")
# These load tables at their first use. A refusal would depend on what the process has done before.
_LAZY_PACKAGES = frozenset(["pytz", "dateutil", "tzlocal", "babel"])
_LAZY_FUNCTIONS = frozenset([("mimetypes", "init")])

_is_allowed = ContextVar("flotilla.allow_io", default=False)


@contextlib.contextmanager
def allow_io() -> Iterator[None]:
    """Permits I/O in workflow code. Use it only where the outcome cannot affect the workflow, as for metrics."""
    token = _is_allowed.set(True)
    try:
        yield
    finally:
        _is_allowed.reset(token)


def _reads_time_zone(path: object, mode: object = None, *_: object) -> bool:
    # The C implementation of `ZoneInfo` opens its file without a frame of its own.
    if not isinstance(path, str) or mode not in ("r", "rb"):
        return False
    folders = getattr(sys.modules.get("zoneinfo"), "TZPATH", ())
    return any(os.path.normpath(path).startswith(os.path.normpath(folder) + os.sep) for folder in folders)


def _note_child(starter: types.FrameType | None) -> None:
    if (attempt := _attempts.current.get()) and not attempt.is_answered:
        owner = starter.f_locals.get("self") if starter else None
        # `subprocess`, `multiprocessing` and gevent each have such a class.
        child = owner if any(kind.__name__ == "Popen" for kind in type(owner).__mro__) else None
        attempt.children = (*attempt.children, child)[-_CHILDREN_MAX:]
        attempt.host.witness.start()


def _audit(event: str, arguments: tuple[object, ...]) -> None:
    if event in _KILLS:
        if attempt := _attempts.current.get():
            attempt.signalled |= {arguments[0]}
        return
    if event in _SPAWNS:
        _reloaders.before_spawn()
        _note_child(sys._getframe().f_back)
    if (execution := running()) is None or _is_allowed.get():
        return
    if event == "open" and _reads_time_zone(*arguments):
        return
    frame: types.FrameType | None = sys._getframe(1)
    while frame is not None and frame.f_code is not WorkflowLoop.run.__code__:
        package = str(frame.f_globals.get("__name__")).partition(".")[0]
        # The collector may run the finalizers of unrelated objects at any time.
        is_finalizer = frame.f_code.co_name == "__del__" or package == "weakref"
        if is_finalizer or package in _HARMLESS or package.startswith(("pydevd", "_pydev")):
            return
        if package in _LAZY_PACKAGES or (package, frame.f_code.co_name) in _LAZY_FUNCTIONS:
            return
        if _failures.is_signal_handler(frame) or str(frame.f_globals.get("__name__")).startswith(_TRACERS):
            return
        frame = frame.f_back
    raise execution.refusal(
        f"workflow code cannot {_EVENTS[event]} ({event}), because every replay would repeat it; move it into a step"
    )


def check_request() -> None:
    """Precedes a request of an HTTP client that raises no audit event."""
    _audit("http.client.send", ())


class _Filter(ctypes.Structure):
    """`flotilla_audit_filter` of flotilla.h."""

    _fields_ = (
        ("events", ctypes.POINTER(ctypes.c_char_p)),
        ("function", ctypes.py_object),
        ("interpreter", ctypes.c_void_p),
        ("current_interpreter", ctypes.c_void_p),
        ("call_function", ctypes.c_void_p),
        ("release", ctypes.c_void_p),
    )


@functools.cache
def install() -> None:
    """Adds the hook, once. Python cannot remove it again, so the library filters the events before Python sees them."""
    api = ctypes.pythonapi
    names = [name.encode() for name in (*_EVENTS, *_KILLS)]
    events = (ctypes.c_char_p * (len(names) + 1))(*names)
    interpreter = ctypes.PYFUNCTYPE(ctypes.c_void_p)(("PyInterpreterState_Get", api))()
    functions = (api.PyInterpreterState_Get, api.PyObject_CallFunction, api.Py_DecRef)
    data = _Filter(events, _audit, interpreter, *(ctypes.cast(each, ctypes.c_void_p) for each in functions))
    # The hook outlives this module, and so must its data.
    api.Py_IncRef(ctypes.py_object(data))
    api.PySys_AddAuditHook(_library.load().flotilla_filter_audit_event, ctypes.byref(data))
    # uvloop forks without an audit event.
    os.register_at_fork(before=lambda: _note_child(sys._getframe().f_back))
    # Late in the exit, the globals that `_audit` needs are gone.
    atexit.register(events.__setitem__, 0, None)
