"""The pytest plugin: the fixture `simulate`, and async tests without another plugin."""

import asyncio
import functools
import inspect
from collections.abc import Callable, Generator
from typing import Any

import pytest

from ._simulation import Simulation


def pytest_addoption(parser: pytest.Parser) -> None:
    """Adds the options of the fixture `simulate`."""
    group = parser.getgroup("flotilla")
    group.addoption("--flotilla-seed", type=int, default=1, metavar="N", help="seed of simulations (default: 1)")
    group.addoption(
        "--flotilla-hash-seed",
        type=int,
        metavar="N",
        help="replay the runs of simulations once more, in a process with this PYTHONHASHSEED",
    )


def pytest_configure(config: pytest.Config) -> None:
    """Declares the marker."""
    config.addinivalue_line("markers", "flotilla: run this async test with asyncio.run")


@pytest.fixture
def simulate(pytestconfig: pytest.Config) -> Callable[..., Simulation]:
    """Returns `flotilla.testing.simulation`, with the seeds of the command line as its defaults."""
    seed, hash_seed = pytestconfig.getoption("flotilla_seed"), pytestconfig.getoption("flotilla_hash_seed")
    return functools.partial(Simulation, seed=seed, hash_seed=hash_seed)


@pytest.hookimpl(hookwrapper=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Generator[None, Any, None]:
    """Runs the async tests that use `simulate` or have the marker, unless another plugin is asked to."""
    test, markers = pyfuncitem.obj, {marker.name for marker in pyfuncitem.iter_markers()}
    is_ours = "flotilla" in markers or "simulate" in pyfuncitem.fixturenames
    is_taken = markers & {"asyncio", "anyio", "trio"} or "anyio_backend" in pyfuncitem.fixturenames
    if is_ours and not is_taken and inspect.iscoroutinefunction(test):
        pyfuncitem.obj = lambda **fixtures: asyncio.run(test(**fixtures))
    try:
        yield
    finally:
        pyfuncitem.obj = test
