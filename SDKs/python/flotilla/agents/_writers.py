"""Finds the tools that may change their context. Parallel copies would all pass a check of one budget.

A wrong guess only costs parallelism. So every use of the context, or of a mutable part of it, counts as a change unless
it is listed here as harmless. The search need not track a part any further, because no harmless use passes one on.
"""

import ast
import asyncio
import collections
import dataclasses
import enum
import functools
import inspect
import itertools
import random
import sys
import types
from collections.abc import Callable, Collection
from contextvars import copy_context
from typing import Any

from .._steps import Step
from ._aliases import attributes_of, containers_of, is_mutable, parts_of
from ._context_locks import Access
from ._helpers import refers_to
from ._members import all_members, encoded_members, is_client, public_members
from ._merges import MISSING
from ._outlines import is_of_application, is_plain_data
from ._shared_locks import Lock
from ._sources import (
    attribute_of,
    free_value,
    holders_of,
    is_declared_single,
    opens_arguments,
    package_of,
    parameters_of,
    source_of,
)

#: The attributes and keywords under which the frameworks pass a context.
_HOLDERS = ("deps", "context")
_FRAMEWORKS = ("agents", "flotilla", "langchain_core", "langgraph", "pydantic_ai")
#: These functions and methods return nothing that is a part of their argument.
_READERS = frozenset(
    {"all", "any", "asdict", "bool", "count", "deepcopy", "dumps", "hasattr", "index", "isinstance"}
    | {"keys", "len", "model_dump", "model_dump_json", "print", "repr", "str", "type"}
    | {"debug", "error", "exception", "info", "warning"}
)
#: These do so if their argument has only immutable items.
_FLAT_READERS = frozenset(
    {"copy", "dict", "enumerate", "frozenset", "get", "items", "list", "max", "min", "set", "sorted", "sum", "tuple"}
    | {"values", "zip"}
)
_HTTP_METHODS = frozenset({"create", "delete", "get", "patch", "post", "put", "request", "stream"})
_HTTP_KEYWORDS = frozenset({"cookies", "headers", "json", "params"})
#: Each takes an object of a call, and whether that call gets the context. If it is an agent that will share the
#: context, they return the functions of its tools.
tool_finders: list[Callable[[Any, bool], list[object]]] = []


class _Kind(enum.Enum):
    OTHER = 0
    #: The framework's object.
    HOLDER = 1
    #: The context or a mutable part of it. None stands for what an earlier call may put there.
    PART = 2


@dataclasses.dataclass(frozen=True, eq=False)
class _Value:
    """That of an expression. None stands for an unknown one."""

    value: Any = None
    kind: _Kind = _Kind.OTHER

    @functools.cached_property
    def is_flat(self) -> bool:
        """Whether it is a collection of immutable values. An earlier call may fill an empty one, or replace None."""
        items = self.value.values() if isinstance(self.value, dict) else self.value
        is_filled = type(self.value) in (dict, list, set) and bool(items)
        return is_filled and all(each is not None and _is_immutable(each) for each in items)


_UNKNOWN, _HOLDER = _Value(), _Value(kind=_Kind.HOLDER)


def _is_immutable(value: object) -> bool:
    if (parts := parts_of(value)) is None:
        return type(value).__hash__ is not None
    return not is_mutable(value) and all(map(_is_immutable, parts.values()))


class _Search:
    """Follows a context through a tool, the application's functions that it calls, and its delegates."""

    def __init__(self, tool: object, context: object, holders: Collection[str] = _HOLDERS) -> None:
        self.context, self.holders, self._seen = _Value(context, _Kind.PART), holders, set[object]()
        self._packages = {
            package_of(tool.func if isinstance(tool, functools.partial) else tool),
            package_of(type(context)),
        } - sys.stdlib_module_names
        self._parts: dict[tuple[int, object], _Value] = {}
        self.writes = self.appends = self.reads = False
        #: The members that it takes from the context itself.
        self.used = set[object]()

    def _is_shared(self, member: object) -> bool:
        """Whether a member counts as a client. A tool gets a copy of any container in a graph's state."""
        is_copied = self.holders is not _HOLDERS and parts_of(member) is not None
        return not is_copied and not encoded_members({"": member}) and not is_plain_data(member)

    def is_own(self, declared: object) -> bool:
        """Whether a function is the application's. Frameworks are too large to search."""
        return is_of_application(declared) or package_of(declared) in self._packages

    def visit_tool(self, tool: object) -> None:
        """The tools of libraries, such as those of MCP servers, do not know the application's context."""
        if not self.visit(tool, [], {}, 0) and (tool is None or self.is_own(tool)):
            self.writes = True

    def visit(self, function: Any, given: list[_Value], named: dict[str, _Value], depth: int) -> bool:
        """Returns whether it has followed all arguments. A tool has the depth 0."""
        while isinstance(function, functools.partial):
            rest, gap = iter(given), getattr(functools, "Placeholder", MISSING)
            bound = [next(rest, _Value(None)) if each is gap else _Value(each) for each in function.args]
            function, given = function.func, [*bound, *rest]
        if inspect.isfunction(attribute_of(type(function), "__call__")) and not hasattr(function, "__wrapped__"):
            function = function.__call__
        if inspect.ismethod(function):
            function, given = function.__func__, [_Value(function.__self__), *given]
        inner = function.function if isinstance(function, Step) else getattr(function, "__wrapped__", None)
        # `singledispatch` chooses among functions.
        is_followed = inner is not None and self.visit(inner, given, named, depth) and not hasattr(function, "registry")
        if not inspect.isfunction(function) or not self.is_own(function):
            return is_followed
        code = function.__code__
        names = dict(zip(code.co_varnames[: code.co_argcount], given, strict=False)) | named
        names |= dict.fromkeys(holders_of(function, len(given)) if depth == 0 else (), _HOLDER)
        if (key := (function, *((name, id(each.value), each.kind) for name, each in names.items()))) not in self._seen:
            self._seen.add(key)
            _Body(self, function, names, depth).search()
        unnamed = [*given[code.co_argcount :], *(named[name] for name in named if name not in parameters_of(code))]
        is_named = all(each.kind is _Kind.OTHER for each in unnamed)
        is_followed &= not opens_arguments(code) or (is_named and depth > 0)
        return is_followed or (inner is None and is_named and bool(source_of(code).parents))

    def part(self, owner: _Value, name: object) -> _Value:
        """Returns a member or an item of a part."""
        if (key := (id(owner.value), name)) not in self._parts:
            is_root = owner.value is self.context.value
            members = all_members(owner.value) if is_root else parts_of(owner.value) or {}
            self.used |= {name} if is_root else set()
            value = members[name] if name in members else getattr(type(owner.value), str(name), None)
            if value is None:
                kind: type = type(owner.value)
                is_shared = is_declared_single(kind, str(name))
            else:
                is_shared = _is_immutable(value) or (is_root and self._is_shared(value))
            self._parts[key] = _Value(value, _Kind.OTHER if is_shared else _Kind.PART)
        return self._parts[key]


class _Body:
    """One function, with what is known of its arguments."""

    def __init__(self, search: _Search, function: Any, names: dict[str, _Value], depth: int) -> None:
        self._search, self._function, self._names, self._depth = search, function, names, depth
        self._source = source_of(function.__code__)

    def search(self) -> None:
        nodes = [each for each in self._source.parents if isinstance(each, ast.expr)]
        stored = [each for each in nodes if isinstance(each, ast.Name) and isinstance(each.ctx, ast.Store)]
        counts = collections.Counter(each.id for each in stored)
        for each in sorted(stored, key=lambda each: (each.lineno, each.col_offset)):
            value = self._value(self._assigned(each)) if self._assigned(each) else _UNKNOWN
            former = self._names.get(each.id, _UNKNOWN)
            if former.kind is not _Kind.OTHER:
                self._search.writes |= value.kind is not _Kind.OTHER and value.value is not former.value
            elif value.kind is not _Kind.OTHER or (counts[each.id] == 1 and each.id not in self._names):
                self._names[each.id] = value
            else:
                self._names[each.id] = _UNKNOWN
        for node in nodes:
            if isinstance(node, ast.Call):
                self._call(node)
            is_read = isinstance(getattr(node, "ctx", ast.Load()), ast.Load) or self._is_augmented(node)
            if is_read and (value := self._value(node)).kind is not _Kind.OTHER and not self._is_harmless(node, value):
                self._search.writes = True

    def _is_augmented(self, node: ast.AST) -> bool:
        return isinstance(node, ast.Name) and isinstance(self._source.parents[node], ast.AugAssign)

    def _assigned(self, target: ast.AST) -> Any:
        """Returns the value of a plain assignment to a local name, or None."""
        match self._source.parents[target]:
            case ast.Assign([_], value) | ast.AnnAssign(value=value) if self._is_local(target):
                return value
        return None

    def _is_local(self, target: ast.AST) -> bool:
        code = self._function.__code__
        return isinstance(target, ast.Name) and target.id in (*code.co_varnames, *code.co_cellvars)

    def _value(self, node: ast.AST) -> _Value:
        match node:
            case ast.Name(name):
                return self._names.get(name) or _Value(free_value(self._function, name))
            case ast.Attribute(inner, name):
                return (
                    self._search.context
                    if name in self._search.holders and self._may_hold(inner)
                    else self._member(self._value(inner), name)
                )
            case ast.Subscript(inner, key) | ast.Call(ast.Attribute(inner, "get"), [key, *_]):
                owner = self._value(inner)
                if owner.kind is _Kind.PART and isinstance(owner.value, dict | list | tuple):
                    has_default = (
                        isinstance(node, ast.Call) and isinstance(node.args[-1], ast.Constant) and node.args[1:]
                    )
                    if isinstance(key, ast.Constant) and not (has_default and owner.is_flat):
                        return self._search.part(owner, key.value)
                    return _UNKNOWN if owner.is_flat else _Value(kind=_Kind.PART)
            case ast.Call(ast.Name("get_runtime") | ast.Attribute(_, "get_runtime")):
                return _HOLDER
            case ast.IfExp(_, first, second) | ast.BoolOp(_, [first, *_, second]):
                return max(self._value(first), self._value(second), key=lambda each: each.kind.value)
        return _UNKNOWN

    def _may_hold(self, node: ast.AST) -> bool:
        """Whether a value may be the framework's object. A tool may get that in a parameter of any type."""
        is_parameter = getattr(node, "id", None) in parameters_of(self._function.__code__) and self._depth == 0
        return self._value(node).kind is _Kind.HOLDER or (is_parameter and self._value(node).kind is _Kind.OTHER)

    def _member(self, owner: _Value, name: str) -> _Value:
        if owner.kind is not _Kind.PART:
            return _UNKNOWN if owner.value is None else _Value(attribute_of(owner.value, name))
        # `_is_harmless` judges methods and properties.
        return _UNKNOWN if self._code_of(owner, name) is not None else self._search.part(owner, name)

    def _code_of(self, owner: _Value, name: str) -> Any:
        """Returns a method of a part, or the getter of a property, or None."""
        found = inspect.getattr_static(type(owner.value), name, None)
        if isinstance(found, property | functools.cached_property):
            return found.fget if isinstance(found, property) else found.func
        is_field = name in attributes_of(owner.value) or isinstance(found, types.MemberDescriptorType)
        return found if not is_field and hasattr(found, "__get__") else None

    def _is_harmless(self, node: ast.AST, value: _Value) -> bool:
        """Judges the use of a part or of the holder."""
        parent, is_root = self._source.parents[node], value.value is self._search.context.value
        match parent:
            case ast.Attribute(_, name, ast.Load()) if value.kind is _Kind.PART:
                if (code := self._code_of(value, name)) is not None:
                    return self._is_harmless_method(parent, value, code)
                return not name.startswith("__")
            case ast.Attribute(_, name, context):
                is_private = is_root and name.startswith("_") and self._code_of(value, name) is None
                return isinstance(context, ast.Load) or is_private
            case ast.Assign([target]) | ast.AnnAssign(target):
                return self._is_local(target)
            case ast.IfExp(_, first, second) | ast.BoolOp(_, [first, second]) if node in (first, second):
                other = self._value(second if node is first else first)
                return other.kind is _Kind.OTHER or other.value is value.value
            case ast.Call(callee) | ast.keyword(callee) if callee is not node:
                # `_call` judges these.
                return True
        self._search.reads = True
        match parent:
            case ast.Subscript(_, _, context):
                is_plain = isinstance(value.value, dict | list | tuple)
                return isinstance(context, ast.Load) and is_plain and not hasattr(value.value, "default_factory")
            case ast.For() | ast.comprehension() | ast.Starred() | ast.BinOp():
                return value.is_flat
            case ast.Dict(keys, values):
                return value.is_flat and keys[values.index(node)] is None  # type: ignore[arg-type]
            case ast.Return():
                return self._depth == 0 and parent in self._source.returns
        tests = (ast.Assert, ast.Compare, ast.Expr, ast.FormattedValue, ast.If, ast.IfExp, ast.UnaryOp, ast.While)
        return isinstance(parent, tests)

    def _is_harmless_method(self, node: ast.Attribute, owner: _Value, code: Any) -> bool:
        call = self._source.parents[node]
        is_called = isinstance(call, ast.Call) and call.func is node
        if isinstance(code, staticmethod | classmethod) and isinstance(call, ast.Call) and is_called:
            method = getattr(type(owner.value), node.attr)
            return self._search.visit(method, *self._arguments(call), self._depth + 1)
        if inspect.isfunction(code) and self._search.is_own(code):
            given, named = self._arguments(call) if is_called else ([], {})  # type: ignore[arg-type]
            # `super()` hides the object.
            is_followed = self._search.visit(code, [owner, *given], named, self._depth + 1)
            is_getter = inspect.getattr_static(type(owner.value), node.attr) is not code
            return is_followed and (is_called or is_getter) and "super" not in code.__code__.co_names
        if is_called and node.attr in ("append", "extend") and isinstance(owner.value, list):
            self._search.appends = True
            return True
        if parts_of(owner.value) is None and not isinstance(owner.value, Collection):
            # A library's object, such as a pool, is the context.
            return is_called
        self._search.reads = True
        is_item = node.attr == "get" and isinstance(owner.value, dict)
        # `get` may return its default.
        has_parts = isinstance(call, ast.Call) and any(self._value(each).kind is _Kind.PART for each in call.args)
        return (
            is_called
            and not has_parts
            and (is_item or node.attr in _READERS or (node.attr in _FLAT_READERS and owner.is_flat))
        )

    def _arguments(self, call: ast.Call) -> tuple[list[_Value], dict[str, _Value]]:
        return [*map(self._value, call.args)], {each.arg or "**": self._value(each.value) for each in call.keywords}

    def _call(self, call: ast.Call) -> None:
        search, (given, named) = self._search, self._arguments(call)
        if named.get("**", _UNKNOWN).is_flat:
            del named["**"]
        parts = [each for each in (*given, *named.values()) if each.kind is not _Kind.OTHER]
        owner = self._value(call.func.value) if isinstance(call.func, ast.Attribute) else _UNKNOWN
        if owner.kind is _Kind.PART and (method := self._code_of(owner, getattr(call.func, "attr", ""))) is not None:
            # `_is_harmless_method` follows the application's methods. A container only keeps or compares a value.
            search.reads |= not search.is_own(method) and any(each.value is not None for each in parts)
            return
        callee = self._value(call.func).value
        if callee is asyncio.to_thread and given:
            callee = given.pop(0).value
        unpacked = itertools.dropwhile(lambda each: not isinstance(each, ast.Starred), call.args)
        if any(self._value(each).kind is not _Kind.OTHER for each in unpacked):
            # The position of that argument is unknown.
            callee = None
        gets_context = any(each.value is search.context.value for each in parts)
        for node in ast.walk(call):
            agent = self._value(node).value if isinstance(node, ast.Name | ast.Attribute) else None
            for tool in (each for find in tool_finders for each in find(agent, gets_context)):
                search.visit_tool(tool)
        # A helper without such an argument may still find the context, as through `get_runtime`.
        is_near = self._depth == 0 or getattr(callee, "__module__", "") == self._function.__module__
        if (parts or is_near) and not search.visit(callee, given, named, self._depth + 1) and parts:
            search.reads |= any(each.value is not search.context.value for each in parts) or not named
            search.writes |= not all(
                self._only_reads(call, callee, place, each) for place, each in (*enumerate(given), *named.items())
            )

    def _only_reads(self, call: ast.Call, callee: Any, place: object, argument: _Value) -> bool:
        """Judges an argument of a function that the search has not followed."""
        if argument.kind is _Kind.OTHER:
            return True
        name = getattr(call.func, "attr", getattr(call.func, "id", ""))
        is_library = callable(callee) and not self._search.is_own(callee)
        if str(place).removeprefix("extra_") in _HTTP_KEYWORDS and name in _HTTP_METHODS and callee is None:
            return argument.kind is _Kind.PART and argument.value is not self._search.context.value
        if name in ("format", "join") and isinstance(call.func, ast.Attribute):
            return isinstance(call.func.value, ast.Constant) or isinstance(self._value(call.func.value).value, str)
        if place in _HOLDERS and argument.value is self._search.context.value:
            # The search has followed the tools of that delegate.
            return package_of(callee) in _FRAMEWORKS
        receiver = getattr(callee, "__self__", None)
        is_of_client = not isinstance(receiver, types.ModuleType | random.Random | None) and parts_of(receiver) is None
        if str(place).removeprefix("extra_") in _HTTP_KEYWORDS:
            return is_library and argument.kind is _Kind.PART
        return is_library and (name in _READERS or (argument.is_flat and (name in _FLAT_READERS or is_of_client)))


def _can_change(context: object) -> bool:
    members = public_members(context)
    encoded = encoded_members(members)
    data = {name: item for name, item in members.items() if name in encoded or is_plain_data(item)}
    has_defaults = parts_of(context) is None and is_of_application(type(context))
    is_blank = type(context) is types.SimpleNamespace and not all_members(context)
    is_open = is_mutable(context) and (data or isinstance(context, dict) or has_defaults or is_blank)
    return bool(is_open) or not all(map(_is_immutable, data.values()))


def access_of(function: object, context: object) -> Access:
    """Returns how a tool's source uses the recorded members of its context. None stands for any source.

    Any code may read them through a closure or a variable, so every tool counts as a reader.
    """
    if context is None:
        return None
    if is_client(context):
        return "reads"
    search, members = _Search(function, context), all_members(context)
    try:
        search.visit_tool(function)
    except Exception:
        # The file may have changed since its import, and a callee may be any proxy.
        search.writes = True
    if locks := [name for name, item in members.items() if name in search.used and isinstance(item, Lock)]:
        return locks
    used = [item for name, item in members.items() if name in search.used]
    helpers = [each for each in used if callable(each) or (parts_of(each) is None and attributes_of(each))]
    variables = copy_context().values()
    if not search.writes:
        data = {
            id(context),
            *(id(each) for each in containers_of(public_members(context)) if not isinstance(each, tuple)),
        }
        # Any code can find the context in a `ContextVar`.
        search.writes = any(refers_to(each, data) for each in helpers) or any(id(each) in data for each in variables)
    if (search.writes and _can_change(context)) or (search.appends and search.reads):
        return "writes"
    return "appends" if search.appends else "reads"


def may_change(function: object, state: object, parameter: str | None) -> bool:
    """Whether a tool's source may change a graph's state, which it gets in a parameter, or else from its runtime."""
    search = _Search(function, state, () if parameter else ("state",))
    is_followed = search.visit(function, [], {parameter: search.context} if parameter else {}, 0)
    return search.writes or search.appends or not is_followed
