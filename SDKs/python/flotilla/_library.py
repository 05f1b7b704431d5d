"""Loads libflotilla.so."""

import ctypes
import functools
import os

from .errors import InvalidConfiguration

_ABI = 1
FORKED = -2


@functools.cache
def load() -> ctypes.CDLL:
    """Returns the library that FLOTILLA_LIBRARY names, or else the bundled one."""
    path = os.environ.get("FLOTILLA_LIBRARY") or os.path.join(os.path.dirname(__file__), "_native", "libflotilla.so")
    try:
        library = ctypes.CDLL(path)
        abi = library.flotilla_abi()
    except (OSError, AttributeError) as error:
        raise InvalidConfiguration(
            f"cannot load Flotilla's library: {error}. Install the wheel for Linux with glibc, "
            "or set FLOTILLA_LIBRARY to the path of libflotilla.so"
        ) from None
    if abi != _ABI:
        raise InvalidConfiguration(f"{path} has ABI {abi}, but this package needs ABI {_ABI}")
    handle, size = ctypes.c_int64, ctypes.c_size_t
    library.flotilla_open.restype = handle
    library.flotilla_fd.argtypes = library.flotilla_close.argtypes = [handle]
    library.flotilla_close.restype = None
    library.flotilla_exchange.argtypes = [handle, ctypes.c_char_p, size, ctypes.c_void_p, size]
    library.flotilla_exchange.restype = ctypes.c_int64
    return library
