"""Carries any exception out of a step, because fallbacks and error handlers of frameworks match on its class.

Registering those classes instead would change what the application's own steps raise.
"""

import contextlib
import functools
import json
import os
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlsplit

from pydantic_core import PydanticCustomError, ValidationError

from .._equal_values import SCALARS
from .._error_classes import error
from ._error_values import typed_form, typed_value
from ._events import has_large_number, well_formed

#: The characters of each value. An error takes the first size at which it fits, or the engine would drop its class.
_MEMBER_SIZES = (4_000, 1_000, 200, 50)
_BYTES_MAX = 42_000
_TEXT_MAX = 1_000
_GROUP_MAX = 10
_INVALID_MAX = 12_000
_INPUT_MAX = 50
_CHANGES_MAX = 16_000


@error(name="AgentCallFailed")
class CallFailed(Exception):
    """The recorded form of the exception that it is raised from."""

    def __init__(
        self,
        problem: Exception,
        changes: dict[str, Any],
        response: str,
        usage: object = None,
        arguments: str = "",
        key: str = "",
    ) -> None:
        for size in _MEMBER_SIZES:
            super().__init__(_cut(f"{type(problem).__name__}: {without_inputs(problem)}", size))
            self.raised, self.response, self.arguments = _describe(problem, size), response, arguments
            if len(json.dumps([self.args, self.raised], ensure_ascii=False).encode(errors="replace")) <= _BYTES_MAX:
                break
        #: None stands for changes that are too large for a failure.
        self.changes = changes if len(json.dumps(changes)) <= _CHANGES_MAX else None
        self.usage, self.key = usage, key
        # The history shows the stack of this error alone.
        self.__traceback__ = problem.__traceback__


def original(problem: BaseException) -> BaseException:
    """In the step's process: returns the exception behind a `CallFailed`."""
    return (problem.__cause__ or problem) if isinstance(problem, CallFailed) else problem


def _name(kind: type) -> str:
    # pydantic-ai has classes that differ only in their bases.
    return f"{kind.__module__}.{kind.__qualname__}({','.join(base.__name__ for base in kind.__bases__)})"


def _cut(text: str, size: int) -> str:
    """A model reads the text, and must know that a part is missing."""
    return text if len(text) <= size else f"{text[:size]}... ({len(text) - size} more characters)"


def _small(value: object, size: int, default: object = None) -> Any:
    with contextlib.suppress(TypeError, ValueError):
        if len(text := json.dumps(value, allow_nan=False)) <= size and not has_large_number(plain := json.loads(text)):
            return well_formed(plain)
    return well_formed(_cut(value, size)) if isinstance(value, str) else default


def _shown_input(given: object, is_hidden: bool) -> object:
    """Keeps only a single value. An object, such as that of a missing field, may hold secrets."""
    placeholder = f"<{type(given).__name__}>"
    if is_hidden or type(given) not in SCALARS:
        return placeholder
    return _cut(given, _INPUT_MAX) if isinstance(given, str) else _small(given, _TEXT_MAX, placeholder)


def _describe_invalid(problem: ValidationError) -> dict[str, Any]:
    """Keeps as many problems as fit, and counts the others in a last one."""
    hides_input, room = "input_value=" not in str(problem), _INVALID_MAX
    invalid: list[list[Any]] = []
    for each in problem.errors():
        given = _shown_input(each["input"], hides_input or each["type"] == "extra_forbidden")
        entry = well_formed([each["type"], list(each["loc"]), _cut(each["msg"], _TEXT_MAX), given])
        if (room := room - len(json.dumps(entry))) < 0:
            invalid.append(["omitted", [], f"{problem.error_count() - len(invalid)} more errors are left out", None])
            break
        invalid.append(entry)
    return {"title": problem.title, "invalid": invalid, "hidesInput": hides_input}


def without_inputs(problem: Exception) -> Exception:
    """Returns a `ValidationError` in its recorded form, because the log and the history show its text."""
    if not isinstance(problem, ValidationError):
        return problem
    return restore(_describe_invalid(problem)).with_traceback(problem.__traceback__)


def _describe(problem: Exception, size: int, body_max: int | None = None) -> dict[str, Any]:
    if isinstance(problem, ValidationError):
        return _describe_invalid(problem)
    attributes = {name: item for name, item in vars(problem).items() if not name.startswith("__")}
    # Private bytes may be a key.
    plain = {name: item for name, item in attributes.items() if not (name[:1] == "_" and isinstance(item, bytes))}
    described: dict[str, Any] = {
        "classes": [_name(kind) for kind in type(problem).__mro__ if issubclass(kind, Exception)],
        "args": _small(problem.args, size, [well_formed(_cut(str(problem), size))]),
        "text": well_formed(_cut(str(problem), min(size, _TEXT_MAX))),
        "attributes": {name: _small(item, size) for name, item in attributes.items()},
        "typed": {name: form for name, item in plain.items() if (form := typed_form(item, size))},
    }
    if any(forms := [typed_form(each, size) for each in problem.args]):
        described |= {"args": [_small(each, size, _cut(str(each), size)) for each in problem.args], "typedArgs": forms}
    # Retry policies and handlers read the status of an HTTP client's error.
    if isinstance(status := getattr(vars(problem).get("response"), "status_code", None), int):
        described["status"] = int(status)
        # `text` would download the rest of a streamed response.
        if isinstance(body := getattr(vars(problem)["response"], "_content", None), bytes):
            described["body"] = _cut(body.decode(errors="replace"), body_max or size)
    for name in "request", "_request":
        with contextlib.suppress(KeyError, AttributeError, ValueError):
            described["request"] = [name, *_describe_request(attributes[name], described["text"])]
    if isinstance(problem, OSError):
        members = {name: getattr(problem, name) for name in ("errno", "strerror", "filename", "filename2")}
        described["slots"] = {
            name: _small(os.fsdecode(item) if isinstance(item, bytes | os.PathLike) else item, size)
            for name, item in members.items()
            if item is not None
        }
    if isinstance(problem, ExceptionGroup):
        described |= _describe_members(problem, size)
    return described


def _describe_request(request: Any, text: str) -> list[str]:
    """Returns the method and the URL. A path may be a secret, so it is kept only if the error's text shows it."""
    parts = urlsplit(url := str(request.url))
    host = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
    return [_cut(str(request.method), _INPUT_MAX), url if url in text else _cut(host, _TEXT_MAX)]


def _describe_members(group: ExceptionGroup[Exception], size: int) -> dict[str, Any]:
    """Prefers the first member of each class, because `except*` matches on those."""
    firsts = {type(each): place for place, each in reversed([*enumerate(group.exceptions)])}
    places = sorted(range(len(group.exceptions)), key=lambda place: place not in firsts.values())
    omitted = f" ({len(places) - _GROUP_MAX} more errors are left out)" if len(places) > _GROUP_MAX else ""
    members = [_describe(group.exceptions[place], size, size // _GROUP_MAX) for place in sorted(places[:_GROUP_MAX])]
    return {"args": [group.message + omitted], "members": members}


@functools.cache
def _printable(kind: type[Exception]) -> type[Exception]:
    members = {"__module__": kind.__module__, "__str__": lambda self: self._text}
    return type(kind.__name__, (kind,), members)


def _built(kind: type[Exception], args: list[Any], described: dict[str, Any]) -> Exception:
    problem = kind.__new__(kind, *args)
    problem.args = tuple(args)
    for name, item in described["attributes"].items():
        vars(problem)[name] = typed_value(described["typed"].get(name), item)
    if "status" in described:
        vars(problem)["response"] = response = SimpleNamespace(status_code=described["status"], headers={})
        if (body := described.get("body")) is not None:
            response.text, response.json = body, functools.partial(json.loads, body)
    if "request" in described:
        name, method, url = described["request"]
        vars(problem)[name] = SimpleNamespace(method=method, url=url)
    for slot, item in described.get("slots", {}).items():
        setattr(problem, slot, item)
    return problem


def _is_text_of(problem: Exception, text: str) -> bool:
    """Compares the start, because both may have been cut."""
    return str(problem)[:_TEXT_MAX] == text[:_TEXT_MAX]


def restore(described: dict[str, Any]) -> Exception:
    """Returns an exception of the nearest loaded class. Large attributes and other objects come back as None."""
    if "invalid" in described:
        return ValidationError.from_exception_data(
            described["title"],
            [
                {"type": PydanticCustomError(kind, "{text}", {"text": text}), "loc": tuple(place), "input": given}
                for kind, place, text, given in described["invalid"]
            ],
            hide_input=described["hidesInput"],
        )
    classes = [Exception]
    for kind in classes:
        classes += kind.__subclasses__()
    loaded, args = {_name(kind): kind for kind in classes}, described["args"]
    if "typedArgs" in described:
        args = [*map(typed_value, described["typedArgs"], args)]
    if "members" in described:
        args = [*args, [*map(restore, described["members"])]]
    for name in described["classes"]:
        with contextlib.suppress(Exception):
            problem = _built(loaded[name], args, described)
            # Its text may need or show a member that has not come back.
            with contextlib.suppress(Exception):
                if _is_text_of(problem, described["text"]) or "members" in described:
                    return problem
            problem = _built(_printable(loaded[name]), args, described)
            vars(problem)["_text"] = described["text"]
            return problem
    return Exception(*args)
