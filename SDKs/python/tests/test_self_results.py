"""Steps that are annotated to return `Self`."""

from dataclasses import dataclass
from typing import Self

import pytest

import flotilla
from support import result_of

pytestmark = pytest.mark.flotilla


@dataclass
class Account:
    @flotilla.step
    def refresh(self) -> Self:
        return self

    @classmethod
    @flotilla.step
    def find(cls) -> list[Self]:
        return [cls()]


class Savings(Account):
    pass


async def test_self_is_the_class_that_the_step_is_called_on() -> None:
    @flotilla.workflow
    async def reading() -> str:
        return repr([await Account().refresh(), await Account.refresh(Savings()), await Savings.find()])

    assert await result_of(reading) == "[Account(), Savings(), [Savings()]]"
