"""A dict that stands for a dataclass or a model."""

from dataclasses import dataclass

import pytest
from pydantic import AliasChoices, AliasPath, BaseModel, Field, RootModel, model_validator

from flotilla._codec import Codec


@dataclass
class Price:
    off: int = 0


class Order(BaseModel):
    prices: list[Price] = Field([], validation_alias=AliasChoices("lines", AliasPath("cart", 0)))


class Open(BaseModel, extra="allow"):
    pass


class Migrated(BaseModel):
    new: int

    @model_validator(mode="before")
    @classmethod
    def migrate(cls, data):
        return {"new": data["old"]}


@pytest.mark.parametrize(
    ("hint", "value", "path"),
    [
        (Price, {"discount": 1}, "discount"),
        (Order | None, {"error": "declined"}, "error"),
        (Order, {"prices": [{}]}, None),
        (list[Order], [{"lines": [{"discount": 1}]}], "[0].lines[0].discount"),
        (Price, {"off": 1}, None),
        (Order, {"cart": [[{"off": 1}]]}, None),
        (Open, {"any": 1}, None),
        (Migrated, {"old": 1}, None),
        (RootModel[dict[str, int]], {"any": 1}, None),
    ],
)
def test_a_key_is_logged_once_if_no_field_takes_it(hint, value, path, caplog):
    codec = Codec(hint, "the result")
    for _ in range(2):
        codec.encode(value)
    assert caplog.messages == ([f"the result comes back changed at {path}: no field takes that key"] if path else [])
