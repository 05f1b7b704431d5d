"""Signs that a class has changed since its value was recorded. The engine checks inputs and results itself."""

import dataclasses
from typing import Any

from ._error_classes import is_known


def of_field(recorded: object, value: object) -> str | None:
    """Describes a recorded member that a record ignores while one of its fields takes a default."""
    if dataclasses.is_dataclass(value):
        fields = [{field.name} for field in dataclasses.fields(value)]
    else:
        known = getattr(type(value), "model_fields", {}).items()
        fields = [{name, field.alias or name, field.serialization_alias or name} for name, field in known]
    if not isinstance(recorded, dict) or not fields:
        return None
    ignored = [name for name in recorded if not name.startswith("$") and not hasattr(value, name)]
    ignored = [name for name in ignored if not any(name in names for names in fields)]
    unset = [min(names) for names in fields if names.isdisjoint(recorded)]
    if not ignored or not unset:
        return None
    return f"{type(value).__qualname__} ignores the recorded member {ignored[0]!r}, and {unset[0]!r} takes its default"


def of_error(cause: dict[str, Any], error: BaseException | None) -> str | None:
    """Describes how the class of a step's recorded error has changed."""
    if error is None and not is_known(cause):
        return f"the error class {cause['type']!r} is not registered; import its module, or register it with that name="
    return of_field(cause["value"], error)
