"""An OpenAI-compatible model on loopback. The last user message is its script.

A script has rounds that `;` separates. A round names the tools to call at once. The answer then lists their results.
"""

import contextlib
import json
import re
import socket
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class ModelServer(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/v1"
        self.reset()

    def reset(self) -> None:
        self.requests: list[dict[str, Any]] = []
        #: The statuses and headers of the next responses.
        self.failures: list[tuple[int, dict[str, str]]] = []
        #: The next messages and their finish reasons, in place of the script's.
        self.replies: list[tuple[dict[str, Any], str]] = []
        #: The next outputs of the Responses API.
        self.outputs: list[list[dict[str, Any]]] = []
        #: The number of streams that end before their first chunk.
        self.empty = 0
        #: The number of streams that end cleanly, but without a finish reason.
        self.unfinished = 0
        #: The last bytes of those streams.
        self.tail = b""
        #: Where the usage is repeated: in "each" chunk, or in one without choices at the "start" or the "end".
        self.repeats_usage = ""
        #: Whether each chunk follows a `null` as a keep-alive.
        self.sends_null = False
        #: The error codes with which the next streams of the Responses API fail.
        self.codes: list[str] = []
        #: The next streamed answer stops after its first word, until the client goes away.
        self.stalls = False
        #: The connection of that answer.
        self.stalled: socket.socket | None = None


def call_of(name: str, arguments: str) -> dict[str, Any]:
    function = {"name": name, "arguments": arguments}
    return {"tool_calls": [{"index": 0, "id": "call", "type": "function", "function": function}]}


def _text(content: Any) -> str:
    return content if isinstance(content, str) else "".join(part["text"] for part in content)


def _reply(request: dict[str, Any]) -> dict[str, Any]:
    messages = request["messages"]
    start = max(index for index, each in enumerate(messages) if each["role"] == "user")
    rounds = _text(messages[start]["content"]).split(";")
    rounds = rounds[sum(each["role"] == "assistant" for each in messages[start:]) :]
    tools = {each["function"]["name"]: each["function"]["parameters"] for each in request.get("tools", [])}
    calls = [
        {"name": name, "arguments": json.dumps(dict.fromkeys(tools[name].get("properties", ()), "A1"))}
        for name in (rounds[0].split() if rounds else [])
        if name in tools
    ]
    if calls:
        numbered = enumerate(calls)
        return {
            "tool_calls": [{"index": n, "id": uuid.uuid4().hex, "type": "function", "function": f} for n, f in numbered]
        }
    if request.get("response_format"):
        return {"content": '{"order": "A1"}'}
    return {
        "content": "Done: " + ", ".join(_text(each["content"]) for each in messages[start:] if each["role"] == "tool")
    }


class _Handler(BaseHTTPRequestHandler):
    server: ModelServer

    def log_message(self, *arguments: object) -> None:
        pass

    def _begin(self, status: int, kind: str, headers: dict[str, str]) -> None:
        self.send_response(status)
        for name, value in (headers | {"Content-Type": kind}).items():
            self.send_header(name, value)
        self.end_headers()

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.requests.append(request)
        with contextlib.suppress(ConnectionError):
            if self.server.failures:
                status, headers = self.server.failures.pop(0)
                # The client library's own retries would hide those under test.
                self._begin(status, "application/json", headers | {"x-should-retry": "false"})
                self.wfile.write(b'{"error": {"message": "no"}}')
            elif self.server.empty:
                self.server.empty -= 1
                self._begin(200, "text/event-stream", {})
            elif self.server.replies:
                self._answer(request, *self.server.replies.pop(0))
            elif self.path.endswith("/responses"):
                self._respond(request)
            else:
                self._answer(request, _reply(request))

    def _respond(self, request: dict[str, Any]) -> None:
        """The Responses API reasons and calls the first tool, and then answers with its result."""
        last, common = request["input"][-1], {"id": "item", "status": "completed"}
        events: list[dict[str, Any]] = []
        if self.server.outputs:
            output = self.server.outputs.pop(0)
        elif "output" in last or not request.get("tools"):
            last = {"output": "Done: "} | last
            text = {"type": "output_text", "text": last["output"], "annotations": []}
            output = [common | {"type": "message", "role": "assistant", "content": [text]}]
            events.append({"type": "response.output_text.delta", "delta": last["output"]})
        else:
            call = {"type": "function_call", "name": request["tools"][0]["name"], "arguments": "{}", "call_id": "call"}
            output = [{"type": "reasoning", "id": "thought", "summary": [], "encrypted_content": "x"}, common | call]
        response = {"id": "response", "object": "response", "status": "completed", "output": output}
        response |= {"created_at": 1, "model": request["model"]}
        if not request.get("stream"):
            self._begin(200, "application/json", {})
            self.wfile.write(json.dumps(response).encode())
            return
        self._begin(200, "text/event-stream", {})
        events.insert(0, {"type": "response.created", "response": response | {"status": "in_progress", "output": []}})
        if self.server.unfinished:
            self.server.unfinished -= 1
        elif self.server.codes:
            failure = {"status": "failed", "error": {"code": self.server.codes.pop(0), "message": "no"}}
            events.append({"type": "response.failed", "response": response | failure})
        else:
            events.append({"type": "response.completed", "response": response})
        for number, event in enumerate(events):
            place = {"sequence_number": number, "item_id": "item", "output_index": 0, "content_index": 0}
            self.wfile.write(f"data: {json.dumps(event | place)}\n\n".encode())

    def _answer(self, request: dict[str, Any], reply: dict[str, Any], reason: str = "") -> None:
        head = {"id": uuid.uuid4().hex, "created": 1, "model": request["model"]}
        usage = {"usage": {"prompt_tokens": 2, "completion_tokens": 1, "total_tokens": 3}}
        end = {"index": 0, "finish_reason": reason or ("stop" if "content" in reply else "tool_calls")}
        if not request.get("stream"):
            self._begin(200, "application/json", {})
            choice = end | {"message": {"role": "assistant", "content": None} | reply}
            self.wfile.write(json.dumps(head | usage | {"object": "chat.completion", "choices": [choice]}).encode())
            return

        def send(choice: dict[str, Any], **more: object) -> None:
            chunk = head | more | {"object": "chat.completion.chunk", "choices": [choice]}
            chunk |= usage if self.server.repeats_usage == "each" else {}
            self.wfile.write(b"data: null\n\n" if self.server.sends_null else b"")
            self.wfile.write(f"data: {json.dumps(chunk)}\n\n".encode())

        def repeat_usage(place: str) -> None:
            if self.server.repeats_usage == place:
                chunk = head | usage | {"object": "chat.completion.chunk", "choices": []}
                self.wfile.write(f"data: {json.dumps(chunk)}\n\n".encode())

        stalls = self.server.stalls and "content" in reply
        if stalls:
            self.server.stalls, self.server.stalled = False, self.connection
        # The length lets the client tell a lost connection from the end of the answer.
        self._begin(200, "text/event-stream", {"Content-Length": "1000000"} if stalls else {})
        repeat_usage("start")
        calls = [{"tool_calls": [each]} for each in reply.get("tool_calls", ())]
        for part in [{}] if "content" in reply else calls or [reply]:
            send({"index": 0, "delta": {"role": "assistant"} | part})
        for word in re.findall(r"\S*?[\ud800-\udbff]|\S+\s*", reply.get("content", "")):
            send({"index": 0, "delta": {"content": word}})
            if stalls:
                self.rfile.read()
                return
        if self.server.unfinished:
            self.server.unfinished -= 1
            self.wfile.write(self.server.tail)
            return
        send(end | {"delta": {}}, **usage if request.get("stream_options", {}).get("include_usage") else {})
        repeat_usage("end")
        self.wfile.write(b"data: [DONE]\n\n")
