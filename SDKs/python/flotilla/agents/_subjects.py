"""Finds what a request is about in its context, to tell another customer from a deploy's edit of a setting."""

import itertools
import re
from collections.abc import Iterator
from uuid import UUID

from .._decoding import parse
from .._execution import required
from ._context import all_members, encoded_members, is_client, public_members
from ._replay import digest

#: Matches the members that may identify a customer.
_NAME = re.compile(r"(^|_)(id|name|email|user|customer|tenant|account)$")
_OWNER = re.compile(r"user|customer|tenant|account")
#: A longer digest would confirm a guessed password.
HINT_DIGITS = 4
HINTS_MAX = 50
#: Matches the settings that an operator may rotate.
SECRET = re.compile(r"key|token|secret|password|credential", re.IGNORECASE)
#: Matches the members that careless code draws in each execution, and the settings that deploys often edit.
_PASSING = re.compile(
    r"(^|[._])(request|trace|span|correlation|run|session|conversation|thread|model|prompt|instructions?)(_id|_name)?$"
)
_TIME = re.compile(r"\d{4}-\d\d-\d\d")
_RANDOM = re.compile(r"[0-9a-f-]{32,36}")
_SPACE = re.compile(r"\s")
_DEPTH_MAX = 3


def _leaves(path: str, plain: object, depth: int) -> Iterator[tuple[str, object]]:
    if SECRET.search(path) or _PASSING.search(path):
        return
    if isinstance(plain, dict) and depth < _DEPTH_MAX:
        for key, item in itertools.islice(plain.items(), HINTS_MAX):
            yield from _leaves(f"{path}.{key}", item, depth + 1)
    elif isinstance(plain, str):
        is_prose = not _is_name(path) and _SPACE.search(plain)
        if not is_prose and not _TIME.match(plain) and (_OWNER.search(path) or not _RANDOM.fullmatch(plain)):
            yield path, plain
    elif type(plain) is int and _is_name(path):
        yield path, plain


def _is_name(path: str) -> bool:
    return _NAME.search(path.rpartition(".")[2]) is not None


def scalars_of(shared: object) -> tuple[dict[str, object], dict[str, object]]:
    """Returns the IDs in an object without JSON, and its other values that may name a customer."""
    ids: dict[str, object] = {}
    others: dict[str, object] = {}
    for name, item in () if is_client(shared) else all_members(shared).items():
        if not isinstance(name, str) or not name.isidentifier():
            continue
        # A private number is usually a counter.
        if isinstance(item, str | UUID) or (isinstance(item, int) and name[0] != "_"):
            (ids if _is_name(name) and name[0] != "_" else others)[name] = item
    return ids, others


def subject_of(context: object, settings: dict[str, bytes] | None = None) -> dict[str, str]:
    """Returns the short digests of the texts and the IDs in a context and in encoded settings, by their paths."""
    encoded = encoded_members(members := public_members(context) or {"": context})
    encoded |= encoded_members({name: scalars_of(item)[0] for name, item in members.items() if name not in encoded})
    leaves = [
        each for name, data in ((settings or {}) | encoded).items() for each in _leaves(str(name), parse(data), 1)
    ]
    leaves.sort(key=lambda each: not _is_name(each[0]))
    return {path: digest(item)[:HINT_DIGITS] for path, item in leaves[:HINTS_MAX]}


def check_subject(asker: str, own: dict[str, str], recorded: dict[str, str]) -> None:
    """Pauses the run if a value with the name of an ID has changed, or if all values have."""
    common = [path for path in recorded if path in own]
    changed = [path for path in common if own[path] != recorded[path]]
    for path in [path for path in changed if _is_name(path) or changed == common][:1]:
        required("an agent").doubt(
            f"a request of '{asker}' has taken the answer to one with another context{path and f' in {path!r}'}; "
            "that is right if a deploy or a random value has changed it, but not if a loop has reached another customer"
        )
