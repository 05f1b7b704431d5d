"""A stream on an open HTTP connection to a real node."""

import contextlib
import http.client
import json
import socket
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

import pytest

import flotilla

PATH = "/v1/workflows/a/stream"
SHOP = "https://shop.example"
go = flotilla.Signal("go", bool)


@flotilla.step(retry=flotilla.Retry(2, delay=0))
async def model() -> None:
    await flotilla.emit(attempt := flotilla.current_step().attempt)
    assert attempt == 2


@flotilla.workflow
async def chat() -> None:
    await flotilla.emit(0)
    await go.receive()
    await model()
    await flotilla.close_stream()
    await go.receive()


@pytest.fixture
def node() -> Iterator[flotilla.BlockingNode]:
    origins = ["https://blog.example", SHOP]
    with flotilla.BlockingNode([chat], memory=True, http="127.0.0.1:0", allow_origin=origins) as node:
        yield node


@pytest.fixture
def run(node) -> flotilla.BlockingRun[None]:
    return node.start(chat, id="a")


@contextlib.contextmanager
def follow(node, target=PATH, *headers: str, version="1.1", method="GET") -> Iterator[http.client.HTTPResponse]:
    host, port = node.http_address.split(":")
    lines = [f"{method} {target} HTTP/{version}", f"Host: {host}", "Accept: text/event-stream", *headers, "", ""]
    with socket.create_connection((host, int(port)), timeout=30) as link, http.client.HTTPResponse(link) as response:
        link.sendall("\r\n".join(lines).encode())
        response.begin()
        yield response


def read_first(response: http.client.HTTPResponse) -> None:
    assert next(line for line in response if line.startswith(b"data:")) == b"data: 0\n"


def fields(body: bytes, name: str = "data") -> list[str]:
    return [line.partition(": ")[2] for line in body.decode().splitlines() if line.startswith(f"{name}: ")]


@pytest.mark.parametrize(("version", "encoding"), [("1.1", "chunked"), ("1.0", None)])
def test_one_response_has_all_values_until_the_stream_is_closed(node, run, version, encoding) -> None:
    with follow(node, version=version) as response:
        assert (response.headers["Transfer-Encoding"], response.headers["Content-Length"]) == (encoding, None)
        read_first(response)
        run.signal(go, True)
        assert fields(response.read()) == ["1", "2"]
    assert run.describe()["status"] == "running"


def test_an_explicit_wait_gives_one_page(node, run) -> None:
    with follow(node, f"{PATH}?wait=20s") as response:
        assert fields(response.read()) == ["0"]


def test_a_client_that_has_left_resumes_after_its_last_event(node, run) -> None:
    with follow(node) as response:
        read_first(response)
    run.signal(go, True)
    with follow(node, PATH, "Last-Event-ID: 1.0") as response:
        body = response.read()
    assert fields(body) == ["1", "2"]
    with follow(node, PATH, f"Last-Event-ID: {fields(body, 'id')[-1]}") as response:
        assert response.status == 204


def test_the_node_closes_the_connection_of_a_client_that_leaves(node, run) -> None:
    with follow(node) as response, socket.fromfd(response.fileno(), socket.AF_INET, socket.SOCK_STREAM) as link:
        read_first(response)
        assert response.chunked
        link.shutdown(socket.SHUT_WR)
        assert b"nothing yet" not in next((line for line in response.fp if line.startswith(b":")), b"")


def test_details_add_sources_retractions_and_the_end(node, run) -> None:
    with follow(node, f"{PATH}?details=1") as response:
        run.signal(go, True)
        body = response.read()
    own, failed, retraction, kept, _ = map(json.loads, fields(body))
    assert fields(body, "event") == ["retraction", "end"]
    assert (own.get("step"), kept["step"], kept["value"]) == (None, "model#0", 2)
    assert failed["attemptId"] == retraction["attemptId"] != kept["attemptId"]
    with follow(node, f"{PATH}?details=1", f"Last-Event-ID: {fields(body, 'id')[-1]}") as response:
        assert response.status == 204


def test_a_node_stops_without_waiting_for_the_page_and_without_a_clean_end(node, run) -> None:
    with follow(node) as response:
        read_first(response)
        node.close()
        with pytest.raises(http.client.IncompleteRead) as cut:
            response.read()
    assert b"nothing yet" not in cut.value.partial


def test_a_token_shares_one_run_with_the_allowed_origins(node, run) -> None:
    token = run.stream_token(expires=timedelta(hours=2))
    assert round((token.expires_at - datetime.now(UTC)) / timedelta(hours=1)) == 2
    assert token.path not in repr(token)
    cases = [(token.path, SHOP, SHOP), (token.path, "https://other.example", None), (PATH, SHOP, None)]
    for path, origin, allowed in cases:
        with follow(node, path, f"Origin: {origin}") as response:
            assert response.headers["Access-Control-Allow-Origin"] == allowed
            read_first(response)
    with follow(node, token.path, f"Origin: {SHOP}", method="OPTIONS") as response:
        assert "Last-Event-ID" in response.headers["Access-Control-Allow-Headers"]
    node.start(chat, id="b")
    with follow(node, token.path.replace("/a/", "/b/")) as response:
        assert response.status == 401
    with pytest.raises(flotilla.InvalidInput):
        run.stream_token(expires=timedelta(days=2))


def test_a_revocation_cuts_the_open_connection_and_spares_later_tokens(node, run) -> None:
    path = run.stream_token().path
    with follow(node, path) as response:
        read_first(response)
        (key,) = node.request("GET", "/v1/tokens")["tokens"]
        assert key["name"] == "stream-tokens"
        node.request("DELETE", f"/v1/tokens/{key['id']}")
        run.signal(go, True)
        with pytest.raises(http.client.IncompleteRead) as cut:
            response.read()
    assert fields(cut.value.partial) == []
    with follow(node, run.stream_token().path) as response:
        assert fields(response.read()) == ["0", "1", "2"]
    with follow(node, path) as response:
        assert response.status == 401
