"""Finds what a step may read from its graph or its chain. Its arguments may be equal for all customers."""

import dis
import functools
import inspect
import itertools
import re
import types
from typing import Any
from uuid import UUID

from .._decoding import parse
from ._changing_ids import ChangingID
from ._langgraph_configs import settings_of
from ._members import encoded_members, is_client, public_members
from ._subjects import SECRET, decisive, is_id, subject_of

_READERS = frozenset({"get_runtime", "get_config", "ensure_config"})
_INJECTED = frozenset({"runtime", "config"})
_CONSTRUCTORS = ("__new__", "__init__", "__post_init__")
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


@functools.lru_cache(maxsize=1024)
def _assigned(code: types.CodeType) -> frozenset[str]:
    """Returns the attributes that a function's source assigns."""
    inner = [_assigned(each) for each in code.co_consts if isinstance(each, types.CodeType)]
    return frozenset(each.argval for each in dis.get_instructions(code) if each.opname == "STORE_ATTR").union(*inner)


def _variable_in(instruction: dis.Instruction) -> str | None:
    """Returns the local variable that an instruction loads last. From Python 3.13 on, one may name two."""
    if "LOAD_FAST" not in instruction.opname:
        return None
    return str(instruction.argval[-1] if isinstance(instruction.argval, tuple) else instruction.argval)


@functools.lru_cache(maxsize=1024)
def _copied(code: types.CodeType) -> frozenset[str]:
    """Returns the attributes that a function reads from one object, and assigns only to another in a variable."""
    pairs = [*itertools.pairwise(dis.get_instructions(code))]
    stored, loaded = (
        {(_variable_in(owner), each.argval) for owner, each in pairs if each.opname == operation}
        for operation in ("STORE_ATTR", "LOAD_ATTR")
    )
    changed = {name for variable, name in stored if variable is None}
    return frozenset({name for _, name in stored} & {name for _, name in loaded - stored} - changed)


@functools.lru_cache(maxsize=1024)
def _assigned_by_methods(kind: type) -> frozenset[str]:
    """Returns the attributes that may change after an object's construction."""
    members = [item for base in kind.__mro__ for name, item in vars(base).items() if name not in _CONSTRUCTORS]
    methods = [inspect.unwrap(each) for each in members if inspect.isfunction(each)]
    return frozenset[str]().union(*(_assigned(each.__code__) for each in methods if inspect.isfunction(each)))


def _lasting_members(shared: object, code: types.CodeType) -> dict[str, object]:
    """Returns those that a step names. A replay does not restore a shared object, so its counters must not count."""
    kind: type = type(shared)
    names = _words(code) - (_assigned(code) - _copied(code)) - _assigned_by_methods(kind)
    members = public_members(shared).items()
    return {name: item for name, item in members if name in names and (not isinstance(item, int) or is_id(name))}


def data_of(config: Any) -> dict[str, bytes]:
    """Returns the application's settings and metadata in a config."""
    metadata = {k: v for k, v in (config.get("metadata") or {}).items() if not str(k).startswith(_FRAMEWORK)}
    return encoded_members(metadata) | (settings_of(config) if config.get("configurable") else {})


def owner_of(context: object, config: Any) -> dict[str, str]:
    """Returns the digests of the IDs that may name a customer."""
    ids = subject_of(context, data_of(config), _DIGITS)
    return {path: ids[path] for path in decisive(ids) if not _MACHINE.search(path)}


def reading_code(function: Any, is_node: bool) -> types.CodeType | None:
    """Returns a function's code if it gets the context or the config."""
    while isinstance(function := inspect.unwrap(function), functools.partial):
        function = function.func
    code: types.CodeType | None = getattr(function, "__code__", None)
    if code is None:
        return None
    parameters = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount] if is_node else ()
    return None if _READERS.isdisjoint(_words(code)) and _INJECTED.isdisjoint(parameters) else code


def named_values(code: types.CodeType, context: object, config: Any) -> tuple[dict[str, object], list[ChangingID]]:
    """Returns the texts and numbers that a step's source reads, and the IDs that may change. Others may be caches."""
    words = _words(code)
    data = {name: item for name, item in data_of(config).items() if name in words}
    # A fingerprint has only the class of an object without JSON.
    objects = {f"{k}.": v for k, v in (config.get("configurable") or {}).items() if k in words and k not in data}
    if is_client(context):
        objects[""] = context
    else:
        data |= encoded_members({name: item for name, item in public_members(context).items() if name in words})
    changing = []
    for prefix, shared in objects.items():
        lasting = _lasting_members(shared, code)
        data |= encoded_members({f"{prefix}{name}": item for name, item in lasting.items()})
        for name, item in public_members(shared).items():
            if name in words and name not in lasting and is_id(name) and isinstance(item, str | int | UUID):
                changing.append(ChangingID(shared, f"{prefix}{name}", item))
    values = {name: parse(item) for name, item in data.items()}
    named = {name: item for name, item in values.items() if isinstance(item, str | int) and not SECRET.search(name)}
    return dict(named), [each for each in changing if not SECRET.search(each.path)]
