"""Outputs and checkpoints store a model's unset fields as null, because their outside readers expect every field."""

import contextlib
from collections import deque
from typing import Any

from ._encoding import members_of, warn
from ._equal_values import SCALARS

# Bounds the cost for large values, and ends cycles.
_PARTS_MAX = 64


def warn_of_nulls(value: object, payload: bytes) -> None:
    """Logs the models in such a value whose `exclude_unset` may differ from their writer's."""
    if b"null" not in payload:
        return
    parts: list[Any] = [value]
    # A dataclass may lack one of its fields.
    with contextlib.suppress(AttributeError):
        for part in parts:
            if type(part) in SCALARS:
                continue
            members = part if isinstance(part, dict) else members_of(part) or {}
            if hasattr(kind := type(part), "model_validate_json"):
                _check_model(kind, part)
            items = part if isinstance(part, list | tuple | deque) else members.values()
            parts += [item for item, _ in zip(items, range(_PARTS_MAX - len(parts)), strict=False)]


def _check_model(kind: Any, model: Any) -> None:
    optional = [name for name, field in kind.model_fields.items() if field.default is None]
    if any(name in model.model_fields_set and getattr(model, name) is None for name in optional):
        warn(
            f"an unset field such as {kind.__qualname__}.{optional[0]} counts as set to None in the output of a child "
            "or a method, and in a checkpoint; if you rely on exclude_unset, pass model_dump(exclude_unset=True)"
        )
