"""Finds a model whose own code a streamed request would bypass. A plain run of an agent does not stream."""

_FRAMEWORKS = ("pydantic_ai.", "agents.models.", "agents.extensions.", "langchain")


def overrides_only_plain(model: object, plain: set[str], streamed: set[str]) -> bool:
    """Whether the application has replaced a `plain` method, and none of the `streamed` ones along with it."""
    own = [each for each in type(model).__mro__ if not each.__module__.startswith(_FRAMEWORKS)]
    names = [getattr(each, "__dict__", {}).keys() for each in (model, *own)]
    return any(plain & each and not streamed & each for each in names)
