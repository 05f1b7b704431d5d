"""Serves a support chat whose conversations survive a crash. Without options, it talks to a scripted model."""

import argparse
import contextlib
import os
import socket

import uvicorn


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m support_chat", description=__doc__)
    parser.add_argument("--port", type=int, default=8000, help="the page's port, or 0 for any (default: 8000)")
    parser.add_argument("--data", default="data", help="the directory for the conversations (default: data)")
    parser.add_argument("--base-url", help="an OpenAI-compatible address, which gets $OPENAI_API_KEY")
    parser.add_argument("--model", help="the name of a model at that address")
    options = parser.parse_args()
    if bool(options.base_url) != bool(options.model):
        parser.error("--base-url and --model need each other")

    # The socket listens before the node opens, because an interrupted run calls the mock at once.
    try:
        listener = socket.create_server(("127.0.0.1", options.port))
    except (OSError, OverflowError) as error:
        parser.error(f"choose another --port: {error}")
    port = listener.getsockname()[1]
    url = f"http://127.0.0.1:{port}"
    os.environ.update(OPENAI_BASE_URL=options.base_url or f"{url}/mock", SUPPORT_MODEL=options.model or "mock")
    os.environ.setdefault("OPENAI_API_KEY", "unused")

    # The agent reads these variables when it is imported.
    from . import mock_model, web

    app = web.create_app(options.data, origins=[url, f"http://localhost:{port}"])
    if not options.base_url:
        app.include_router(mock_model.router, prefix="/mock")
    print(f"Open {url}\nCrash it with: kill -9 {os.getpid()}", flush=True)
    with contextlib.suppress(KeyboardInterrupt):
        uvicorn.Server(uvicorn.Config(app, log_level="warning")).run([listener])


if __name__ == "__main__":
    main()
