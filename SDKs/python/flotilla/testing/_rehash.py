"""The program that replays recordings under another hash seed."""

import asyncio
import importlib
import json
import sys

from ._replay import Recording, ReplayMismatch, check

if __name__ == "__main__":
    locations, hooks, recordings = json.load(sys.stdin)
    workflows = [getattr(importlib.import_module(module), name) for module, name in locations]
    interceptors = [getattr(importlib.import_module(module), name) for module, name in hooks]
    try:
        asyncio.run(check(workflows, [Recording(*each) for each in recordings], interceptors))
    except ReplayMismatch as mismatch:
        sys.exit(str(mismatch))
