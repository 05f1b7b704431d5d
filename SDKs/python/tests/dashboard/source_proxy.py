"""Serves the dashboard from its sources in front of a node, so that a changed file needs no build."""

import contextlib
import http.client
import mimetypes
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

WEB = Path(__file__).parents[4] / "Sources/Runtime/Features/Dashboard/CDashboard/web"


@contextlib.contextmanager
def source_proxy(node: str, requests: list[str]) -> Iterator[str]:
    """Yields the proxy's URL, and appends the path of each request to a list."""

    class Handler(BaseHTTPRequestHandler):
        def answer(self) -> None:
            requests.append(self.path)
            is_file = not self.path.startswith("/v1/")
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            with contextlib.closing(http.client.HTTPConnection(node)) as connection:
                # A file gets the headers of the node's own page, which include its security policy.
                connection.request(self.command, "/" if is_file else self.path, body or None)
                response = connection.getresponse()
                body, headers = response.read(), {name.lower(): value for name, value in response.getheaders()}
            if is_file:
                file = WEB / (Path(self.path).name or "index.html")
                body, headers["content-type"] = file.read_bytes(), mimetypes.guess_type(file)[0]
            self.send_response_only(response.status)
            for name, value in (headers | {"content-length": len(body), "connection": "close"}).items():
                self.send_header(name, value)
            # The browser abandons requests when it leaves a page.
            with contextlib.suppress(ConnectionError):
                self.end_headers()
                self.wfile.write(body)

        do_GET = do_POST = answer

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket.listen(64)
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
