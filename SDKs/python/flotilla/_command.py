"""The `flotilla` console script."""

import os
import signal
import sys
from pathlib import Path


def main() -> None:
    """Replaces this process with the bundled `flotilla` command."""
    program = Path(__file__).with_name("_native") / "flotilla"
    # Python ignores these, and the command would inherit that.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    try:
        os.execv(program, [str(program), *sys.argv[1:]])
    except OSError as error:
        sys.exit(f"flotilla: cannot run {program}: {error.strerror}")
