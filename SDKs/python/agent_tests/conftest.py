"""Points every client at the mock model, and turns telemetry off before a framework is imported."""

import gc
import os
import re
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from model_server import ModelServer

# The SDK's tests have the driver for Chromium, and the selection of cases.
sys.path.append(str(Path(__file__).parents[1] / "tests"))
from sampling import pytest_collection_modifyitems  # noqa: F401

os.environ.update(OPENAI_AGENTS_DISABLE_TRACING="1", OTEL_SDK_DISABLED="true", PYDANTIC_AI_NO_BANNER="1")
os.environ.update({f"{prefix}_TRACING{end}": "false" for prefix in ("LANGSMITH", "LANGCHAIN") for end in ("", "_V2")})
os.environ.update(NO_PROXY="127.0.0.1", no_proxy="127.0.0.1", OPENAI_API_KEY="unused")
os.environ.update(PYDANTIC_AI_REQUIRE_CONFORMANCE_EXTRAS="1")
# Each HTTP client would parse the system's bundle of certificates. A folder is read on demand, and the mock needs none.
os.environ.pop("SSL_CERT_FILE", None)
os.environ.update(SSL_CERT_DIR=str(Path(__file__).parent))


def pytest_collection_finish():
    """Each full collection would visit all objects of the frameworks' modules."""
    gc.freeze()


@pytest.fixture(scope="session")
def running_server() -> Iterator[ModelServer]:
    with ModelServer() as server:
        os.environ.update(OPENAI_BASE_URL=server.url, OPENAI_API_BASE=server.url)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture(autouse=True)
def server(running_server: ModelServer, caplog: pytest.LogCaptureFixture) -> Iterator[ModelServer]:
    """Also fails a test in which Flotilla has warned of anything but a failure."""
    running_server.reset()
    yield running_server
    logged = [each.getMessage() for each in caplog.get_records("call") if each.name.startswith(("flotilla", "asyncio"))]
    expected = "(has|run) failed|paused|data in memory|for a call of tool|would get an (answer|outcome)"
    expected += "|a review|other arguments"
    expected += "|after a retry|has taken the answer|recorded in another order|before it failed"
    expected += "|of another branch|lacks checkpoint|an interrupt has|the ID of (another|interrupt)"
    expected += "|same messages|other messages than|a past run of|no message has the ID|a breakpoint has"
    expected += "|at-most-once tool .* was interrupted|gets the earlier error|lone surrogate|refers to a message"
    expected += "|which its graph lacks|has lost the recorded step|was recorded as a node|a graph has continued with"
    expected += "|a past handoff"
    assert [line for line in logged if not re.search(expected, line)] == []


@pytest.fixture
def hidden_changes(monkeypatch):
    """Lets calls overlap, as if their source did not show their changes."""
    monkeypatch.setattr("flotilla.agents._writers._Search.visit", lambda *_, **__: True)
    monkeypatch.setattr("flotilla.agents._calls.takes_turns", lambda _: True)
