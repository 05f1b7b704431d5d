"""Makes a plain request where pydantic-ai would treat a streamed one differently."""

import contextlib
from collections.abc import AsyncIterator
from typing import Any

from pydantic_ai.durable_exec import _base
from pydantic_ai.models import CompletedStreamedResponse
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.wrapper import WrapperModel

from .._attempts import current_step
from ._calls import is_in_agent_step
from ._overrides import overrides_only_plain

_PLAIN = {"request", "_process_response", "validate_completion", "_validate_completion"}
_STREAMED = {"request_stream", "_process_streamed_response", "streamed_response_cls", "_streamed_response_cls"}
_open_stream = vars(_base)["open_durable_unit_stream"]


def _cannot_stream(model: Any, settings: Any) -> bool:
    if overrides_only_plain(model, _PLAIN, _STREAMED):
        return True
    if isinstance(model, FallbackModel):
        rules = model._predicates
        judges = rules.response_handlers or rules.content_filter or rules.output_token_limit
        # It does not fall back from a stream that breaks off. Only a stream has this timeout.
        is_timed = any(
            "first_event_timeout" in (each or {}) for each in (settings, *(m.settings for m in model.models))
        )
        if judges or rules.empty_error_response or (current_step().attempt > 1 and not is_timed):
            return True
        return any(_cannot_stream(each, settings) for each in model.models)
    if isinstance(model, FunctionModel):
        return model.stream_function is None
    return isinstance(model, WrapperModel) and _cannot_stream(model.wrapped, settings)


@contextlib.asynccontextmanager
async def _open(model: Any, messages: Any, settings: Any, parameters: Any, ctx: Any) -> AsyncIterator[Any]:
    if is_in_agent_step() and _cannot_stream(model, settings):
        response = await model.request(messages, settings, parameters)
        yield CompletedStreamedResponse(response, model_request_parameters=parameters, replay_events=True)
    else:
        async with _open_stream(model, messages, settings, parameters, ctx) as stream:
            yield stream


def install() -> None:
    """Sets the hook."""
    vars(_base)["open_durable_unit_stream"] = _open
