"""Makes a random program, and a random edit of it, from a seed."""

import copy
import random
from collections.abc import Iterator
from dataclasses import dataclass, field

EDITS = ("nothing", "insert", "remove", "rename", "reorder", "change argument", "add patch", "remove patch", "add bug")
COMBINATORS = ("gather", "group", "wait", "as_completed")


@dataclass
class Line:
    """A statement of a workflow function. Its `id` identifies the effect in both versions."""

    id: int
    kind: str
    #: The name in the history. Steps that are named "mail" differ only in their arguments.
    name: str = ""
    argument: int = 0
    #: The branches of a combinator, the new and the old side of a patch, or one body.
    blocks: list[list["Line"]] = field(default_factory=list)

    @property
    def seconds(self) -> float:
        """The duration of a sleep or a race. No two lines have the same."""
        return (20 + self.id * 37 % 101) / 1000

    def __repr__(self) -> str:
        label = f"{self.id}:{self.name or self.kind}{'*' * self.argument}"
        return label + "".join(map(repr, self.blocks))


def walk(block: list[Line]) -> Iterator[Line]:
    """Yields the lines of a block, and all that they contain."""
    for line in block:
        yield line
        for inner in line.blocks:
            yield from walk(inner)


class Program:
    """A workflow before and after an edit."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self._random = random.Random(seed)
        self.edit = EDITS[seed % len(EDITS)]
        self.is_strict = self._random.random() < 0.5
        #: With 2, the function continues as new once.
        self.rounds = self._random.choice([1, 1, 1, 2])
        #: The workflow that gets this seed's signals-with-start.
        self.mailbox = self._random.choice(["batch", "collector"])
        while True:
            self._count = 0
            old = [self._line() for _ in range(self._random.randint(3, 6))]
            if self._apply(new := copy.deepcopy(old)):
                break
        if self.edit == "remove patch":
            old, new = new, copy.deepcopy(new)
            patch = next(line for line in walk(new) if line.kind == "patch")
            vars(patch).update(vars(patch.blocks[0][0]))
        self.versions = (old, new)
        self.lines = tuple({line.id: line for line in walk(version)} for version in self.versions)
        patches = [line for line in (*walk(old), *walk(new)) if line.kind == "patch"]
        #: The new and the old step of the patch, if there is one.
        self.sides = [side.id for patch in patches for (side,) in patch.blocks]
        self.signals = self.rounds * sum(line.kind == "receive" for line in walk(old))

    def __str__(self) -> str:
        mode = "strict" if self.is_strict else "default"
        return f"{self.edit}, {mode} mode\n  version 0: {self.versions[0]}\n  version 1: {self.versions[1]}"

    def _make(self, kind: str, *blocks: list[Line], name: str = "") -> Line:
        self._count += 1
        return Line(self._count, kind, name, blocks=list(blocks))

    def _step(self) -> Line:
        return self._make("step", name=self._random.choice(["mail", f"step{self._count + 1}"]))

    def _simple(self) -> Line:
        kind = self._random.choice(["step"] * 4 + ["sleep", "child"])
        return self._step() if kind == "step" else self._make(kind, name=kind)

    def _block(self) -> list[Line]:
        return [self._simple() for _ in range(self._random.randint(1, 2))]

    def _line(self) -> Line:
        match kind := self._random.choice(["simple"] * 7 + ["combinator"] * 3 + ["receive", "timeout", "race", "set"]):
            case "simple":
                return self._simple()
            case "combinator":
                branches = [self._block() for _ in range(self._random.randint(2, 3))]
                return self._make(self._random.choice(COMBINATORS), *branches)
            case "timeout":
                return self._make(kind, self._block())
            case "race":
                return self._make(kind, [self._step()])
            case "set":
                return self._make(kind, [self._make("step", name="mail") for _ in range(3)])
            case _:
                return self._make(kind)

    def _apply(self, program: list[Line]) -> bool:
        """Edits a random line. Returns false if the edit does not fit that line."""
        # After an error, the other combinators leave their branches running.
        editable = ("group", "timeout") if self.edit == "add bug" else (*COMBINATORS, "timeout")
        blocks = [program] + [block for line in program if line.kind in editable for block in line.blocks]
        block, place = self._random.choice([(block, place) for block in blocks for place in range(len(block))])
        line = block[place]
        match self.edit:
            case "nothing":
                pass
            case "insert":
                block.insert(place, added := self._line() if block is program else self._simple())
                return added.kind != "receive"
            case "remove" if line.kind != "receive":
                del block[place]
            case "rename" if line.kind == "step":
                line.name = f"renamed{line.id}"
            case "reorder" if place > 0:
                block[place - 1 : place + 1] = line, block[place - 1]
            case "change argument" if line.kind in ("step", "child"):
                line.argument = 1
            case "add patch" | "remove patch" if line.kind == "step":
                block[place] = self._make("patch", [self._step()], [line])
            case "add bug":
                block.insert(place, self._make("bug", name=self._random.choice(["ValueError", "NameError"])))
            case _:
                return False
        return True
