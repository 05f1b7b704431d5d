"""Types that pydantic converts. Nothing here imports it before the application has."""

import dataclasses
import functools
import inspect
import json
import types
from collections import deque
from collections.abc import Callable, Set
from typing import Annotated, Any, Literal, get_args, get_origin


def owns(kind: object) -> bool:
    """Whether a class is a model, or another of pydantic's types such as `AnyUrl`."""
    return isinstance(kind, type) and hasattr(kind, "__get_pydantic_core_schema__")


def is_in(hint: object) -> bool:
    """Whether an annotation names such a class."""
    return owns(get_origin(hint) or hint) or any(map(is_in, get_args(hint)))


def writes(hint: object) -> bool:
    """Whether all values of an annotation are written as pydantic reads them. Bytes outside a model are not."""
    origin, arguments = get_origin(hint), get_args(hint)
    if arguments and origin is not Literal and not dataclasses.is_dataclass(origin):
        return all(map(writes, arguments[:1] if origin is Annotated else arguments))
    return owns(hint) or origin is Literal or hint in (str, int, float, bool, types.NoneType, Any, ...)


def private_data(model: Any) -> dict[str, Any]:
    """Returns a model's private attributes, except locks, clients and what each instance draws, such as its time."""
    return {
        name: item
        for name, item in (getattr(model, "__pydantic_private__", None) or {}).items()
        if isinstance(item, list | dict)
        or (
            isinstance(item, str | int | float | None)
            and not getattr(model.__private_attributes__.get(name), "default_factory", None)
        )
    }


def unstored_names(model: Any) -> list[str]:
    """Returns what `model_copy` has set although it is no field, and the loaded relationships of SQLModel."""
    kind, held = type(model), vars(model)
    updated = sorted(getattr(model, "model_fields_set", set()) - kind.model_fields.keys())
    related = getattr(kind, "__sqlmodel_relationships__", {})
    return [name for name in (*updated, *related) if name in held and (name not in related or held[name])]


def merged(by_alias: Any, by_name: Any) -> Any:
    """Returns JSON that has each field under both its alias and its name."""
    if type(by_alias) is dict and type(by_name) is dict:
        return by_alias | {name: merged(by_alias.get(name), item) for name, item in by_name.items()}
    if type(by_alias) is list and type(by_name) is list:
        return list(map(merged, by_alias, by_name))
    return by_name


def _adapter(hint: Any) -> Any:
    from pydantic import TypeAdapter

    return TypeAdapter(hint)


_adapter_of_class = functools.lru_cache(maxsize=1_024)(_adapter)


def decoder(hint: object) -> Callable[[Any], Any]:
    """Returns a decoder that follows pydantic's rules. It is built at first use, like the model itself."""

    @functools.cache
    def validate() -> Callable[[str], Any]:
        own = getattr(hint, "model_validate_json", None) if isinstance(hint, type) else None
        method: Callable[..., Any] = own or _adapter(hint).validate_json
        # pydantic 2.11 added it. A field may have an alias for one direction only.
        return functools.partial(method, by_name=True) if "by_name" in inspect.signature(method).parameters else method

    def validate_row(value: Any) -> Any:
        """A table of SQLModel takes JSON as it is, and also holds values that are not valid."""
        try:
            return model.model_validate(value)
        except ValueError:
            return validate()(json.dumps(value))

    model: Any = hint
    if isinstance(hint, type) and getattr(hint, "model_config", {}).get("table"):
        return validate_row
    # In JSON mode, strict models accept dates and enums too.
    return lambda value: validate()(json.dumps(value))


def _load_row(row: Any) -> None:
    """A commit empties a row of SQLModel, and pydantic would write what is left."""
    try:
        for name in type(row).model_fields:
            getattr(row, name, None)
    except Exception as error:
        remedy = "call session.refresh() after the commit, or pass its ID"
        raise ValueError(f"its fields cannot be loaded ({type(error).__name__}); {remedy}") from None


def dump(value: Any, by_alias: bool, omits_unset: bool, order: Callable[[Any], bytes]) -> Any:
    """Returns a value's plain JSON. With `omits_unset`, a field that is None and was never set stays unset."""
    kind: type = type(value)
    if "__sqlmodel_relationships__" in vars(kind):
        _load_row(value)
    method = getattr(value, "model_dump", None) or functools.partial(_adapter_of_class(kind).dump_python, value)
    dumped = method(mode="json", by_alias=by_alias, round_trip=True)
    if _has_sets(kind):
        _sort_sets(dumped, method(by_alias=by_alias, round_trip=True, warnings=False), order)
    if omits_unset and _has_null(dumped):
        _drop_nulls(dumped, method(mode="json", by_alias=by_alias, round_trip=True, exclude_unset=True))
    return dumped


def is_patch(model: Any) -> bool:
    """A patch is named like one, or it requires no field and some of its defaults are None."""
    if "Patch" in model.__name__ or "Update" in model.__name__:
        return True
    fields = getattr(model, "model_fields", {}).values()
    return any(field.default is None for field in fields) and not any(field.is_required() for field in fields)


@functools.lru_cache(maxsize=1_024)
def _has_sets(model: type) -> bool:
    return "set'" in repr(getattr(model, "__pydantic_core_schema__", ""))


def _sort_sets(dumped: Any, original: Any, order: Callable[[Any], bytes]) -> None:
    """Sorts the lists of a model's JSON that stand for sets. Those of integers have a stable order already."""
    if type(dumped) is dict and isinstance(original, dict) and len(dumped) == len(original):
        for item, source in zip(dumped.values(), original.values(), strict=True):
            _sort_sets(item, source, order)
    elif type(dumped) is list and isinstance(original, list | tuple | deque):
        for item, source in zip(dumped, original, strict=False):
            _sort_sets(item, source, order)
    elif type(dumped) is list and isinstance(original, Set) and not all(type(each) is int for each in original):
        dumped.sort(key=order)


def _has_null(dumped: Any) -> bool:
    items = dumped.values() if type(dumped) is dict else dumped if type(dumped) is list else ()
    return any(item is None or (type(item) in (dict, list) and _has_null(item)) for item in items)


def _drop_nulls(dumped: Any, given: Any) -> None:
    """Removes the nulls that `given` lacks. Other defaults stay, so that a deploy cannot change a recorded value."""
    if type(dumped) is dict and type(given) is dict:
        for name, item in list(dumped.items()):
            if name in given:
                _drop_nulls(item, given[name])
            elif item is None:
                del dumped[name]
    elif type(dumped) is list and type(given) is list:
        for item, source in zip(dumped, given, strict=False):
            _drop_nulls(item, source)
