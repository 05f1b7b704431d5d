"""Keeps the objects that a step's result shares with its input, or has in two places. Later code may edit one."""

from collections.abc import Callable
from typing import Any

from ._aliases import Aliases, all_parts_of, fill, first_difference, is_mutable, parts_of
from ._merges import is_equal

#: Begins the paths in a result. No argument has this name.
_RESULT = "="


def _never(value: object) -> bool:
    return False


def _is_same(source: object, value: object) -> bool:
    if type(source) is not type(value) or not is_equal(source, value):
        return False
    # Either side may lack a class or a time zone. LangChain's own class of text is no difference.
    return not (first_difference(source, value, "value") or first_difference(value, source, "value"))


def links_in(result: object, given: dict[str, Any], skips: Callable[[object], bool] = _never) -> dict[str, str]:
    """Returns the path of an earlier place for each path in a result that has a shared object."""
    sources, links = {id(each): path for path, each in Aliases(given).places()}, dict[str, str]()

    def visit(value: object, path: str) -> None:
        if parts_of(value) is not None and is_mutable(value) and sources.setdefault(id(value), path) != path:
            links[path] = sources[id(value)]
            return
        for key, item in all_parts_of(value).items():
            if not skips(item):
                visit(item, f"{path}/{key!r}")

    if not skips(result):
        visit(result, _RESULT)
    return links


def with_links(
    result: object, links: dict[str, str], given: dict[str, Any], skips: Callable[[object], bool] = _never
) -> Any:
    """Puts the shared objects into a restored result, except those that a deploy or parallel code has changed."""
    if not links:
        return result
    objects = dict(Aliases(given).places())

    def visit(value: object, path: str) -> object:
        if path in links and _is_same(source := objects.get(links[path]), value):
            return source
        parts = {} if skips(value) else all_parts_of(value)
        new = {key: visit(item, f"{path}/{key!r}") for key, item in parts.items()}
        objects[path] = value if all(new[key] is parts[key] for key in parts) else fill(value, new, value)
        return objects[path]

    return visit(result, _RESULT)
