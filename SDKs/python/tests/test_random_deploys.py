"""Random programs on a node that is killed, and restarted with edited code.

FLOTILLA_DEPLOY_SEEDS selects one seed, such as 17, or a range, such as 1-300. A seed fixes the program and the edit.
The timing differs in each test run, so a rare failure may take several.
"""

import os
import random
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

import pytest

from deploys.audit import violations
from deploys.ledger import Ledger
from support import ENVIRONMENT

SEEDS_PER_NODE = 20
# The programs write about this much for each seed until their runs are at all positions.
BYTES_PER_SEED = 12_000


def batches() -> list[range]:
    first, _, last = os.environ.get("FLOTILLA_DEPLOY_SEEDS", "1-20").partition("-")
    seeds = range(int(first), int(last or first) + 1)
    return [seeds[start : start + SEEDS_PER_NODE] for start in range(0, len(seeds), SEEDS_PER_NODE)]


def deploy(seeds: range, directory: Path, version: int, task: str, kill_after: float | None = None) -> None:
    """Runs a node until it has added so many bytes to the ledger, or else until its runs have settled."""
    path = os.pathsep.join([ENVIRONMENT["PYTHONPATH"], str(Path(__file__).parent)])
    # A rollback also restores the order of sets, which a paused strict run needs.
    environment = ENVIRONMENT | {"PYTHONPATH": path, "PYTHONHASHSEED": str(version + 1)}
    command = [sys.executable, "-m", "deploys.node", str(version), task, *map(str, seeds)]
    ledger, log = Ledger(directory).path, directory / "log"
    start, deadline = ledger.stat().st_size, time.monotonic() + 240
    with log.open("w") as output, subprocess.Popen(command, cwd=directory, env=environment, stderr=output) as node:
        try:
            while node.poll() is None and (kill_after is None or ledger.stat().st_size < start + kill_after):
                assert time.monotonic() < deadline, f"the node hangs: {log.read_text()[-4000:]}"
                time.sleep(0.005)
            assert node.poll() == (0 if kill_after is None else None), log.read_text()[-4000:]
        finally:
            node.kill()


@pytest.mark.parametrize("seeds", batches(), ids=lambda seeds: f"seeds {seeds[0]}-{seeds[-1]}")
def test_under_kills_and_deploys_a_run_continues_correctly_or_pauses(seeds: range, tmp_path: Path) -> None:
    chance, ledger, tally = random.Random(seeds[0]), Ledger(tmp_path), Counter[str]()
    ledger.path.touch()
    for version in (0, 0, 1, 0, 1):
        # Some kills come while the node still replays.
        share = chance.choice([chance.uniform(0.05, 0.3), *[chance.uniform(0.7, 1.3)] * 3])
        deploy(seeds, tmp_path, version, "work", kill_after=share * BYTES_PER_SEED * len(seeds))
    # A paused run needs the version under which it last made progress.
    for version in (0, 1):
        deploy(seeds, tmp_path, version, "settle")
    # If a moved block has timed out under version 0, that version continues once the other has made the earlier calls.
    deploy(seeds, tmp_path, 0, "unblock")
    found = list(violations(ledger.read(), tally))
    print(f"seeds {seeds[0]}-{seeds[-1]}: {dict(sorted(tally.items()))}")
    if found:
        pytest.fail("\n".join([*found[:10], "Rerun a seed with FLOTILLA_DEPLOY_SEEDS=SEED."]), pytrace=False)
