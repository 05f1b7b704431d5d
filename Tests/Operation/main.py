"""Runs a day of operation. See scripts/check-operation --help."""

import argparse
import dataclasses
import os
import random
import re
import shutil
import signal
import sys
import tempfile
from pathlib import Path

import fleet
import processes
from day import LONG, SHORT, Day
from processes import Settings

LOG_LINES = 40
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def parse_arguments():
    parser = argparse.ArgumentParser("check-operation", add_help=False)
    parser.add_argument("executable", nargs="?", default=Path(__file__).parents[2] / ".build/release/flotilla")
    parser.add_argument("--long", action="store_true")
    parser.add_argument("--no-kill", action="store_true")
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000), metavar="N")
    parser.add_argument("--logs", type=Path, metavar="FOLDER")
    arguments = parser.parse_args()
    arguments.executable = os.path.abspath(arguments.executable)
    if not shutil.which(arguments.executable):
        parser.error(f"{arguments.executable} is not an executable file")
    return arguments


def prepare_environment():
    # The caller's settings must not reach the client in this process.
    for name in list(os.environ):
        if re.match(r"(?i)flotilla_(?!library$)|.*_proxy$", name):
            del os.environ[name]
    # The workers have another working directory.
    for name in os.environ.keys() & {"PYTHONPATH", "FLOTILLA_LIBRARY"}:
        os.environ[name] = os.pathsep.join(map(os.path.abspath, os.environ[name].split(os.pathsep)))


def print_logs():
    for server in fleet.servers:
        print(f"--- Log of {server.output.strip() or ' '.join(server.words[:4])} (exit status: {server.status})")
        print("\n".join(server.errors.splitlines()[-LOG_LINES:]), flush=True)


def save_logs(folder):
    folder.mkdir(parents=True, exist_ok=True)
    for number, server in enumerate(fleet.servers):
        (folder / f"{number:02}-{Path(server.executable).name}.log").write_text(str(server))
    for ledger in Settings.scratch.glob("ledger"):
        shutil.copy(ledger, folder)


def main():
    arguments = parse_arguments()
    form = LONG if arguments.long else SHORT
    if arguments.no_kill:
        form = dataclasses.replace(form, kills_a_node=False)
    print(f"Seed {arguments.seed}", flush=True)
    Settings.executable = arguments.executable
    prepare_environment()
    processes.adopt_orphans()
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="flotilla-operation-") as scratch:
        Settings.scratch = Path(scratch)
        try:
            Day(form, arguments.seed).run()
        except KeyboardInterrupt:
            sys.exit(130)
        except Exception as error:
            print_logs()
            error.add_note(f"Repeat these events with --seed {arguments.seed}.")
            raise
        finally:
            for number in STOP_SIGNALS:
                signal.signal(number, signal.SIG_IGN)
            try:
                if arguments.logs:
                    save_logs(arguments.logs)
            finally:
                processes.kill_descendants()


if __name__ == "__main__":
    main()
