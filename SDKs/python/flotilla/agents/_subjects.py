"""Finds what a request is about in its context, to tell another customer from a deploy's edit of a setting."""

import itertools
import re
from collections.abc import Collection, Iterator
from uuid import UUID

from .._decoding import parse
from .._encoding import warn
from .._execution import required
from ._members import all_members, encoded_members, is_client, public_members
from ._replay import digest

#: Matches the members that may identify something.
_NAME = re.compile(r"(^|_)(id|name|username|email|user|customer|tenant|account)$")
#: Match the paths of those that identify a person, or also an organization. A context may be one value.
_PERSON = re.compile(r"^$|user|customer|(^|\.)email$")
_OWNER = re.compile(f"{_PERSON.pattern}|tenant|account")
#: A longer digest would confirm a guessed password.
HINT_DIGITS = 4
HINTS_MAX = 50
#: Matches the settings that an operator may rotate.
SECRET = re.compile(r"key|token|secret|password|credential", re.IGNORECASE)
#: Matches the members that careless code draws in each execution, and the settings that deploys often edit.
_PASSING = re.compile(
    r"(^|[._])(request|trace|span|correlation|run|session|conversation|thread"
    r"|model|prompt|index|assistant|support|sender)(_id|_name)?$"
)
_RANDOM = re.compile(r"[0-9a-f-]{32,36}")
_DATE = re.compile(r"(19|20)\d\d-\d\d-\d\d([T ][\d:.+Z-]+)?")
#: A name may end with a period too, but after a capitalized word.
_SENTENCE = re.compile(r"\n|\s[a-z]+[.!?]$")
_WORD_START = re.compile(r"(?<=[a-z])(?=[A-Z])")
_DEPTH_MAX = 3
#: A longer text is rather a prompt.
_LENGTH_MAX = 64


def _snake_case(name: str) -> str:
    return _WORD_START.sub("_", name).lower()


def is_id(name: str) -> bool:
    """Whether a member's name suggests that it identifies something."""
    return bool(_NAME.search(_snake_case(name)))


def _ids(path: str, plain: object, depth: int) -> Iterator[tuple[str, object]]:
    if SECRET.search(path) or _PASSING.search(path):
        return
    if isinstance(plain, dict) and depth < _DEPTH_MAX:
        for key, item in itertools.islice(plain.items(), HINTS_MAX):
            # Other keys are data, which the history must not show.
            if key.isidentifier():
                yield from _ids(f"{path}.{_snake_case(key)}", item, depth + 1)
    elif type(plain) in (str, int) and len(text := str(plain)) <= _LENGTH_MAX:
        is_named = _NAME.search(path.rpartition(".")[2]) if path else not _SENTENCE.search(text)
        if is_named and not _DATE.fullmatch(text) and (_OWNER.search(path) or not _RANDOM.fullmatch(text)):
            yield path, plain


def scalars_of(shared: object) -> tuple[dict[str, object], dict[str, object]]:
    """Returns the IDs in an object without JSON, and its other values that may name a customer."""
    ids: dict[str, object] = {}
    others: dict[str, object] = {}
    for name, item in () if is_client(shared) else all_members(shared).items():
        if not isinstance(name, str) or not name.isidentifier():
            continue
        # A private number is usually a counter.
        if isinstance(item, str | UUID) or (isinstance(item, int) and name[0] != "_"):
            (ids if _NAME.search(name) and name[0] != "_" else others)[name] = item
    return ids, others


def _ids_in(members: dict[str, bytes]) -> dict[str, object]:
    named = [(_snake_case(str(name)), data) for name, data in members.items() if str(name).isidentifier()]
    return dict(each for name, data in named for each in _ids(name, parse(data), 1))


def subject_of(context: object, settings: dict[str, bytes] | None = None, digits: int = HINT_DIGITS) -> dict[str, str]:
    """Returns the short digests of the IDs in a context and in encoded settings, by their paths."""
    encoded = encoded_members(members := public_members(context))
    shared = encoded_members({name: scalars_of(item)[0] for name, item in members.items() if name not in encoded})
    # The other IDs in an object without JSON may outlive the run, and change.
    ids = {path: item for path, item in _ids_in(shared).items() if _OWNER.search(path)}
    ids |= _ids_in(settings or {}) | _ids_in(encoded)
    if isinstance(context, str | int | UUID):
        ids |= _ids("", context if isinstance(context, int) else str(context), 0)
    paths = sorted(ids, key=lambda each: not _OWNER.search(each))
    return {path: digest(ids[path])[:digits] for path in paths[:HINTS_MAX]}


def warn_of_context(asker: str) -> None:
    """Follows a request that has taken a record with another context."""
    warn(
        f"a request of '{asker}' has taken the answer to one with another context, because they match by order; "
        "that suits an edited setting or a random value, but not a loop that has reached another customer"
    )


def decisive(paths: Collection[str]) -> list[str]:
    """Returns those of the owners if one names a person, and otherwise all."""
    return [*filter(_OWNER.search, paths)] if any(map(_PERSON.search, paths)) else [*paths]


def check_subject(asker: str, own: dict[str, str], recorded: dict[str, str]) -> None:
    """Pauses the run if a customer's ID has changed, or another ID in a context that names no person."""
    common = [path for path in recorded if path in own]
    if changed := [path for path in decisive(common) if own[path] != recorded[path]]:
        where = changed[0] and f" in {changed[0]!r}"
        required("an agent").doubt(
            f"a request of '{asker}' has taken the answer to one with another context{where}; "
            "that is right if a deploy or a random value has changed it, but not if a loop has reached another customer"
        )
    elif any(own[path] != recorded[path] for path in common):
        warn_of_context(asker)
