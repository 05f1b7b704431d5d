"""Finds the tools whose source changes their context. Parallel copies would all pass a check of one budget.

A write that this misses still raises `WrongState` if it conflicts. A wrong guess only costs parallelism.
"""

import ast
import collections
import contextlib
import functools
import inspect
import linecache
import types
from collections.abc import Mapping
from typing import Any

from ._aliases import containers_of
from ._context import encoded_members, public_members

#: The attributes under which the frameworks pass a context.
_HOLDERS = frozenset({"deps", "context"})
_MUTATORS = frozenset(
    {"add", "clear", "discard", "insert", "pop", "popitem", "popleft", "remove", "setdefault", "sort", "update"}
)
#: Parallel appends merge, so they matter only if the tool also reads the list.
_APPENDS = frozenset({"append", "extend"})
#: In place of a member's name: the context itself.
_WHOLE = ""


@functools.lru_cache(maxsize=1024)
def _nodes(code: types.CodeType) -> list[ast.AST]:
    # `inspect.getsource` would search all modules.
    source = "".join(inspect.getblock(linecache.getlines(code.co_filename)[code.co_firstlineno - 1 :]))
    try:
        return list(ast.walk(ast.parse(f"if True:\n{source}" if source[:1].isspace() else source)))
    except SyntaxError:
        return []


class _Search:
    """Follows a context through a function, its callees with dotted names, and the context's methods."""

    def __init__(self, context: object) -> None:
        self._context = context
        self._seen: set[object] = set()
        self.written: set[str] = set()
        self.appended: set[str] = set()
        self.read: set[str] = set()

    @functools.cached_property
    def _classes(self) -> set[type]:
        return {type(self._context), *map(type, containers_of(public_members(self._context)))}

    def visit(self, function: Any, positional: list[str | None], named: dict[str, str | None]) -> None:
        """Takes the member that each argument is part of."""
        while isinstance(function, functools.partial):
            function, positional = function.func, [*(None for _ in function.args), *positional]
        bound = []
        if inspect.ismethod(function := _callable(function)):
            function, bound, positional = function.__func__, [function.__self__], [None, *positional]
        if (inner := getattr(function, "__wrapped__", None)) is not None:
            self.visit(inner, positional, named)
        if not inspect.isfunction(function):
            return
        code = function.__code__
        cells = dict(zip(code.co_freevars, map(_content, function.__closure__ or ()), strict=True))
        scope = collections.ChainMap(dict(zip(code.co_varnames, bound, strict=False)), cells, function.__globals__)
        given = dict(zip(code.co_varnames[: code.co_argcount], positional, strict=False)) | named
        names = {name: member for name, member in given.items() if member is not None}
        if (key := (function, *names.items())) in self._seen:
            return
        self._seen.add(key)
        for node in (nodes := _nodes(code)):
            match node:
                case (
                    ast.Assign([ast.Name(name), *_], value)
                    | ast.AnnAssign(ast.Name(name), value=ast.expr() as value)
                    | ast.NamedExpr(ast.Name(name), value)
                    | ast.For(ast.Name(name) | ast.Tuple([*_, ast.Name(name)]), value)
                ) if (member := self._member(value, names)) is not None:
                    names[name] = member
        appending = {id(node.value) for node in nodes if isinstance(node, ast.Attribute) and node.attr in _APPENDS}
        for node in nodes:
            if isinstance(node, ast.Call):
                self._call(function, scope, node, names)
            elif isinstance(node, ast.Attribute | ast.Subscript) and self._member(node.value, names) is not None:
                member = self._member(node, names) or _WHOLE
                if not isinstance(node.ctx, ast.Load):
                    self.written.add(member)
                elif self._member(node.value, names) == _WHOLE and id(node) not in appending:
                    self.read.add(member)

    def _member(self, node: ast.AST, names: dict[str, str]) -> str | None:
        """Returns the member of the context that an expression is part of."""
        match node:
            case ast.Name(name):
                return names.get(name)
            case ast.Attribute(owner, name) | ast.Subscript(owner, ast.Constant(str(name))):
                if (member := self._member(owner, names)) is None:
                    return _WHOLE if name in _HOLDERS else None
                return member or name
            case ast.Call(ast.Attribute(_, "copy" | "model_copy" | "model_dump")):
                return None
            case (
                ast.Call(ast.Name("cast") | ast.Attribute(_, "cast"), [_, owner])
                | ast.Subscript(owner)
                | ast.Call(ast.Attribute(owner))
                | ast.IfExp(_, owner)
                | ast.BoolOp(_, [owner, *_])
            ):
                return self._member(owner, names)
        return None

    def _call(self, caller: Any, scope: Mapping[str, object], call: ast.Call, names: dict[str, str]) -> None:
        positional = [self._member(each, names) for each in call.args]
        named = {each.arg: self._member(each.value, names) for each in call.keywords if each.arg}
        if isinstance(call.func, ast.Attribute) and (member := self._member(call.func.value, names)) is not None:
            if (name := call.func.attr) in _MUTATORS | _APPENDS:
                (self.appended if member and name in _APPENDS else self.written).add(member)
            for kind in self._classes:
                self.visit(inspect.getattr_static(kind, name, None), [member, *positional], named)
            return
        callee = _resolved(call.func, scope)
        # A helper can reach the context only through an argument, which may be the framework's own object.
        parameters = caller.__code__.co_varnames[: caller.__code__.co_argcount + caller.__code__.co_kwonlyargcount]
        arguments = [*call.args, *(each.value for each in call.keywords)]
        passes_parameter = any(isinstance(each, ast.Name) and each.id in parameters for each in arguments)
        is_near = getattr(callee, "__module__", "") == caller.__module__ or len(self._seen) == 1
        if (passes_parameter and is_near) or any(each is not None for each in (*positional, *named.values())):
            self.visit(callee, positional, named)
        # `asyncio.to_thread` and its like take a function before its arguments.
        for place, each in enumerate(call.args[:2]):
            if any(member is not None for member in positional[place + 1 :]):
                self.visit(_resolved(each, scope), positional[place + 1 :], named)


def _resolved(node: ast.AST, scope: Mapping[str, object]) -> Any:
    """Returns the value of a dotted name, without running a property."""
    if not isinstance(node, ast.Attribute):
        return scope.get(node.id) if isinstance(node, ast.Name) else None
    found = inspect.getattr_static(owner := _resolved(node.value, scope), node.attr, None)
    is_routine = inspect.isfunction(found) or isinstance(found, staticmethod | classmethod)
    return getattr(owner, node.attr) if is_routine else found


def _callable(value: Any) -> Any:
    """Returns the method that runs when an instance is called."""
    has_method = inspect.isfunction(inspect.getattr_static(type(value), "__call__", None))
    return value.__call__ if has_method and not hasattr(value, "__wrapped__") else value


def _content(cell: types.CellType) -> object:
    try:
        return cell.cell_contents
    except ValueError:
        return None


def changes_context(function: object, context: object) -> bool:
    """Whether a tool's source changes a recorded member in a way that parallel calls must see."""
    if context is None:
        return False
    search, members = _Search(context), public_members(context)
    # The file may have changed since its import, and a callee may be any proxy.
    with contextlib.suppress(Exception):
        search.visit(function, [], {})
    changed = {name for name in search.written | (search.appended & search.read) if not name.startswith("_")}
    return any(name not in members or encoded_members({name: members[name]}) for name in changed)
