"""The page's API. A real service checks in each route that its user may act on the chat."""

import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Annotated
from uuid import UUID

from fastapi import Body, FastAPI, Request
from fastapi.exceptions import RequestValidationError
from fastapi.responses import FileResponse, JSONResponse
from fastapi.staticfiles import StaticFiles

import flotilla
from flotilla.agents import answer

from .conversation import questions, shown, support_chat

PAGE = Path(__file__).with_name("page")


def create_app(data: str, origins: list[str]) -> FastAPI:
    node = flotilla.Node([support_chat], data=data, http="127.0.0.1:0", allow_origin=origins, exclusive=True)

    @contextlib.asynccontextmanager
    async def lifespan(app: FastAPI) -> AsyncIterator[None]:
        async with node:
            yield

    app = FastAPI(lifespan=lifespan)
    app.mount("/page", StaticFiles(directory=PAGE))

    @app.get("/")
    async def page() -> FileResponse:
        return FileResponse(PAGE / "index.html")

    @app.put("/chats/{chat}")
    async def open_chat(chat: UUID) -> dict[str, str]:
        """Starts the chat unless it exists, and returns its addresses with a new stream token."""
        run = await node.start(support_chat.bind(), id=f"chat-{chat}")
        token = await run.stream_token()
        return {
            "run": str((await run.describe())["run"]),
            "stream": f"http://{node.http_address}{token.path}?stream={shown.name}&details=1",
            "dashboard": f"http://{node.http_address}/#/run/{run.id}",
        }

    @app.get("/chats/{chat}/status")
    async def status(chat: UUID) -> str:
        """A paused run emits nothing, so the page has to ask."""
        return str((await node.get_run(f"chat-{chat}").describe())["status"])

    @app.put("/chats/{chat}/questions/{id}")
    async def ask(chat: UUID, id: UUID, text: Annotated[str, Body(embed=True, min_length=1, max_length=4000)]) -> None:
        """Delivers a question once, even if the page repeats the request."""
        await node.get_run(f"chat-{chat}").signal(questions, text, sender=str(id))

    @app.put("/chats/{chat}/approvals/{id}")
    async def decide(chat: UUID, id: str, approved: Annotated[bool, Body(embed=True)]) -> None:
        await answer(node.get_run(f"chat-{chat}"), id, approved)

    @app.exception_handler(flotilla.NotFound)
    @app.exception_handler(flotilla.AlreadyCompleted)
    @app.exception_handler(flotilla.Conflict)
    @app.exception_handler(flotilla.WrongState)
    async def refuse(request: Request, error: Exception) -> JSONResponse:
        return JSONResponse({"detail": str(error)}, 404 if isinstance(error, flotilla.NotFound) else 409)

    @app.exception_handler(flotilla.Unavailable)
    @app.exception_handler(flotilla.Overloaded)
    @app.exception_handler(flotilla.Stopped)
    async def postpone(request: Request, error: Exception) -> JSONResponse:
        return JSONResponse({"detail": str(error)}, 503)

    @app.exception_handler(RequestValidationError)
    async def reject(request: Request, error: RequestValidationError) -> JSONResponse:
        # FastAPI's own answer repeats the input, and cannot encode a lone surrogate.
        return JSONResponse({"detail": error.errors()[0]["msg"]}, 422)

    return app
