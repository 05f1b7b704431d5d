"""Typing features that Python 3.11 lacks. Type checkers bring their own typing_extensions."""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from typing_extensions import TypeForm as TypeForm
    from typing_extensions import TypeVar

    Value = TypeVar("Value", default=Any)
    Reply = TypeVar("Reply", default=Any)
else:
    from typing import TypeVar

    TypeForm = type
    Value = TypeVar("Value")
    Reply = TypeVar("Reply")

#: The default wherever a type may be given: plain JSON.
JSON: Any = Any
