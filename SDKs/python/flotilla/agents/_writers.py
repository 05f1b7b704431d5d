"""Finds the tools whose source changes their context. Parallel copies would all pass a check of one budget.

A wrong guess only costs parallelism, so any value that is computed from the context's data counts as a part of them.
For the same reason, code that gets the context and cannot be searched counts as a change.
"""

import ast
import builtins
import collections
import enum
import functools
import inspect
import linecache
import sys
import types
import typing
from collections.abc import Callable, Collection, Iterator, Mapping
from contextvars import ContextVar
from typing import Any

from pydantic import BaseModel

from .._guard import allow_io
from .._steps import Step
from ._aliases import attributes_of, containers_of, parts_of
from ._context_locks import Access, is_mutable
from ._helpers import refers_to
from ._members import all_members, encoded_members, public_members
from ._outlines import is_of_application
from ._shared_locks import Lock

#: The attributes under which the frameworks pass a context.
_HOLDERS = frozenset({"deps", "context"})
#: The classes that have those attributes.
_HOLDER_TYPES = frozenset({"RunContext", "RunContextWrapper", "ToolRuntime", "Runtime"})
#: These take a function before its arguments.
_RUNNERS = frozenset({"partial", "run_in_executor", "run_in_threadpool", "run_sync", "submit", "to_thread"})
_CHANGING_METHODS = frozenset(
    {"add", "appendleft", "clear", "difference_update", "discard", "insert", "pop", "popitem", "popleft", "remove"}
    | {"reverse", "setdefault", "sort", "subtract", "update"}
)
_CHANGING_FUNCTIONS = frozenset({"delattr", "heappop", "heappush", "insort", "setattr", "shuffle"})
#: Parallel appends merge, so they matter only if the tool also reads data.
_APPENDS = frozenset({"append", "extend"})
#: Each takes an object of a call, and whether that call gets the context. If it is an agent that will share the
#: context, they return the functions of its tools.
tool_finders: list[Callable[[Any, bool], list[object]]] = []


class _Reach(enum.IntEnum):
    """What code can change through a value."""

    #: The framework's object. Its other attributes reach nothing, so it is false.
    HOLDER = -1
    NOTHING = 0
    #: A member that is None. An earlier call may still fill it.
    EMPTY = 1
    #: A recorded container of immutable values.
    FLAT = 2
    DEEP = 3
    CONTEXT = 4

    def __bool__(self) -> bool:
        return self > 0


def _reach_of(value: object) -> _Reach:
    def is_immutable(part: object) -> bool:
        return parts_of(part) is None and type(part).__hash__ is not None

    if value is None:
        return _Reach.EMPTY
    if is_immutable(value) or not encoded_members({"": value}):
        return _Reach.NOTHING
    return _Reach.FLAT if (parts := parts_of(value)) and all(map(is_immutable, parts.values())) else _Reach.DEEP


def _is_holder(annotation: Any, scope: dict[str, Any]) -> bool:
    if isinstance(annotation, str):
        try:
            annotation = eval(annotation, scope)
        except Exception:
            return any(name in annotation for name in ("Context", "Runtime"))
    annotation = getattr(annotation, "__value__", annotation)
    if (origin := typing.get_origin(annotation)) in (typing.Annotated, typing.Union, types.UnionType):
        return _is_holder(typing.get_args(annotation)[0], scope)
    return any(each.__name__ in _HOLDER_TYPES for each in getattr(origin or annotation, "__mro__", ()))


def _holders_of(tool: types.FunctionType, bound: int) -> Iterator[str]:
    """Yields the parameters that may get the framework's object."""
    code, scope = tool.__code__, tool.__globals__
    for place, name in enumerate(code.co_varnames[bound : code.co_argcount + code.co_kwonlyargcount]):
        annotation = tool.__annotations__.get(name)
        if (place == 0 or name == "runtime") if annotation in (None, Any, "Any") else _is_holder(annotation, scope):
            yield name


@functools.lru_cache(maxsize=1024)
def _nodes(code: types.CodeType) -> list[ast.AST]:
    # `inspect.getsource` would search all modules.
    if not (lines := linecache.getlines(code.co_filename)[code.co_firstlineno - 1 :]):
        return []
    source = "".join(inspect.getblock(lines))
    try:
        # Python opens a file to describe a syntax error.
        with allow_io():
            return list(ast.walk(ast.parse(f"if True:\n{source}" if source[:1].isspace() else source)))
    except SyntaxError:
        return []


class _Search:
    """Follows a context through a function, its callees with dotted names, its delegates and the context's methods."""

    def __init__(self, tool: object, context: object) -> None:
        self._tool, self._context, self._seen = tool, context, set[object]()
        self._tools = {id(tool)}
        self.writes = self.appends = self.reads = False
        #: The names that it reads from the context itself.
        self.used = set[object]()
        #: Whether the source of a function is unknown.
        self.is_blind = tool is None
        #: Whether code that it cannot search gets the framework's object.
        self.escapes = False

    @functools.cached_property
    def _packages(self) -> set[str]:
        return {_package_of(getattr(self._tool, "func", self._tool)), _package_of(type(self._context))}

    @functools.cached_property
    def _members(self) -> dict[Any, _Reach]:
        return {name: _reach_of(item) for name, item in public_members(self._context).items()}

    @functools.cached_property
    def _parts(self) -> set[int]:
        return {id(self._context), *map(id, containers_of(public_members(self._context)))}

    @functools.cached_property
    def _classes(self) -> set[type]:
        kinds = {type(self._context), *map(type, containers_of(public_members(self._context)))}
        return {base for kind in kinds for base in kind.__mro__}

    def visit(self, function: Any, positional: list[_Reach], named: dict[str, _Reach], is_helper: bool = True) -> bool:
        """Takes the reach of each argument. Returns whether it follows them all."""
        while isinstance(function, functools.partial):
            function, positional = function.func, [*(_Reach.NOTHING for _ in function.args), *positional]
        bound = []
        if inspect.ismethod(function := _callable(function)):
            function, bound, positional = function.__func__, [function.__self__], [_Reach.NOTHING, *positional]
        inner = function.function if isinstance(function, Step) else getattr(function, "__wrapped__", None)
        is_followed = inner is not None and self.visit(
            types.MethodType(inner, *bound) if bound else inner, positional[len(bound) :], named, is_helper
        )
        if not inspect.isfunction(function) or self._is_library(function):
            return is_followed
        code = function.__code__
        names = dict(zip(code.co_varnames[: code.co_argcount], positional, strict=False)) | named
        if not is_helper:
            names |= dict.fromkeys(_holders_of(function, len(positional)), _Reach.HOLDER)
        if positional and positional[0]:
            names["super"] = positional[0]
        if (key := (function, *names.items())) not in self._seen:
            self._seen.add(key)
            self._search(function, bound, names, is_getter=is_helper and not any((*positional, *named.values())))
        # `*args` and `**kwargs` hide an argument's name.
        parameters = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]
        unnamed = {*positional[code.co_argcount :], *(named[name] for name in named if name not in parameters)}
        return is_followed or (bool(_nodes(code)) and unnamed <= {_Reach.NOTHING})

    def _search(self, function: Any, bound: list[object], names: dict[str, _Reach], is_getter: bool) -> None:
        code = function.__code__
        cells = dict(zip(code.co_freevars, map(_content, function.__closure__ or ()), strict=True))
        scope = collections.ChainMap(dict(zip(code.co_varnames, bound, strict=False)), cells, function.__globals__)
        if not (nodes := _nodes(code)) and (len(self._seen) == 1 or any(names.values())):
            self.is_blind = True
        while found := {name: reach for name, reach in self._bindings(nodes, names) if reach > names.get(name, 0)}:
            names |= found
        callees = [node.func for node in nodes if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute)]
        unread = {*callees, *(part for each in callees if each.attr in _APPENDS for part in _receivers(each))}
        owners = {node.value for node in nodes if isinstance(node, ast.Attribute | ast.Subscript | ast.Assign)}
        owners |= {node.value for node in nodes if isinstance(node, ast.keyword) and node.arg in _HOLDERS}
        # A local name stands for a library's object only if all its values do.
        libraries = {each.id for whole, _ in _assignments(nodes) for each in ast.walk(whole) if type(each) is ast.Name}
        while others := libraries & {
            getattr(each, "id", "")
            for whole, value in _assignments(nodes)
            if not self._is_of_library(value, scope, names, libraries)
            for each in ast.walk(whole)
            if isinstance(getattr(each, "ctx", None), ast.Store)
        }:
            libraries -= others
        # `_call` judges the arguments of calls.
        known = {node.value for node in nodes if isinstance(node, ast.Attribute | ast.keyword | ast.FormattedValue)}
        known |= {each for node in nodes if isinstance(node, ast.Call) for each in node.args}
        for node in nodes:
            match node:
                case ast.Name(name, ast.Load()) if names.get(name) == _Reach.HOLDER:
                    self.escapes |= node not in known
                case ast.Call():
                    self._call(function, scope, node, names, libraries)
                case ast.Attribute(owner, name, ast.Load()) if (
                    name in _CHANGING_METHODS | _APPENDS and node not in unread
                ):
                    self.writes |= self._reach(owner, names) >= _Reach.FLAT
                case ast.Assign([ast.Attribute() | ast.Subscript()], value):
                    self.writes |= self._reach(value, names) >= _Reach.FLAT
                case ast.Return(ast.expr() as value) | ast.Yield(ast.expr() as value) if is_getter:
                    # The search does not follow the context out of a helper that has found it by itself.
                    self.writes |= bool(self._reach(value, names))
                case ast.AugAssign(ast.Name(name)):
                    self.writes |= bool(names.get(name))
                case ast.Attribute(owner, name, ast.Store() | ast.Del()):
                    self.writes |= not name.startswith("_") and bool(self._reach(owner, names))
                case ast.Subscript(owner, _, ast.Store() | ast.Del()):
                    self.writes |= bool(self._reach(owner, names))
                case ast.Attribute() | ast.Subscript() | ast.Name() if node not in unread:
                    reach = self._reach(node, names)
                    if not isinstance(node, ast.Name) and self._reach(node.value, names) == _Reach.CONTEXT:
                        self.used.add(
                            node.attr if isinstance(node, ast.Attribute) else getattr(node.slice, "value", None)
                        )
                    self.reads |= reach >= _Reach.FLAT and not (reach == _Reach.CONTEXT and node in owners)

    def _delegate(self, agent: object, gets_context: bool) -> None:
        for function in (each for find in tool_finders for each in find(agent, gets_context)):
            self._tools.add(id(function))
            self.visit(function, [], {}, is_helper=False)

    def _is_library(self, function: types.FunctionType) -> bool:
        """Whether a function is installed apart from the tool and the context. Frameworks are too large to search."""
        package = _package_of(function)
        is_installed = "-packages/" in function.__code__.co_filename or package in sys.stdlib_module_names
        return is_installed and package not in self._packages

    def _is_own(self, declared: object) -> bool:
        """Whether a value is a function, a class or a module of the application."""
        if inspect.ismodule(declared):
            declared = types.SimpleNamespace(__module__=declared.__name__)
        elif not (inspect.isroutine(declared) or inspect.isclass(declared)):
            return False
        return is_of_application(declared) or _package_of(declared) in self._packages - sys.stdlib_module_names

    def _bindings(self, nodes: list[ast.AST], names: dict[str, _Reach]) -> Iterator[tuple[str, _Reach]]:
        for whole, value in _assignments(nodes):
            for part in ast.walk(whole) if (reach := self._reach(value, names)) else ():
                if isinstance(part, ast.Name) and isinstance(part.ctx, ast.Store):
                    yield part.id, reach if part is whole else self._derived(reach)

    def _is_of_library(
        self, node: ast.AST, scope: Mapping[str, object], names: dict[str, _Reach], libraries: set[str]
    ) -> bool:
        """Whether a value is known to be a literal, or to come from a library. Its methods change no argument."""
        if (value := self._value_of(node, scope, names)) is not None:
            is_holder = parts_of(value) is not None or isinstance(value, types.SimpleNamespace)
            return not (is_holder or self._is_own(value) or self._is_own(type(value)))
        match node:
            case ast.Call(ast.Name(name)) if name in vars(builtins):
                return name in ("dict", "list", "open", "set", "str")
            case ast.Call(ast.Attribute(inner) | inner) | ast.Await(inner) | ast.Attribute(inner):
                return self._is_of_library(inner, scope, names, libraries)
            case ast.Name(name):
                return name in libraries
        return isinstance(node, ast.Constant | ast.JoinedStr) or not [
            *filter(_is_expression, ast.iter_child_nodes(node))
        ]

    def _value_of(self, node: ast.AST, scope: Mapping[str, object], names: dict[str, _Reach]) -> Any:
        """Like `_resolved`, for the members of the context too."""
        if self._reach(node, names) == _Reach.CONTEXT:
            return self._context
        if not isinstance(node, ast.Attribute):
            return _resolved(node, scope)
        return _member(self._value_of(node.value, scope, names), node.attr)

    def _part_at(self, node: ast.AST, names: dict[str, _Reach]) -> object:
        """Returns the field of the context that an attribute names, or None."""
        return _member(self._value_of(node.value, {}, names), node.attr) if isinstance(node, ast.Attribute) else None

    def _derived(self, reach: _Reach) -> _Reach:
        """Returns the reach of a value that is computed from another."""
        has_data = reach in (_Reach.EMPTY, _Reach.DEEP) or (reach == _Reach.CONTEXT and any(self._members.values()))
        return _Reach.DEEP if has_data else _Reach.NOTHING

    def _reach(self, node: ast.AST, names: dict[str, _Reach]) -> _Reach:
        match node:
            case ast.Name(name):
                return names.get(name, _Reach.NOTHING)
            case ast.Attribute(owner, name) | ast.Subscript(owner, ast.Constant(str(name))):
                if not (reach := self._reach(owner, names)):
                    return _Reach.CONTEXT if name in _HOLDERS else _Reach.NOTHING
                if reach == _Reach.CONTEXT and (name in self._members or name.startswith("_")):
                    return self._members.get(name, _Reach.NOTHING)
                known = self._part_at(node, names) if reach == _Reach.DEEP else None
                return _Reach.NOTHING if isinstance(known, str | int | float) else self._derived(reach)
            case ast.Subscript(owner):
                return self._derived(self._reach(owner, names))
            case ast.Compare() | ast.JoinedStr():
                return _Reach.NOTHING
            case ast.Tuple(items) | ast.List(items) | ast.Dict(_, items):
                return _Reach.DEEP if any(self._reach(each, names) for each in items) else _Reach.NOTHING
            case ast.Call(ast.Name("cast" | "super") | ast.Attribute(_, "cast")):
                is_alias = True
            case _:
                is_alias = isinstance(node, ast.IfExp | ast.BoolOp | ast.NamedExpr)
        reach = max((self._reach(each, names) for each in ast.iter_child_nodes(node)), default=_Reach.NOTHING)
        return reach if is_alias else self._derived(reach)

    def _call(
        self, caller: Any, scope: Mapping[str, object], call: ast.Call, names: dict[str, _Reach], libraries: set[str]
    ) -> None:
        def may_change(callee: object, node: ast.AST, given: Collection[_Reach]) -> bool:
            """A function that is chosen at run time may do anything, and so may an object that keeps what it gets."""
            if (reach := max(given, default=_Reach.NOTHING)) < _Reach.FLAT or isinstance(node, ast.Constant):
                return False
            if reach == _Reach.CONTEXT and (callee is None or inspect.isclass(callee)):
                return True
            if callee is None:
                return not (
                    isinstance(node, ast.Attribute) and self._is_of_library(node.value, scope, names, libraries)
                )
            if inspect.isclass(callee):
                # A model copies a list or a dict.
                members = () if issubclass(callee, BaseModel) else vars(callee).items()
                return self._is_own(callee) and any(inspect.isfunction(each) for key, each in members if key[:1] != "_")
            return self._is_own(callee)

        positional = [self._reach(each, names) for each in call.args]
        named = {each.arg or "**": self._reach(each.value, names) for each in call.keywords}
        given = {*positional, *named.values()}
        self.writes |= self._reach(call.func, names) == _Reach.CONTEXT
        name = getattr(call.func, "attr", getattr(call.func, "id", ""))
        if isinstance(call.func, ast.Attribute) and (reach := self._reach(call.func.value, names)):
            self.writes |= name in _CHANGING_METHODS
            self.appends |= name in _APPENDS
            method = getattr(type(self._context), name, None)
            self.reads |= reach == _Reach.CONTEXT and (not inspect.isfunction(method) or self._is_library(method))
            if reach == _Reach.CONTEXT and method is None:
                self.writes |= may_change(None, call, given)
            for kind in self._classes:
                self.visit(inspect.getattr_static(kind, name, None), [reach, *positional], named)
            return
        if name == "get" and isinstance(variable := _resolved(getattr(call.func, "value", call), scope), ContextVar):
            # The search does not follow the context out of a variable.
            self.writes |= id(variable.get(None)) in self._parts
        callee = self._value_of(call.func, scope, names)
        for part in ast.walk(call):
            self._delegate(_resolved(part, scope), _Reach.CONTEXT in given)
        self.writes |= name in _CHANGING_FUNCTIONS and any(positional[:1])
        # A helper can reach the context only through an argument, which may be the framework's own object.
        parameters = caller.__code__.co_varnames[: caller.__code__.co_argcount + caller.__code__.co_kwonlyargcount]
        arguments = [*call.args, *(each.value for each in call.keywords)]
        passes_parameter = any(isinstance(each, ast.Name) and each.id in parameters for each in arguments)
        is_near = getattr(callee, "__module__", "") == caller.__module__ or len(self._seen) == 1
        is_near = is_near or id(caller) in self._tools
        is_due = ((passes_parameter or not arguments) and is_near) or given - {_Reach.NOTHING}
        is_builtin = isinstance(call.func, ast.Name) and name in vars(builtins) and callee is None
        if is_due and not self.visit(callee, positional, named):
            self.escapes |= _Reach.HOLDER in given and not (is_builtin and name not in ("getattr", "vars", "map"))
            self.writes |= not is_builtin and may_change(callee, call.func, given)
        for place, each in enumerate(call.args[:2]):
            if any(rest := positional[place + 1 :]) and not self.visit(found := _resolved(each, scope), rest, named):
                self.writes |= name in _RUNNERS and not positional[place] and may_change(found, each, rest)


def _assignments(nodes: list[ast.AST]) -> Iterator[tuple[ast.AST, ast.AST]]:
    """Yields each target with its value. One that gets only a part of the value is in a tuple."""
    for node in nodes:
        match node:
            case ast.Assign(targets, value):
                pass
            case ast.AnnAssign(target, value=ast.expr() as value) | ast.NamedExpr(target, value):
                targets = [target]
            case ast.For(each, value) | ast.comprehension(each, value) | ast.withitem(value, ast.expr() as each):
                targets = [ast.Tuple([each])]
            case ast.Match(value, cases):
                patterns = [part for each in cases for part in ast.walk(each.pattern) if getattr(part, "name", None)]
                targets = [ast.Tuple([ast.Name(vars(each)["name"], ast.Store()) for each in patterns])]
            case _:
                continue
        yield from ((whole, value) for whole in targets)


def _package_of(declared: object) -> str:
    return str(getattr(declared, "__module__", "")).partition(".")[0]


def _receivers(node: ast.AST) -> Iterator[ast.AST]:
    """Yields the objects on the way to a method."""
    while isinstance(node, ast.Attribute | ast.Subscript):
        yield (node := node.value)


def _resolved(node: ast.AST, scope: Mapping[str, object]) -> Any:
    """Returns the value of a dotted name, without running a property."""
    if not isinstance(node, ast.Attribute):
        return scope.get(node.id) if isinstance(node, ast.Name) else None
    return _member(_resolved(node.value, scope), node.attr)


def _member(owner: object, name: str) -> Any:
    found = inspect.getattr_static(owner, name, None)
    is_plain = inspect.isfunction(found) or isinstance(found, staticmethod | classmethod | types.MemberDescriptorType)
    return getattr(owner, name, None) if is_plain else None if inspect.isdatadescriptor(found) else found


def _is_expression(node: ast.AST) -> bool:
    return isinstance(node, ast.expr)


def _callable(value: Any) -> Any:
    """Returns the method that runs when an instance is called."""
    has_method = inspect.isfunction(inspect.getattr_static(type(value), "__call__", None))
    return value.__call__ if has_method and not hasattr(value, "__wrapped__") else value


def _content(cell: types.CellType) -> object:
    try:
        return cell.cell_contents
    except ValueError:
        return None


def _can_change(context: object) -> bool:
    members = public_members(context)
    recorded = {name: members[name] for name in encoded_members(members)}
    is_open = is_mutable(context) and (recorded or isinstance(context, dict))
    return bool(is_open) or any(map(is_mutable, containers_of(recorded)))


def access_of(function: object, context: object) -> Access:
    """Returns how a tool's source uses the recorded members of its context. None stands for any source.

    Any code may read them through a closure or a variable, so every tool counts as a reader.
    """
    if context is None:
        return None
    search, members = _Search(function, context), public_members(context)
    try:
        search.visit(function, [], {}, is_helper=False)
    except Exception:
        # The file may have changed since its import, and a callee may be any proxy.
        search.is_blind = True
    if locks := [name for name, item in all_members(context).items() if name in search.used and isinstance(item, Lock)]:
        return locks
    # A call of a member leaves no name in `used`.
    called = [
        item for name, item in all_members(context).items() if name in search.used or (callable(item) and search.reads)
    ]
    if helpers := [each for each in called if callable(each) or (parts_of(each) is None and attributes_of(each))]:
        data = {id(context), *(id(each) for each in containers_of(members) if type(each) is not tuple)}
        search.writes |= any(refers_to(each, data) for each in helpers)
    has_deque = any(isinstance(each, collections.deque) for each in members.values())
    if (
        search.writes
        or (search.appends and (search.reads or has_deque))
        or (search.is_blind and encoded_members(members))
        or (search.escapes and _can_change(context))
    ):
        return "writes"
    return "appends" if search.appends else "reads"
