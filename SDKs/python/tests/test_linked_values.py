"""Values whose parts point back at each other."""

import itertools
from dataclasses import dataclass

import pytest
from pydantic import BaseModel, Field, model_validator

import flotilla
from flotilla._codec import Codec
from support import result_of

pytestmark = pytest.mark.flotilla


class Tree(BaseModel):
    name: str = ""
    children: list["Tree"] = []
    parent: "Tree | None" = Field(None, exclude=True)
    next: "Tree | None" = Field(None, exclude=True)

    @model_validator(mode="after")
    def link(self):
        for child, following in itertools.pairwise([*self.children, None]):
            child.parent, child.next = self, following
        return self


@dataclass
class Ring:
    next: "Ring | None" = None


@pytest.mark.parametrize(("name", "count"), [("leaf", 3), ("*" * 10, 3), ("leaf", 1_200)])
async def test_a_tree_whose_validator_restores_its_links_comes_back(name, count):
    @flotilla.step
    async def copy(tree: Tree) -> Tree:
        return tree

    @flotilla.workflow
    async def grow(tree: Tree) -> Tree:
        return await copy(tree)

    tree = await result_of(grow, Tree(children=[Tree(name=name) for _ in range(count)]))
    assert [child.parent is tree for child in tree.children] == [True] * count


def test_a_subtree_that_would_lose_its_parent_is_refused():
    with pytest.raises(flotilla.Unencodable, match="at parent"):
        Codec(Tree).encode(Tree(children=[Tree(children=[Tree()])]).children[0])


def test_a_cycle_of_stored_fields_is_refused_with_its_place():
    ring = Ring(Ring())
    ring.next.next = ring
    with pytest.raises(flotilla.Unencodable, match=r"encoded: next\.next points back"):
        Codec(Ring).encode(ring)
