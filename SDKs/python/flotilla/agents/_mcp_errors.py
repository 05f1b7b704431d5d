"""Tells a lost answer of an MCP server from the error of its tool. The frameworks give both to the model."""

from collections.abc import Iterator

from .._attempts import current_step
from .._nested_keys import nested_call
from ._agent_runs import interrupted
from ._calls import Options, ending_step

#: An unknown method and invalid parameters prove that the tool has not started.
_REFUSALS = (-32601, -32602)
#: The codes of JSON-RPC, and the one with which version 1 of the MCP SDK times out. Others are the application's.
_RESERVED, _TIMEOUT = range(-32768, -31999), 408
_FRAMEWORKS = ("pydantic_ai", "langchain", "langgraph")


def _is_answer(problem: BaseException) -> bool:
    if isinstance(code := getattr(getattr(problem, "error", problem), "code", None), int):
        return code in _REFUSALS or not (code in _RESERVED or code == _TIMEOUT)
    return any(kind.__name__ == "ToolError" for kind in type(problem).__mro__)


def _leaves(problem: BaseException) -> Iterator[BaseException]:
    if isinstance(problem, BaseExceptionGroup):
        for each in problem.exceptions:
            yield from _leaves(each)
    elif not type(problem).__module__.startswith(_FRAMEWORKS):
        yield problem
    elif problem.__cause__ is not None:
        yield from _leaves(problem.__cause__)


def lost_answer(problem: Exception) -> BaseException | None:
    """Returns the part of an MCP call's error that leaves open whether the tool has run."""
    return next((each for each in _leaves(problem) if not _is_answer(each)), None)


def check_answered(problem: Exception, name: str, options: Options) -> None:
    """In a step: takes the error of an MCP call, and raises another one if the model must not get it."""
    if (lost := lost_answer(problem)) is None:
        return
    if options.at_most_once:
        raise ending_step(interrupted(name)) from problem
    # The tool of a delegate has no attempts of its own.
    retry = options.retry if nested_call.get() is None else None
    if retry and retry._allows(lost) and (retry.attempts is None or current_step().attempt < retry.attempts):
        raise lost from None
