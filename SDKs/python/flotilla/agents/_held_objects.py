"""Finds the objects that a tool puts into its context while something else holds them. Later calls get only copies."""

import collections
import contextlib
import itertools
from collections.abc import Iterable
from typing import Any

from .._encoding import warn
from ..errors import Unencodable
from ._aliases import containers_of, is_mutable
from ._globals import application_modules

_VISITS_MAX = 20_000


def check_rows(name: str, member: object) -> None:
    """A row of SQLModel comes back equal from JSON, but its session would not save the changes of that copy."""
    for each in containers_of({name: member}):
        if (state := getattr(each, "__dict__", {}).get("_sa_instance_state")) is None or state.transient:
            continue
        if state.session is not None and state.obj() is each:
            raise Unencodable(
                f"a tool has put a row of a database session into {name!r} of its context, and that session would "
                "not save the changes of later calls; keep its ID, and load the row in each tool"
            )
        warn(
            f"a tool has put a row of a database into {name!r} of its context, and a session would take the copy "
            "of a later call as a new row; to change it, keep its ID, and load it in each tool"
        )


def _parts(holder: Any, modules: set[str]) -> Iterable[object]:
    # `isinstance` would evaluate a lazy proxy.
    if issubclass(kind := type(holder), dict):
        return dict.values(holder)
    if kind in (list, tuple, collections.deque):
        return holder  # type: ignore[no-any-return]
    return vars(holder).values() if kind.__module__ in modules and kind.__dictoffset__ else ()


def warn_of_holders(context: object, changed: dict[str, Any], shared: dict[Any, Any], known: set[int]) -> None:
    """Looks for the new objects of the `changed` members in the `shared` ones, and in the application's variables."""
    new = {
        id(each): name
        for name, member in changed.items()
        for each in containers_of({name: member})
        if id(each) not in known and is_mutable(each)
    }
    if not new:
        return
    modules = application_modules(context)
    names = {str(each.get("__name__")) for each in modules}
    pending = [*shared.items(), *(each for module in modules for each in list(module.items()) if each[0][:2] != "__")]
    seen = known | {id(context)}
    for root, holder in pending:
        if id(holder) in new:
            warn(
                f"a tool has put an object of {root} into {new[id(holder)]!r} of its context; later calls get copies, "
                f"so their changes do not reach {root}; keep an ID there, or a copy"
            )
            return
        if id(holder) not in seen and len(pending) < _VISITS_MAX:
            seen.add(id(holder))
            # Another thread may change the holder.
            with contextlib.suppress(RuntimeError):
                pending += [(root, each) for each in [*itertools.islice(_parts(holder, names), _VISITS_MAX // 10)]]
