"""Completes the outputs that LangChain parses or redacts in workflow code."""

import functools
import importlib.util
import operator
from collections.abc import AsyncIterator
from typing import Any, NoReturn

from langchain_core.messages import AIMessage
from langchain_core.output_parsers import (
    BaseCumulativeTransformOutputParser,
    BaseGenerationOutputParser,
    BaseOutputParser,
)
from langchain_core.runnables.config import ensure_config
from langgraph.types import Command

from .._converters import converter
from .._execution import in_workflow
from ..errors import Unencodable
from ._events import emit_text
from ._langgraph_messages import replaced
from ._langgraph_nodes import once
from ._langgraph_streams import is_hidden, node_answers
from ._outputs import defaults_of, parsed, restored
from ._replay import digest


async def with_defaults(value: Any, source: Any) -> Any:
    """Returns what was parsed from a message or a text. It stays the same when its node runs again."""
    if isinstance(value, str | None):
        return value
    if calls := [each["args"] for each in getattr(source, "tool_calls", ())]:
        named = (each["args"] for each in source.tool_calls if each["name"] == type(value).__name__)
        given = calls if isinstance(value, list) else next(named, calls[0])
    else:
        given = parsed(str(getattr(source, "text", source)))
    return restored(value, await once(ensure_config(), "defaults", digest(given), lambda: defaults_of(value, given)))


def _parser(method: Any) -> Any:
    @functools.wraps(method)
    async def ainvoke(self: object, input: object, *args: Any, **kwargs: Any) -> Any:
        value = await method(self, input, *args, **kwargs)
        return await with_defaults(value, input) if in_workflow() else value

    return ainvoke


def _stream_parser(method: Any) -> Any:
    async def whole(self: Any, input: Any, *args: Any, **kwargs: Any) -> AsyncIterator[Any]:
        """A model yields one whole message in a workflow, in which a streaming parser would miss the tool calls."""
        parts = [each async for each in input]
        if parts:
            value = await self.ainvoke(functools.reduce(operator.add, parts), *args, **kwargs)
            yield self._diff(None, value) if getattr(self, "diff", False) else value

    @functools.wraps(method)
    def atransform(*args: Any, **kwargs: Any) -> Any:
        return (whole if in_workflow() else method)(*args, **kwargs)

    return atransform


class _SortedSet(set[object]):
    """Has the same text in each process."""

    def __repr__(self) -> str:
        return "{" + ", ".join(sorted(map(repr, self))) + "}" if self else "set()"


def _model_node(function: Any) -> Any:
    @functools.wraps(function)
    async def node(*args: Any, **kwargs: Any) -> Any:
        node_answers.set(is_withheld := dict[object, bool]())
        commands = await function(*args, **kwargs)
        if not in_workflow():
            return commands
        update = commands[0].update
        answers = [each for each in update.get("messages", ()) if isinstance(each, AIMessage)]
        for each in answers if not is_hidden(ensure_config()) else ():
            # Middleware may have built a new message from the answers.
            if is_withheld.get(each.id, bool(is_withheld) and all(is_withheld.values())):
                await emit_text(str(each.text))
        if (value := update.get("structured_response")) is not None:
            before = str(value)
            update["structured_response"] = value = await with_defaults(value, answers[-1] if answers else "")
            # The next request holds this message.
            for each in update["messages"]:
                if each.content == f"Returning structured response: {before}":
                    stable = replaced(value, lambda part: type(part) is set, _SortedSet, skips=())
                    each.content = f"Returning structured response: {stable}"
        return commands

    return node


def _refuse_command(_: object) -> NoReturn:
    """A `Command` would come back as a dict, whose keys LangGraph ignores."""
    raise Unencodable("only a step that is itself a node can return a Command; build the Command in the node")


def _name_schemas(spec: Any) -> None:
    """LangChain draws the tool's name for a schema without a title, so that another process would not know it."""
    create = spec.__init__

    def create_named(self: Any, schema: Any, *, name: str | None = None, **options: Any) -> None:
        create(self, schema, name=name, **options)
        if not name and self.name.startswith("response_format_") and self.name != self.json_schema.get("title"):
            self.name = f"response_format_{digest(self.json_schema)[:4]}"

    spec.__init__ = create_named


def install() -> None:
    """Sets the hooks."""
    converter(Command, encode=_refuse_command, decode=_refuse_command)
    for kind in BaseOutputParser, BaseGenerationOutputParser:
        kind.ainvoke = _parser(kind.ainvoke)  # type: ignore[method-assign]
    cumulative = BaseCumulativeTransformOutputParser
    cumulative.atransform = _stream_parser(cumulative.atransform)  # type: ignore[method-assign]
    if importlib.util.find_spec("langchain"):
        factory = vars(importlib.import_module("langchain.agents.factory"))
        plain = factory["RunnableCallable"]

        def runnable(func: Any, afunc: Any = None, **options: Any) -> Any:
            is_model = getattr(afunc, "__name__", None) == "amodel_node"
            return plain(func, _model_node(afunc) if is_model else afunc, **options)

        factory["RunnableCallable"] = runnable
        _name_schemas(vars(importlib.import_module("langchain.agents.structured_output"))["_SchemaSpec"])
