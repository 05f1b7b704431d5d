"""Handles the changes that a tool's step makes to the graph's state in place, because a replay does not run the tool.

Each attempt gets a copy. A change that the tool's `Command` carries is merged into the graph's own object, which
parallel calls share in LangGraph. Any other change is refused.
"""

import contextlib
import copy
import logging
from collections.abc import Collection, Iterator
from typing import Any

from langgraph.store.base import BaseStore
from langgraph.types import Command

from .._encoding import warn
from .._equal_values import SCALARS
from ..errors import Unencodable, WrongState
from ._agent_runs import noting
from ._aliases import LISTS, Aliases, attributes_of, containers_of, copied, fill, first_difference, is_mutable, parts_of
from ._langgraph_edit_log import Edit, content_of, edits_of, edits_since, note_edits
from ._langgraph_messages import Conversations, conversations, copied_messages, is_conversation, text_of
from ._langgraph_results import dump, load
from ._members import assign, encoded_members, is_client, public_members
from ._merges import MISSING, Merge, is_equal
from ._outlines import exact_data, is_opaque, outline
from ._replay import local
from ._set_fields import lost_set_fields, with_set_fields
from ._untyped import behaves_alike, from_classes, with_classes


class SharingUpdate(dict[str, Any]):
    """`ToolNode` copies each update at once. The copy would lack the edits of the calls that end later."""

    shared: Collection[object] = ()

    def __deepcopy__(self, memo: dict[int, Any]) -> "SharingUpdate":
        own = SharingUpdate(copy.deepcopy(dict(self), memo | {id(each): each for each in self.shared}))
        own.shared = self.shared
        return own


class GivenState:
    """The injected arguments of one call, such as the state or a member of it, as they were at its turn."""

    def __init__(self, given: dict[str, Any]) -> None:
        self._given, self._is_taken = given, False

    def take(self) -> "GivenState":
        """Copies them at the first use, which follows the wait for other calls."""
        if not self._is_taken:
            self.bases = {name: _copy(item) for name, item in self._given.items()}
            self._members, self._is_taken = members_in(self._given), True
            self._aliases = Aliases(self._members)
            self._seen = {path: edits_of(item) for path, item in self._members.items()}
        return self

    @property
    def given(self) -> dict[str, Any]:
        """The graph's own objects."""
        return self._given

    def merge(self, caller: str, result: object, edits: list[Any], key: object, run: object) -> None:
        """Repeats the recorded edits, and makes the result carry the graph's own objects.

        `key` identifies the call across the runs of its node, and `run` is the current one.
        """
        first, first_run = local(("edited state", key), lambda: (self, run))
        self.take()
        first = self if first_run is run else first
        bases, updates, assigned = members_in(first.bases), _updates(result), list[object]()
        # Members may share an object, so the merge of one may change another.
        fresh = {
            path for path, *_ in edits if path in bases and first is self and is_equal(self._members[path], bases[path])
        }
        for path, place, name, moves, *apart in edits:
            if moves is None and path in self._given:
                holder, name = (
                    (_parts(updates[place][apart[0]]), from_classes(name)) if apart else (updates[place], name)
                )
                assigned.append(holder.get(name, MISSING))
                assign(self._given[path], name, assigned[-1])
            if moves is None or path not in bases or (own := self._members.get(path)) is None:
                continue
            if first is self or not any(each.key == key and each.run is not run for each in edits_of(own)):
                new = _restored(apart[0]) if place is None else updates[place][name]
                edit = Edit(key, run, own, content_of(own))
                # A task resumes without the edits of other tasks, although its recorded value has them.
                lacking = [] if first is self else edits_since(first._seen[path], edit.before)
                base = own if lacking or path in fresh else bases[path]
                note_edits(own, [*lacking, edit])
                is_stale = first is self and not is_equal(own, base)
                _merge_member(caller, name, Merge(self._aliases, moves, allows_equal=True), path, (base, own, new))
                if is_stale:
                    warn(
                        f"{caller} has edited the state without seeing a parallel edit of '{name}', and both are "
                        f"merged; if it checks that value, {_remedy(caller)}"
                    )
            if not apart:
                updates[place][name] = own
        for each in commands_in(result):
            if isinstance(each.update, dict):
                object.__setattr__(each, "update", update := SharingUpdate(each.update))
                update.shared = [*self._members.values(), *assigned]


def _is_step(caller: str) -> bool:
    return caller.startswith("step ")


def _remedy(caller: str) -> str:
    """Says how to avoid a parallel edit."""
    if _is_step(caller):
        return "edit that in a node that is no step, or let a reducer join the updates"
    return "give the tool inline=True, or keep that in the context"


def _merge_member(caller: str, name: str, merge: Merge, path: str, sides: tuple[Any, Any, Any]) -> None:
    """`sides` has the base, the graph's own object, and the edited value."""
    try:
        plan = merge.plan(path, *sides)
    except WrongState:
        with noting():
            raise WrongState(
                f"{caller} and parallel code have both changed '{name}' of the state in place, and "
                f"the changes cannot be merged; {_remedy(caller)}"
            ) from None
    if (merged := plan()) is not sides[1]:
        fill(sides[1], parts_of(merged) or {}, merged)


class StateCopies:
    """The copies that one attempt gets. With `is_alone`, no parallel call needs to see its edits in its update."""

    def __init__(self, given: GivenState, is_alone: bool) -> None:
        self._is_alone = is_alone
        messages = copied_messages(given.bases)
        self.copies = {name: _copy(item, messages) for name, item in given.bases.items()}
        self.conversations = Conversations(self.copies)
        self._before = {name: _content(item) for name, item in self.copies.items()}
        self._members = members_in(self.copies)
        self._encoded = encoded_members(self._members)
        self._exact = {path: self._exact_data(path) for path in self._members}
        self._held = {name: _parts(item) for name, item in self.copies.items() if has_members(item)}
        self._aliases = Aliases(self._members)
        self._unwatched = _unwatched(self.copies, self._aliases)

    def _exact_data(self, path: str) -> Any:
        """Stands for a member. A dict without JSON is split by its keys, which only the JSON would have."""
        if path in self._encoded:
            return exact_data(self._members[path], has_set_fields=False)
        member = self._members[path]
        return [(key, _with_keys(item)) for key, item in (member if isinstance(member, dict) else {"": member}).items()]

    def check(self, caller: str, result: object, sent: str | None = None) -> list[Any]:
        """Refuses a change that the tool's result does not carry. Returns the edits for `GivenState.merge`.

        No update can name the argument `sent`, so its change only needs a record.
        """
        updates = [item for each in commands_in(result) for item in each._update_as_tuples()]
        names = {name for name, _ in updates}
        carried = [_content(value) for _, value in updates]
        # JSON does not show that a text has become an enum or a date.
        edited = {path for path, data in self._exact.items() if self._exact_data(path) != data}
        for argument, before in self._before.items():
            after = _content(self.copies[argument])
            changed = {name for name in before | after if before.get(name) != after.get(name)}
            changed |= {name for name in after if f"{argument}.{name}" in edited}
            # The tool may have got one member of the state, whose name is unknown here.
            is_carried = changed <= names or any(
                each == after or all(name in each and each[name] == after.get(name) for name in changed)
                for each in carried
            )
            if changed and argument == sent:
                self._check_sent(caller, argument)
                continue
            # Nearly each update names the messages, for the tool's own one.
            if not is_carried or (changed and not self.conversations.are_carried(caller, [result, updates])):
                if _is_step(caller):
                    lacking = ", ".join(sorted(repr(each) for each in changed - names if each)) or "that change"
                    raise WrongState(f"{caller} has changed its input in place, and its result lacks {lacking}")
                raise WrongState(
                    f"{caller} or parallel code has changed the state in place; "
                    "return a Command with the update, or give the tool inline=True"
                )
        remedy = "do that in a node that is no step" if _is_step(caller) else "give it inline=True"
        # This is no error, because the object may be a service that outlives the run.
        for path, data in _unwatched(self.copies, self._aliases).items():
            if self._unwatched.get(path, data) != data:
                warn(f"{path} has changed while {caller} ran, and a replay will lack that; {remedy}")
        return [*self._edits(caller, result, edited), *self._assignments(result)]

    def _check_sent(self, caller: str, name: str) -> None:
        value = self.copies[name]
        record = _restorable(value) if name in self._encoded and encoded_members({name: value}) else None
        if record is None or first_difference(value, from_classes(record["value"]), name):
            raise Unencodable(
                f"{caller} has edited the object of the state that a Send has given it, and that would not come back "
                "equal from JSON; change a copy, and return that"
            )

    def with_references(self, result: object) -> tuple[Any, dict[str, Any]]:
        """Returns the result to record, and what `with_messages` needs."""
        return self.conversations.with_references(result) if commands_in(result) else (result, {})

    def _assignments(self, result: object) -> Iterator[list[Any]]:
        """Yields those to an argument with messages or without JSON that the result carries, or that it holds whole."""
        for argument, before in self._held.items():
            own = self.copies[argument]
            members = {} if argument in self._encoded else _parts(own)
            new = {k: v for k, v in members.items() if before.get(k, MISSING) is not v and not is_conversation(v)}
            removed = [k for k in before if k not in members] if argument not in self._encoded else []
            for place, update in enumerate(_updates(result) if new or removed else ()):
                if holders := [name for name, item in update.items() if item is own]:
                    yield from ([argument, place, with_classes(k), None, holders[0]] for k in [*new, *removed])
                else:
                    carried = (k for k, v in new.items() if is_equal(update.get(k, MISSING), v))
                    yield from ([argument, place, k, None] for k in carried)

    def _edits(self, caller: str, result: object, edited: set[str]) -> Iterator[list[Any]]:
        """An edited member is recorded apart if no update equals it, because later calls must see the edit."""

        after = encoded_members({path: self._members[path] for path in self._encoded}) if commands_in(result) else {}
        changed = {path: data for path, data in after.items() if data != self._encoded[path] or path in edited}
        # Those of a state are recorded one by one if it has no JSON.
        odd = [each for each in edited if each not in after and commands_in(result)]
        yield from self._edits_without_json(caller, result, sorted(each for each in odd if "." in each))
        carried = set[str]()
        moves = self._aliases.moves({path: self._members[path] for path in changed}) if changed else {}
        for place, update in enumerate(_updates(result) if changed else ()):
            for name, data in encoded_members({k: v for k, v in update.items() if not is_conversation(v)}).items():
                for path, own in ((each, self._members[each]) for each in changed):
                    is_named = path.partition(".")[2] in ("", name)
                    if is_named and changed[path] == data and type(update[name]) is type(own):
                        carried.add(path)
                        # A copy must not get later edits.
                        is_apart = update[name] is not own and self._is_alone
                        yield [path, place, name, moves[path], *[None] * is_apart]
                        break
        holders = {each.partition(".")[0] for each in carried}
        others = [each for each in changed if each not in carried | holders and each.partition(".")[0] not in carried]
        for path in others:
            argument, _, name = path.partition(".")
            if not name or argument not in others:
                if (plain := _restorable(self._members[path])) is not None:
                    yield [path, None, name or argument, moves[path], plain]
                else:
                    warn(f"{caller} has edited {path} in place, and parallel calls lack that; return that object")

    def _edits_without_json(self, caller: str, result: object, paths: list[str]) -> Iterator[list[Any]]:
        """LangGraph's serializer also takes NaN, arrays, and keys that are no text."""
        moves = self._aliases.moves({path: self._members[path] for path in paths}) if paths else {}
        for path in paths:
            own, name = self._members[path], path.partition(".")[2]
            if places := [place for place, update in enumerate(_updates(result)) if update.get(name) is own]:
                yield [path, places[0], name, moves[path]]
                continue
            try:
                yield [path, None, name, moves[path], {"serialized": dump(own)}]
            except Unencodable:
                if self._has_changed_parts(path, [update.get(name) for update in _updates(result)]):
                    continue
                raise Unencodable(
                    f"{caller} has edited '{name}' in place, and that holds a value which cannot be recorded; "
                    "keep such a value in another member"
                ) from None

    def _has_changed_parts(self, path: str, values: list[object]) -> bool:
        """Whether one of an update's dicts has each item of a member that has changed, for its reducer to join."""
        if path in self._encoded or not isinstance(own := self._members[path], dict):
            return False
        before, after = dict(self._exact[path]), dict(self._exact_data(path))
        # A reducer neither removes nor moves an item.
        if [*after][: len(before)] != [*before]:
            return False
        changed = [key for key in after if before.get(key) != after[key]]
        return any(
            isinstance(each, dict) and all(is_equal(each.get(key, MISSING), own[key]) for key in changed)
            for each in values
        )


def _with_keys(value: object) -> object:
    keys = [[*each] for each in containers_of({"": value}) if isinstance(each, dict)]
    return exact_data(value, has_set_fields=False), keys


def _restored(record: dict[str, Any]) -> object:
    """Returns a member that was recorded apart from the update."""
    return (
        load(record["serialized"]) if "serialized" in record else with_set_fields(from_classes(record["value"]), record)
    )


def _restorable(value: object) -> dict[str, Any] | None:
    with contextlib.suppress(ValueError, TypeError, Unencodable):
        if behaves_alike(value, back := from_classes(plain := with_classes(value))):
            return {"value": plain} | lost_set_fields(value, back)
    return None


def has_members(state: object) -> bool:
    """Whether a tool can assign the members of an injected argument."""
    return parts_of(state) is not None and is_mutable(state) and not isinstance(state, (*LISTS, set))


def commands_in(result: object) -> list[Command[Any]]:
    """Returns those of a tool's or a node's result."""
    return [each for each in (result if isinstance(result, list) else [result]) if isinstance(each, Command)]


def _updates(result: object) -> list[dict[str, Any]]:
    return [each.update for each in commands_in(result) if isinstance(each.update, dict)]


def _copy(state: object, copies: dict[int, Any] | None = None) -> Any:
    """Shares the messages, which are too many to copy deeply for each call, unless `copies` has them by their IDs."""
    messages = {id(message): message for each in conversations(state).values() for message in each}
    return copied(state, messages | (copies or {}))


def members_in(given: dict[str, Any]) -> dict[str, Any]:
    """Returns the containers that an update may carry, by their paths. An argument may be one member of the state."""
    members = dict(given)
    for name, item in given.items():
        members |= {} if isinstance(item, list) else {f"{name}.{k}": v for k, v in (parts_of(item) or {}).items()}
    return {
        path: item
        for path, item in members.items()
        if parts_of(item) is not None
        and not isinstance(item, tuple)
        and not (is_conversation(item) if "." in path else conversations(item))
    }


def _parts(state: Any) -> dict[str, Any]:
    return {"": state} if isinstance(state, list | set) or (parts := parts_of(state)) is None else parts


def _objects_in(value: object) -> list[object]:
    """Returns the objects of plain classes in a value, which its copies share."""
    parts = [item for each in containers_of({"": value}) for item in (parts_of(each) or {}).values()]
    return [each for each in (value, *parts) if type(each) not in SCALARS and is_opaque(each)]


def _content(state: Any) -> dict[str, bytes]:
    parts = {} if is_opaque(state) else _parts(state)
    texts = {name: hash(tuple(map(text_of, item))) for name, item in parts.items() if is_conversation(item)}
    content = encoded_members(parts | texts)
    # An object without JSON is shared, and only its own data show a change.
    for name, item in parts.items():
        if name not in content:
            members = [encoded_members(public_members(each)) for each in (item, *_objects_in(item))]
            content[name] = repr([outline(item), members]).encode()
    return content


def _unwatched(given: dict[str, Any], aliases: Aliases) -> dict[str, str]:
    """Returns the outlines of the attributes that `_content` lacks: private ones, and those of shared objects."""
    data = {path: outline(item) for path, item in aliases.unrecorded_members().items() if type(item) in SCALARS}
    for name, state in given.items():
        # Another thread may change a shared object meanwhile.
        with contextlib.suppress(RuntimeError):
            for key, item in _parts(state).items():
                for place, each in enumerate(() if is_conversation(item) else _objects_in(item)):
                    is_service = isinstance(each, BaseStore | logging.Logger) or is_client(each)
                    for attribute, value in () if is_service else attributes_of(each).items():
                        owner = f"{type(each).__name__} number {place + 1}" if place else type(each).__name__
                        data[f"{attribute} of the {owner} in '{key or name}'"] = outline(value)
    return data
