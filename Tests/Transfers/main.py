"""Makes transfers while nodes are killed, and checks the books. scripts/check-transfers runs it.

Each language has a program with the workflow `transfer`. It debits the source and credits the target, and returns the
IDs of both entries. If the target does not exist, it refunds the source and fails. A program kills itself after its
next commit once the folder $CRASHES has a file named after its process ID.
"""

import argparse
import contextlib
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import psycopg
from driver.api import Failure, wait_for
from driver.fleets import Fleet
from driver.programs import ROOT, Program, close_all, free_port

BUILD = ROOT / ".build/transfers"
COMMANDS = {
    "python": (sys.executable, "-B", str(Path(__file__).with_name("bank.py"))),
    "go": (str(BUILD / "bank"),),
    "java": ("java", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", f"-Dflotilla.cache={BUILD}/cache", "Bank"),
}
ACCOUNTS = 50
MISSING_ACCOUNT = 0
# No constraint keeps an entry from being made twice.
SCHEMA = f"""
    CREATE TABLE accounts (id int PRIMARY KEY, cents bigint NOT NULL DEFAULT 0);
    INSERT INTO accounts SELECT generate_series(1, {ACCOUNTS});
    CREATE TABLE entries (id bigserial, transfer text, account int REFERENCES accounts, cents int, token bigint)
"""


class Transfer(NamedTuple):
    id: str
    source: int
    target: int
    cents: int


@contextlib.contextmanager
def postgres() -> Iterator[int]:
    """Runs a server, and yields its port."""
    programs, port = max(Path("/usr/lib/postgresql").glob("*/bin")), free_port()
    # It refuses to run as root.
    user = "nobody" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory(prefix="flotilla-postgres-") as folder:

        def run(program: str, *arguments: str) -> None:
            command = [str(programs / program), f"--pgdata={folder}/data", *arguments]
            subprocess.run(command, user=user, cwd="/", check=True, stdout=subprocess.DEVNULL)

        if user:
            shutil.chown(folder, user)
        run("initdb", "--username=bank", "--auth=trust", "--no-sync", "--encoding=UTF8")
        run("pg_ctl", "start", f"--log={folder}/log", f"--options=-k {folder} -h 127.0.0.1 -p {port}")
        try:
            yield port
        finally:
            run("pg_ctl", "stop", "--mode=immediate")


class Bank(Fleet):
    def wait_until_whole(self) -> None:
        def is_whole() -> bool:
            status = self.request("GET", "/v1/status?fleet=1")
            return not status["fleet"]["problems"] and all(len(group["voters"]) == 3 for group in status["groups"])

        wait_for("all nodes to join", is_whole, patience=120)

    def transfer(self, transfer: Transfer) -> None:
        self.run("transfer", transfer.id, transfer._asdict())
        self.result(transfer.id)

    def run_wave(self, transfers: list[Transfer], after_commit: bool, chance: random.Random) -> bool:
        """Kills a node during the transfers, and restarts it. Returns whether it died directly after a commit."""
        victim = chance.randrange(3)
        process = self.running[victim]

        def end() -> os.waitid_result | None:
            return os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)

        with ThreadPoolExecutor(24) as pool:
            runs = [pool.submit(self.transfer, each) for each in transfers]
            runs[chance.randrange(len(runs) // 3 + 1)].result()
            if after_commit:
                (self.folder / str(process.pid)).touch()
                wait_for("a commit", lambda: end() or all(run.done() for run in runs), patience=120)
            if (ended := end()) and ended.si_status != signal.SIGKILL:
                process.check()
            process.close()
            (self.folder / str(process.pid)).unlink(missing_ok=True)
            # Otherwise the node may get its own runs back.
            if chance.random() < 0.5:
                for run in runs:
                    run.result()
            self.start(victim)
            for run in runs:
                run.result()
        return ended is not None


def audit(bank: Bank, database: psycopg.Connection[Any], transfers: list[Transfer]) -> int:
    """Checks the books. Returns the number of steps that one owner has committed and a later one has recorded."""
    entries = defaultdict(list)
    for name, *entry in database.execute("SELECT transfer, id, account, cents, token FROM entries ORDER BY id"):
        entries[name].append(entry)
    balances, recovered = dict.fromkeys(range(1, ACCOUNTS + 1), 0), 0
    for transfer in transfers:
        is_refunded = transfer.target == MISSING_ACCOUNT
        receiver = transfer.source if is_refunded else transfer.target
        balances[transfer.source] -= transfer.cents
        balances[receiver] += transfer.cents
        made = entries[transfer.id]
        if [entry[1:3] for entry in made] != [[transfer.source, -transfer.cents], [receiver, transfer.cents]]:
            raise Failure(f"{transfer} has the entries {made}")
        history = bank.request("GET", f"/v1/workflows/{transfer.id}/history?values=1")
        run = history["workflow"]
        expected = ("failed", None) if is_refunded else ("completed", [entry[0] for entry in made])
        if (run["status"], run.get("output")) != expected:
            raise Failure(f"{transfer} ended as {run}; expected {expected}")
        tokens = {"debit": made[0][3], "refund" if is_refunded else "credit": made[1][3]}
        epochs = {event["name"]: event["epoch"] for event in history["events"] if event["name"] in tokens}
        recovered += sum(epoch > tokens[name] for name, epoch in epochs.items())
    if (found := dict(database.execute("SELECT id, cents FROM accounts").fetchall())) != balances:
        raise Failure(f"the balances are {found}; expected {balances}")
    return recovered


def check(language: str, count: int, kills: int, chance: random.Random) -> str:
    transfers = [
        Transfer(f"transfer-{n}", chance.randint(1, ACCOUNTS), chance.randint(0, ACCOUNTS), chance.randint(1, 9999))
        for n in range(count)
    ]
    folder, began = BUILD / "runs" / language, time.monotonic()
    shutil.rmtree(folder, ignore_errors=True)
    with postgres() as port:
        url = f"postgresql://127.0.0.1:{port}/postgres?user=bank&sslmode=disable"
        variables = {"DATABASE": url, "CRASHES": str(folder), "FLOTILLA_LIBRARY": os.environ["FLOTILLA_LIBRARY"]}
        bank = Bank(folder, [Program(language, COMMANDS[language], variables)] * 3)
        with contextlib.closing(bank), psycopg.connect(url, autocommit=True) as database:
            database.execute(SCHEMA)
            for node in range(3):
                bank.start(node)
            bank.wait_until_whole()
            aimed = sum(bank.run_wave(transfers[wave::kills], wave % 2 == 0, chance) for wave in range(kills))
            if not (recovered := audit(bank, database, transfers)):
                raise Failure("no kill fell between a commit and its record")
    refunds = sum(each.target == MISSING_ACCOUNT for each in transfers)
    return (
        f"{count} transfers ({refunds} refunded), {kills} kills ({aimed} directly after a commit), "
        f"{recovered} results taken from the table, every balance right, {time.monotonic() - began:.0f} s"
    )


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/check-transfers")
    parser.add_argument("languages", nargs="*", default=list(COMMANDS))
    parser.add_argument("--transfers", type=int, default=2000)
    parser.add_argument("--kills", type=int, default=20)
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    options = parser.parse_args()
    if set(options.languages) - set(COMMANDS):
        parser.error(f"the languages are {', '.join(COMMANDS)}")
    if not 1 <= options.kills <= options.transfers:
        parser.error("--kills must be between 1 and the number of transfers")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    print(f"seed {options.seed}", flush=True)
    try:
        for language in options.languages:
            summary = check(language, options.transfers, options.kills, random.Random(options.seed))
            print(f"{language}: {summary}", flush=True)
    except Failure as failure:
        sys.exit(f"FAILED {language}: {failure}")
    finally:
        close_all()


if __name__ == "__main__":
    main()
