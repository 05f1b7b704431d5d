"""The default of an input parameter."""

from dataclasses import dataclass, field

import pytest

import flotilla
from support import result_of

pytestmark = pytest.mark.flotilla


@dataclass
class Options:
    tags: list[str] = field(default_factory=list)


USUAL = Options()


async def test_each_execution_gets_its_own_copy_of_a_mutable_default() -> None:
    @flotilla.workflow
    async def tag(options: Options = Options()) -> list[str]:  # noqa: B008
        options.tags.append("seen")
        return options.tags

    assert [await result_of(tag), await result_of(tag)] == [["seen"], ["seen"]]


async def test_a_default_with_a_name_keeps_its_identity() -> None:
    local = Options()

    @flotilla.workflow
    async def is_usual(options: Options = USUAL) -> bool:
        return options is USUAL

    @flotilla.workflow
    async def is_local(options: Options = local) -> bool:
        return options is local

    assert await result_of(is_usual)
    assert await result_of(is_local)
