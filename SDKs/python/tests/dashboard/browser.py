"""A headless Chromium, driven by its DevTools protocol over two pipes."""

import json
import os
import select
import shutil
import signal
import subprocess
import time
from pathlib import Path
from typing import Any

CHROMIUM = shutil.which("chromium")
PATIENCE = 30


class Browser:
    def __init__(self, directory: Path) -> None:
        options = ["--headless", "--no-sandbox", "--disable-gpu", "--remote-debugging-pipe", "--no-proxy-server"]
        options += ["--disable-background-networking", "--host-resolver-rules=MAP * ~NOTFOUND , EXCLUDE 127.0.0.1"]
        options += ["--lang=en-US", f"--user-data-dir={directory}", "about:blank"]
        command = ["sh", "-c", 'exec "$0" "$@" 3<&0 4>&1 >/dev/null 2>&1', CHROMIUM, *options]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
        self.complaints: list[object] = []
        self._unread, self._count, self._session = b"", 0, {}

    def attach(self) -> None:
        target = self.call("Target.createTarget", url="about:blank")
        self._session = self.call("Target.attachToTarget", **target, flatten=True)
        for domain in "Runtime", "Log":
            self.call(f"{domain}.enable")

    def close(self) -> None:
        with self.process:
            os.killpg(self.process.pid, signal.SIGKILL)

    def call(self, method: str, **params: object) -> Any:
        self._count += 1
        request = {"id": self._count, "method": method, "params": params, **self._session}
        self.process.stdin.write(json.dumps(request).encode() + b"\0")
        self.process.stdin.flush()
        while (message := self._next()).get("id") != self._count:
            if message.get("method") in ("Runtime.exceptionThrown", "Log.entryAdded"):
                self.complaints.append(message["params"])
        assert "error" not in message, message
        return message["result"]

    def _next(self) -> Any:
        while b"\0" not in self._unread:
            assert select.select([self.process.stdout], [], [], PATIENCE)[0], "the browser does not respond"
            data = os.read(self.process.stdout.fileno(), 1 << 20)
            assert data, "the browser has exited"
            self._unread += data
        message, self._unread = self._unread.split(b"\0", 1)
        return json.loads(message)

    def evaluate(self, expression: str) -> Any:
        answer = self.call("Runtime.evaluate", expression=expression, awaitPromise=True, returnByValue=True)
        assert "exceptionDetails" not in answer, answer
        return answer["result"].get("value")

    def wait(self, expression: str) -> None:
        deadline = time.monotonic() + PATIENCE
        while not self.evaluate(f"!!({expression})"):
            assert not self.complaints, self.complaints
            assert time.monotonic() < deadline, (expression, self.texts("body"))
            time.sleep(0.05)

    def sees(self, text: str, within: str = "body") -> None:
        self.wait(f"{elements(within)}.some((element) => element.innerText.includes({json.dumps(text)}))")

    def texts(self, selector: str) -> list[str]:
        return self.evaluate(f"{elements(selector)}.map((element) => element.innerText.trim())")

    def click(self, text: str, selector: str = "button, label, summary, a") -> None:
        found = f"{elements(selector)}.find((element) => element.textContent.startsWith({json.dumps(text)}))"
        self.wait(found)
        self.evaluate(f"{{ const element = {found}; element.focus({{ preventScroll: true }}); element.click() }}")

    def key(self, key: str) -> None:
        for kind in "keyDown", "keyUp":
            self.call("Input.dispatchKeyEvent", type=kind, key=key)

    def resize(self, width: int, height: int = 700) -> None:
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)


def elements(selector: str) -> str:
    return f"[...document.querySelectorAll({json.dumps(selector)})]"
