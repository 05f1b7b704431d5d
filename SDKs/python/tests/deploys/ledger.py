"""A file of events that outlives the processes that write it."""

import json
import os
from pathlib import Path
from typing import Any

Event = dict[str, Any]

#: Part of the reason of the one pause that no rollback ends.
MISUSED_RECORD = "may have used its result"


class Ledger:
    """One line of JSON for each event, in the order in which they happened."""

    def __init__(self, directory: Path = Path()) -> None:
        self.path = directory / "ledger"

    def open(self) -> None:
        """Prepares for writing. Workflow code may not open files, but may write to a descriptor."""
        self._descriptor = os.open(self.path, os.O_WRONLY | os.O_APPEND)
        # SIGKILL can cut a write short at a page boundary.
        os.truncate(self._descriptor, self.path.read_bytes().rfind(b"\n") + 1)

    def write(self, event: str, run: str, **facts: object) -> None:
        os.write(self._descriptor, json.dumps({"event": event, "run": run, **facts}).encode() + b"\n")

    def read(self) -> list[Event]:
        return [json.loads(line) for line in self.path.read_bytes().split(b"\n")[:-1]]

    def pauses(self, run: str) -> list[str]:
        """Returns the reasons of a run's pauses, in order."""
        return [each["reason"] for each in self.read() if each["event"] == "paused" and each["run"] == run]

    def unhandled(self) -> set[str]:
        """Returns the acknowledged signals-with-start that no step has handled yet."""
        events = self.read()
        sent, handled = (
            {f"{each['run']} {each['message']}" for each in events if each["event"] == kind}
            for kind in ("sent", "handled")
        )
        return sent - handled
