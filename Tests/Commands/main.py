"""Runs the tests of this folder, and checks that they have run every command. See scripts/check-commands --help."""

import argparse
import os
import re
import signal
import sys
import tempfile
import unittest
from pathlib import Path

import fleet
import processes
from processes import Settings

FOLDER = Path(__file__).resolve().parent
BUILD = FOLDER.parents[1] / ".build"
LOG_LINES = 60
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Result(unittest.TextTestResult):
    """Prints the servers' logs at once, before the test's cleanup ends the servers."""

    def getDescription(self, test):
        return test.id().rpartition(".test_")[2].replace("_", " ")

    def addError(self, test, error):
        super().addError(test, error)
        self._print_logs()

    def addFailure(self, test, error):
        super().addFailure(test, error)
        self._print_logs()

    def addSubTest(self, test, subtest, error):
        super().addSubTest(test, subtest, error)
        if error:
            self._print_logs()

    def _print_logs(self):
        for server in fleet.servers:
            self.stream.writeln(f"--- Log of {' '.join(server.words)} (exit status: {server.status})")
            self.stream.writeln("\n".join(server.errors.splitlines()[-LOG_LINES:]))


def commands_not_run():
    listed = re.findall(r"^  flotilla ((?:\S+ )*?\S+)(?:  |$)", processes.run("--help").output, re.MULTILINE)
    commands = {tuple(name.split()) for name in listed}
    not_run = set(commands)
    for words in processes.successes:
        if {"--help", "-h", "help"}.isdisjoint(words):
            # The longest match, so that "proxy moves" does not count as "proxy".
            matches = [command for command in commands if tuple(words[: len(command)]) == command]
            if not matches:
                sys.exit(f"check-commands: found no command in --help for: {' '.join(words)}")
            not_run.discard(max(matches, key=len))
    return sorted(" ".join(command) for command in not_run), len(commands)


def executable(text):
    if not (os.path.isfile(text) and os.access(text, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return os.path.abspath(text)


def parse_arguments():
    subjects = sorted(path.stem.removeprefix("test_") for path in FOLDER.glob("test_*.py"))
    parser = argparse.ArgumentParser("check-commands", add_help=False)
    parser.add_argument("executable", nargs="?", type=executable, default=str(BUILD / "release/flotilla"))
    parser.add_argument("--backups", type=int, default=12, metavar="N")
    parser.add_argument("--backup-client", type=executable, metavar="COMMAND")
    parser.add_argument("--only", action="append", choices=subjects)
    arguments = parser.parse_args()
    if arguments.backups < 1:
        parser.error("--backups must be at least 1")
    return arguments, arguments.only or subjects


def backup_clients(arguments):
    if arguments.backup_client:
        return [arguments.backup_client]
    wheel = BUILD / "library/flotilla"
    return [arguments.executable] + ([str(wheel)] if wheel.exists() else [])


def check(subjects, is_complete):
    tests = unittest.defaultTestLoader.loadTestsFromNames(f"test_{subject}" for subject in subjects)
    # After one failure, a broken build would make most other tests wait for their deadlines.
    result = unittest.TextTestRunner(verbosity=2, failfast=True, resultclass=Result).run(tests)
    if not result.wasSuccessful():
        sys.exit(1)
    if is_complete:
        not_run, count = commands_not_run()
        if not_run:
            sys.exit(f"check-commands: no test has run these commands successfully: {', '.join(not_run)}")
        print(f"All {count} commands have run.")


def ignore_stop_signals():
    for number in STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)


def interrupt(*_):
    # A second signal must not interrupt the cleanup.
    ignore_stop_signals()
    raise KeyboardInterrupt


def main():
    arguments, subjects = parse_arguments()
    Settings.executable = arguments.executable
    Settings.backup_count = arguments.backups
    Settings.backup_clients = backup_clients(arguments)
    if "backups" in subjects:
        print(f"{arguments.backups} backups with {' and '.join(Settings.backup_clients)}", flush=True)
    processes.adopt_orphans()
    for number in STOP_SIGNALS:
        signal.signal(number, interrupt)
    with tempfile.TemporaryDirectory(prefix="flotilla-commands-") as scratch:
        Settings.scratch = Path(scratch)
        try:
            check(subjects, is_complete=not arguments.only)
        except KeyboardInterrupt:
            sys.exit(130)
        finally:
            ignore_stop_signals()
            processes.kill_descendants()


if __name__ == "__main__":
    main()
