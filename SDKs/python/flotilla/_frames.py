"""The frames of the C ABI. The numbers are those of flotilla.h."""

import struct

from .errors import InputTooLarge, InvalidName

HEADER = struct.Struct("<IHHIIIIQ")
SIZE_MAX = 512 << 20

# Kinds.
HELLO = 1
STOP = 2
REQUEST = 3
WITHDRAW = 4
DONE = 5
FAILED = 6
IDLE = 7
CANCEL = 10
EXIT = 11
THROW = 12
MISMATCH = 13
FOUND = 14
CHECKED = 15
UNDO = 16
ANSWERS = 17
STEP = 20
SLEEP = 21
TIMER = 22
NOW = 23
RANDOM = 24
UUID = 25
IS_CANCELLED = 26
PATCHED = 27
CHECKPOINT = 28
LATEST = 29
EMIT = 30
SET_ATTRIBUTES = 31
ATTRIBUTES = 32
RECEIVE = 33
RECEIVE_UPDATE = 34
REPLY = 35
REJECT = 36
AWAKEABLE = 37
CHILD = 38
AWAIT = 39
SIGNAL = 40
CALL_OBJECT = 41
TASK = 42
GRAPH = 43
CONDITION = 44
CONTINUE_AS_NEW = 45
FIX_INPUT = 46
CANCEL_CHILD = 47
AWAIT_HANDLERS = 48
TRANSCRIPT = 49
BRANCH = 50
TIMEOUT = 51
SHIELD = 52
COMPENSATING = 53
MAP = 54
HANDLE = 55
HEARTBEAT = 60
STORE = 61
LOAD = 62
SERVICE_READY = 63
ENDPOINTS = 64
REPORT = 65
SERVICE_LOG = 66
QUEUED = 67
STARTED = 68
CLOSE_STREAM = 80
READY = 100
LOG = 101
CLOSED = 102
RESPONSE = 103
REFUSAL = 104
BEGIN = 110
TURN = 111
OVER = 112
CANCELLING = 113
VALUE = 120
FAILURE = 121
RETHROW = 122
ENTER = 123
ABANDON = 124
CHECK = 125
ATTEMPT = 130
QUERY = 131
INVOKE = 132
INSTANCE = 133
ABORT = 134
RECALL = 135

# Flags.
HEARD = 1
JOINS = 256
COMPARE = 512
INEXACT = 1024
UNSTARTED = 2048
ABANDONED = 4096
VALIDATE = 8192
LONG_HISTORY = 16384
IN_HANDLER = 32768
REPLAYING = 2
UNCHANGED = 4
PERMANENT = 8
MAY_BE_DUPLICATE = 16
RUN_CANCELLED = 32
TIMED_OUT = 64
IDEMPOTENT = 128


def pack(
    kind: int,
    call: int = 0,
    scope: int = 0,
    execution: int = 0,
    flags: int = 0,
    name: str = "",
    options: bytes = b"",
    payload: bytes = b"",
) -> bytes:
    """Returns a frame's bytes. Raises for what the library would take as malformed, since that closes the handle."""
    try:
        label = name.encode()
    except (UnicodeError, AttributeError):
        raise InvalidName(f"a name must be a string of valid Unicode, not {name!r}") from None
    size = 32 + len(label) + len(options) + len(payload)
    if size > SIZE_MAX:
        raise InputTooLarge(f"a value of {size} bytes is too large")
    return HEADER.pack(size, kind, flags, len(label), len(options), call, scope, execution) + label + options + payload


def name_of(kind: int) -> str:
    """Returns the name of a kind of frame. Kinds come before the flags that share their numbers."""
    return next(name for name, value in globals().items() if value == kind).lower()
