"""Keeps the text of numbers for `Decimal`, and out of all other values."""

from typing import Any, ClassVar


class Digits(float):
    """A number of another language that a float would round or rescale."""

    #: Whether this process has parsed one. Until then, no value has to be searched.
    exist: ClassVar[bool] = False
    text: str

    @staticmethod
    def parse(text: str) -> float:
        """Returns a plain float if that has the same text."""
        if repr(value := float(text)) != text:
            value = Digits(value)
            value.text, Digits.exist = text, True
        return value


def with_floats(value: Any) -> Any:
    """Returns parsed JSON without `Digits`, which libraries such as orjson refuse. It changes containers in place."""
    kind = type(value)
    if kind is dict or kind is list:
        for key, item in value.items() if kind is dict else enumerate(value):
            value[key] = with_floats(item)
    return float(value) if kind is Digits else value
