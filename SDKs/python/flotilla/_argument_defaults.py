"""Records the defaults of the parameters that a workflow's bare input leaves out."""

import ast
import contextlib
import copy
import dataclasses
import functools
import inspect
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from . import _defaults, _snapshots
from . import _frames as frames
from ._annotations import Annotation
from ._differences import walk
from ._execution import Execution
from ._signatures import signature_of

_DISPLAYS = (ast.List, ast.Dict, ast.Set, ast.Tuple, ast.ListComp, ast.DictComp, ast.SetComp)


def _is_mutable(part: Any) -> bool:
    kind: Any = type(part)
    return kind.__hash__ is None or (dataclasses.is_dataclass(type(part)) and not kind.__dataclass_params__.frozen)


def _texts(value: object) -> Iterator[str | bytes]:
    for _, part in walk(value):
        if type(part) in (str, bytes):
            yield part
        elif isinstance(part, dict | set | frozenset):
            yield from _texts(list(part))


def _parse(definition: Callable[..., Any]) -> ast.AST:
    source = inspect.getsource(definition)
    return ast.parse(f"if True:\n{source}" if source[0].isspace() else source)


def _literals(tree: ast.AST) -> Iterator[object]:
    for each in ast.walk(tree):
        if isinstance(each, ast.Constant):
            yield each.value
        elif isinstance(each, ast.keyword):
            yield each.arg


def _literals_of_classes(value: object) -> Iterator[object]:
    """Yields the literals in the defaults of the fields of a value and its parts."""
    for kind in {base for _, part in walk(value) for base in type(part).__mro__}:
        if kind.__module__.partition(".")[0] not in ("builtins", "pydantic"):
            with contextlib.suppress(OSError, TypeError):
                for each in ast.walk(_parse(kind)):
                    if isinstance(each, ast.AnnAssign) and each.value:
                        yield from _literals(each.value)


def _is_built_in_place(function: Callable[..., Any], parameter: inspect.Parameter) -> bool:
    """Tells `log=[]` from `log=log`, which only the source shows. Raises if there is none."""
    args = next(each for each in ast.walk(_parse(function)) if isinstance(each, ast.arguments))
    positional = zip(reversed(args.posonlyargs + args.args), reversed(args.defaults), strict=False)
    pairs = [*positional, *zip(args.kwonlyargs, args.kw_defaults, strict=True)]
    written = next(default for each, default in pairs if default and each.arg == parameter.name)
    if isinstance(parameter.default, str | bytes):
        return isinstance(written, ast.Constant)
    unwritten = set(_texts(parameter.default)).difference(_literals(written))
    if unwritten and unwritten.difference(_literals_of_classes(parameter.default)):
        return False
    if isinstance(written, ast.Call):
        return ast.unparse(written.func).rpartition(".")[2] == type(parameter.default).__name__
    return isinstance(written, _DISPLAYS)


class ArgumentDefaults:
    """Each parameter has its own record, so that a deploy can add or remove one."""

    def __init__(self, function: Callable[..., Any], annotations: Mapping[str, Annotation]) -> None:
        self._annotations = annotations
        self._parameters = signature_of(function).parameters
        self._values: dict[str, object] = {}
        for name in annotations:
            default = self._parameters[name].default
            # Any object is a legal default, also one that refuses to be inspected or copied.
            with contextlib.suppress(Exception):
                parts = [part for _, part in walk(default)]
                if any(hasattr(type(part), "get_secret_value") for part in parts):
                    continue
                # A text from a variable or the environment may be a credential.
                if not any(map(_is_mutable, parts)) and not list(_texts(default)):
                    self._values[name] = default
                elif _is_built_in_place(function, self._parameters[name]) and _snapshots.take(default):
                    # The copy keeps a change by a run from looking like a deploy.
                    self._values[name] = copy.deepcopy(default)

    @functools.cached_property
    def _records(self) -> dict[str, bytes]:
        records = {}
        for name, value in self._values.items():
            # An annotation that cannot decode marks a dependency. A validator may raise anything for a default.
            with contextlib.suppress(Exception):
                if _snapshots.take(value):
                    annotation = self._annotations[name]
                    codec = annotation.codec if value is None else annotation.lenient
                    if record := _defaults.record(codec.decode, value, None, b"null"):
                        records[name] = record
        return records

    async def complete(self, execution: Execution, given: tuple[Any, ...]) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """Returns the arguments of a call. It adds only the defaults that have changed since the run recorded them."""
        changed = {}
        for name, own in self._records.items():
            what, default = f"the default of parameter '{name}'", self._values[name]
            if (record := await execution.ask(frames.FIX_INPUT, what, payload=own)) == own:
                continue
            try:
                value = _defaults.restore(self._annotations[name].lenient.decode, record, b"null", default)
            except (ValueError, RecursionError) as error:
                await execution.mismatch(what, error)
            if not _defaults.is_same(default, value) or _snapshots.take(default) != _snapshots.take(value):
                changed[name] = value
        positional = [each for each in self._parameters.values() if each.kind is each.POSITIONAL_ONLY]
        if any(each.name in changed for each in positional):
            given += tuple(changed.pop(each.name, each.default) for each in positional[len(given) :])
        return given, changed
