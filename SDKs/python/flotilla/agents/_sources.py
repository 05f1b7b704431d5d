"""Reads the source of a function, and finds values without running the application's code."""

import ast
import builtins
import contextlib
import dataclasses
import functools
import inspect
import linecache
import types
import typing
from collections.abc import Collection, Iterator
from typing import Any

from pydantic import BaseModel

from .._guard import allow_io
from .._signatures import annotations_of

#: The classes in which the frameworks pass a context.
_HOLDER_TYPES = frozenset({"RunContext", "RunContextWrapper", "ToolRuntime", "Runtime"})


@dataclasses.dataclass(frozen=True)
class Source:
    """The syntax tree of a function. It is empty if the source is unknown."""

    #: Has the nodes from the outermost.
    parents: dict[ast.AST, ast.AST]
    #: The `return` statements that are not those of a nested function.
    returns: frozenset[ast.AST]


@functools.lru_cache(maxsize=1024)
def source_of(code: types.CodeType) -> Source:
    """Parses a function once. `inspect.getsource` would search all modules."""
    lines = linecache.getlines(code.co_filename)[code.co_firstlineno - 1 :]
    text, nodes = "".join(inspect.getblock(lines)) if lines else "", list[ast.AST]()
    # Python opens a file to describe a syntax error.
    with contextlib.suppress(SyntaxError), allow_io():
        nodes = [*ast.walk(ast.parse(f"if True:\n{text}" if text[:1].isspace() else text))]
    functions = [each for each in nodes if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef)]
    nested = {part for each in functions[1:] for part in ast.walk(each)}
    parents = {child: node for node in nodes for child in ast.iter_child_nodes(node)}
    return Source(parents, frozenset(each for each in nodes if isinstance(each, ast.Return) and each not in nested))


def parameters_of(code: types.CodeType) -> tuple[str, ...]:
    """Leaves out `*args` and `**kwargs`."""
    return code.co_varnames[: code.co_argcount + code.co_kwonlyargcount]


def _is_holder(annotation: Any, scope: dict[str, Any]) -> bool:
    if isinstance(annotation := getattr(annotation, "__forward_arg__", annotation), str):
        try:
            annotation = eval(annotation, scope)
        except Exception:
            return any(name in annotation for name in ("Context", "Runtime"))
    annotation = getattr(annotation, "__value__", annotation)
    if (origin := typing.get_origin(annotation)) in (typing.Annotated, typing.Union, types.UnionType):
        return _is_holder(typing.get_args(annotation)[0], scope)
    return any(each.__name__ in _HOLDER_TYPES for each in getattr(origin or annotation, "__mro__", ()))


def holders_of(tool: types.FunctionType, bound: int) -> Iterator[str]:
    """Yields the parameters that may get the framework's object."""
    for name in parameters_of(tool.__code__)[bound:]:
        annotation = annotations_of(tool).get(name)
        is_untyped = annotation in (None, Any, "Any")
        if (
            name.endswith(("ctx", "context", "runtime", "wrapper"))
            if is_untyped
            else _is_holder(annotation, tool.__globals__)
        ):
            yield name


def _is_single(declared: Any) -> bool:
    if (origin := typing.get_origin(declared)) in (typing.Union, types.UnionType):
        return all(map(_is_single, typing.get_args(declared)))
    if origin is not None or not inspect.isclass(declared) or declared in (Any, object):
        return origin is typing.Literal
    is_data = dataclasses.is_dataclass(declared) or issubclass(declared, BaseModel | Collection)
    return issubclass(declared, str | bytes) or not is_data


@functools.lru_cache(maxsize=1024)
def is_declared_single(kind: type, field: str) -> bool:
    """Whether a field's annotation allows no container, as `str | None` or that of a client does."""
    with contextlib.suppress(Exception):
        return _is_single(typing.get_type_hints(kind)[field])
    return False


def opens_arguments(code: types.CodeType) -> bool:
    """Whether a function takes a value out of its `*args` or `**kwargs`."""
    count = bool(code.co_flags & inspect.CO_VARARGS) + bool(code.co_flags & inspect.CO_VARKEYWORDS)
    names = code.co_varnames[len(parameters_of(code)) :][:count]
    return any(
        getattr(node, "id", None) in names and isinstance(parent, ast.Assign | ast.Attribute | ast.For | ast.Subscript)
        for node, parent in (source_of(code).parents.items() if names else ())
    )


def free_value(function: types.FunctionType, name: str) -> object:
    """Returns the value of a name that is not local to a function, or None."""
    code = function.__code__
    if name in code.co_freevars:
        with contextlib.suppress(ValueError):
            return (function.__closure__ or ())[code.co_freevars.index(name)].cell_contents
        return None
    is_local = name in code.co_varnames or name in code.co_cellvars
    return None if is_local else function.__globals__.get(name, vars(builtins).get(name))


def attribute_of(owner: object, name: str) -> Any:
    """Returns an attribute, or None. It does not run a property, but returns that."""
    found = inspect.getattr_static(owner, name, None)
    kinds = (staticmethod, classmethod, types.FunctionType, types.MemberDescriptorType, types.MethodDescriptorType)
    return getattr(owner, name, None) if isinstance(found, kinds) else found


def package_of(declared: object) -> str:
    """Returns that of a function or a class."""
    return str(getattr(declared, "__module__", None) or "builtins").partition(".")[0]
