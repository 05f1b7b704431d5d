"""Finds what a step may read from its graph or its chain. Its arguments may be equal for all customers."""

import functools
import inspect
import re
import types
from typing import Any

from .._decoding import parse
from ._langgraph_configs import settings_of
from ._members import encoded_members, public_members
from ._subjects import SECRET, decisive, subject_of

_READERS = frozenset({"get_runtime", "get_config", "ensure_config"})
_INJECTED = frozenset({"runtime", "config"})
#: Begin the keys of the metadata that LangChain and LangGraph add.
_FRAMEWORK = ("langgraph_", "ls_", "lc_", "checkpoint_")
#: Matches the IDs that a failover changes.
_MACHINE = re.compile(r"(^|[._])(host|worker|pod|instance|node|process)")
#: A fingerprint is salted if the history is encrypted, so it can hold whole digests.
_DIGITS = 16


@functools.lru_cache(maxsize=1024)
def _words(code: types.CodeType) -> frozenset[str]:
    """Returns the names and the texts in a function's source."""
    inner = [_words(each) for each in code.co_consts if isinstance(each, types.CodeType)]
    return frozenset(code.co_names).union([each for each in code.co_consts if isinstance(each, str)], *inner)


def data_of(config: Any) -> dict[str, bytes]:
    """Returns the application's settings and metadata in a config."""
    metadata = {k: v for k, v in (config.get("metadata") or {}).items() if not str(k).startswith(_FRAMEWORK)}
    return encoded_members(metadata) | (settings_of(config) if config.get("configurable") else {})


def owner_of(context: object, config: Any) -> dict[str, str]:
    """Returns the digests of the IDs that may name a customer."""
    ids = subject_of(context, data_of(config), _DIGITS)
    return {path: ids[path] for path in decisive(ids) if not _MACHINE.search(path)}


def named_values(function: Any, context: object, config: Any, is_node: bool) -> dict[str, object]:
    """Returns the texts and numbers that a function's own source reads. Larger values may be caches."""
    while isinstance(function := inspect.unwrap(function), functools.partial):
        function = function.func
    if (code := getattr(function, "__code__", None)) is None:
        return {}
    parameters = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount] if is_node else ()
    if _READERS.isdisjoint(words := _words(code)) and _INJECTED.isdisjoint(parameters):
        return {}
    data = {name: item for name, item in data_of(config).items() if name in words}
    # A fingerprint has only the class of an object without JSON.
    objects = {f"{k}.": v for k, v in (config.get("configurable") or {}).items() if k in words and k not in data}
    for path, holder in (objects | {"": context}).items():
        data |= encoded_members({path + k: v for k, v in public_members(holder).items() if k in words})
    values = {name: parse(item) for name, item in data.items()}
    return {name: item for name, item in values.items() if isinstance(item, str | int) and not SECRET.search(name)}
