"""A program for version 0.2.0 may run a graph without the adapter. Its run pauses only where it would go wrong."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

import flotilla


@pytest.fixture(scope="module")
def process():
    command = [sys.executable, Path(__file__).with_name("unadapted_graphs.py")]
    environment = os.environ | {"PYTHONPATH": str(Path(flotilla.__file__).parents[1])}
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120, check=True)


@pytest.mark.parametrize(
    ("name", "items", "effects"),
    [
        ("retried step", ["kettle"], 2),
        ("failed at-most-once step", ["kettle"], 2),
        ("own checkpointer", ["kettle", "fee"] * 2, 0),
        ("seeded checkpointer", ["gift", *["kettle", "fee"] * 2], 0),
    ],
)
def test_a_correct_graph_runs(process, name, items, effects):
    assert json.loads(process.stdout)[name] == [items, effects]


@pytest.mark.parametrize(
    ("name", "effects"),
    [("finished at-most-once step", 1), ("shared checkpointer", 0), ("bound checkpointer", 0), ("plain function", 0)],
)
def test_the_reason_for_a_pause_names_the_import(process, name, effects):
    reason, count = json.loads(process.stdout)[name]
    assert ("import flotilla.langgraph" in reason, count) == (True, effects)


def test_the_log_asks_for_the_import(process):
    assert "a graph runs without the adapter" in process.stderr
