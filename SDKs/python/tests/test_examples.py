"""The examples and the code in the documentation run."""

import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

import flotilla
from support import COMMAND, ENVIRONMENT, REPOSITORY, SDK, eventually, python, started, stock_node

OUTPUTS = {
    "agent_loop": "approving: refund order-17\nThe refund was made. \nresult: The refund was made.\n",
    "fan_out": "there are 9592 primes below 100,000\n1000 children counted them\n",
    "human_approval": "120000 cents: paid, allowed by ann\n",
    "keyed_counter": "even: 35\nodd: 35\n",
    "nightly_report": "fired now: north: 5000 cents\n",
    "order_saga": "pack kettle, reserve unicorn, charge 9900, refund 9900, release unicorn\n",
}


@pytest.mark.parametrize("name", OUTPUTS)
def test_an_example_prints_its_result(name: str, tmp_path: Path) -> None:
    finished = python((SDK / "examples" / f"{name}.py").read_text(), tmp_path)
    assert finished.stdout.endswith(OUTPUTS[name]), finished.stderr


def blocks(page: Path) -> list[str]:
    return re.findall(r"^```python\n(.*?)^```", page.read_text(), re.DOTALL | re.MULTILINE)


def test_the_readmes_example_runs(tmp_path: Path) -> None:
    (example,) = blocks(SDK / "README.md")
    assert python(example, tmp_path).stdout == "['paid kettle', 'paid box']\n"


@pytest.mark.parametrize("page", ["tutorial", "reference", "values"])
def test_the_code_of_a_page_runs(page: str, tmp_path: Path) -> None:
    files: dict[str, str] = {}
    for block in blocks(REPOSITORY / "docs/python" / f"{page}.md"):
        name = block.partition("\n")[0].removeprefix("# ")
        files[name] = files.get(name, "") + block
    # It serves until a signal, and has a test of its own.
    files.pop("worker.py", None)
    assert files
    for name, code in files.items():
        (tmp_path / name).write_text(code)
    for name, code in files.items():
        runner = ["-m", "pytest", "-p", "flotilla.testing.plugin"] if name.startswith("test_") else []
        finished = subprocess.run(
            [sys.executable, *runner, name], cwd=tmp_path, env=ENVIRONMENT, capture_output=True, text=True, timeout=60
        )
        assert finished.returncode == 0, finished.stdout + finished.stderr
        for line in re.findall(r"print\(.*\)  # (.*)", code):
            assert line in finished.stdout.splitlines()


@pytest.mark.parametrize(("wait", "status"), [("serve", 0), ("wait_closed", -signal.SIGTERM)])
def test_the_tutorials_worker_serves_a_start_from_the_command_line(wait: str, status: int, tmp_path: Path) -> None:
    (code,) = (block for block in blocks(REPOSITORY / "docs/python/tutorial.md") if block.startswith("# worker.py"))
    code = code.replace("serve", wait)
    with stock_node() as address, started(code.replace("127.0.0.1:8001", address), tmp_path) as worker:
        start = [COMMAND, "workflow", "start", "order", "--input", '"kettle"', "--wait", "--http", address]
        # The start fails until the worker has registered.
        output = eventually(lambda: subprocess.run(start, capture_output=True, text=True, timeout=30).stdout)
        assert output == '"shipped kettle"\n'
        worker.terminate()
        assert worker.wait(30) == status


def test_the_reference_mentions_every_public_name() -> None:
    page = "".join((REPOSITORY / f"docs/python/{name}.md").read_text() for name in ("reference", "values", "hosts"))
    classes = (flotilla.Node, flotilla.Run, flotilla.testing.Simulation)
    names = flotilla.__all__ + [name for each in classes for name in dir(each) if name[0] != "_"]
    assert [name for name in names if not re.search(rf"[`.]{name}\b", page)] == []
