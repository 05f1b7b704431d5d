"""The example `support_chat`, in a browser."""

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest

import flotilla
from dashboard.browser import CHROMIUM, Browser
from model_server import ModelServer

pytestmark = pytest.mark.skipif(not CHROMIUM, reason="Chromium is not installed")


class Chat(Browser):
    def attach(self) -> None:
        super().attach()
        # Failed requests are expected while the server is down. Exceptions still fail the test.
        self.call("Log.disable")

    def say(self, text: str) -> None:
        self.wait("!document.querySelector('form').inert")
        self.evaluate(f"document.querySelector('input').value = {json.dumps(text)}")
        self.click("Send")

    def reload(self) -> None:
        self.evaluate("window.isOld = true")
        self.call("Page.reload")
        self.wait("!window.isOld")

    def dashboard(self) -> str:
        return self.evaluate("document.querySelector('#dashboard').href")


@contextlib.contextmanager
def served(data: Path, port: int, *options: str) -> Iterator[str]:
    """Yields the example's address, and ends it with SIGKILL."""
    command = [sys.executable, "-m", "support_chat", "--data", data, "--port", str(port), *options]
    environment = os.environ | {"PYTHONPATH": str(Path(flotilla.__file__).parents[1])}
    examples = Path(__file__).parents[1] / "examples"
    with subprocess.Popen(command, cwd=examples, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process.stdout.readline().split()[1]
        finally:
            process.kill()


def test_an_approved_refund_and_its_answer_appear_once_after_a_kill(server: ModelServer, tmp_path: Path) -> None:
    question = "Please refund order A1 <b>today</b>"
    with contextlib.closing(Chat(tmp_path / "browser")) as page:
        # The first model stalls after one word, so the kill always interrupts the answer.
        server.failures, server.stalls = [(400, {})], True
        with served(tmp_path / "data", 0, "--base-url", server.url, "--model", "mock") as url:
            page.attach()
            page.call("Page.navigate", url=url)
            page.sees("Connected")
            page.say("\ud800")
            page.sees("valid string", ".failure")
            page.reload()
            page.sees("Connected")
            page.say("Hello")
            page.sees("could not finish", ".failure")
            page.say(question)
            page.sees("Refund order A1?")
            page.reload()
            page.sees("Refund order A1?")
            assert page.texts(".tool") == []
            page.click("Approve")
            page.sees("Done:", ".answer")
        page.sees("Reconnecting")
        # Only the transcript tells the model which order this means.
        page.say("Refund it again")

        with served(tmp_path / "data", urlsplit(url).port):
            page.sees("look_up → Order A1")
            (answer,) = page.texts(".answer")
            assert answer.startswith("I am sorry") and answer.endswith("anything else?") and answer.count("sorry") == 1

            # A revoked token ends as an expired one does.
            with flotilla.BlockingClient(urlsplit(page.dashboard()).netloc) as client:
                run = client.get_run(page.dashboard().rpartition("/")[2])
                run.pause()
                page.wait("!document.querySelector('#paused').hidden")
                run.resume()
                page.wait("document.querySelector('#paused').hidden")
                (key,) = client.request("GET", "/v1/tokens")["tokens"]
                client.request("DELETE", f"/v1/tokens/{key['id']}")
            page.click("Deny")
            page.sees("not made this refund.")
            assert page.texts(".question") == ["Hello", question, "Refund it again"]
            assert page.texts(".choice") == ["Approved", "Not approved"]
            assert [text.split()[0] for text in page.texts(".tool")] == ["refund", "look_up"]

            shown = page.texts("#log > *")
            page.reload()
            page.sees("not made this refund.")
            assert page.texts("#log > *") == shown
            page.call("Page.navigate", url=page.dashboard())
            page.sees("chat-", "h1")
        assert not page.complaints
