"""The guides show tested code in every language, the README's worker runs, and the manual's links resolve.

A snippet is the code between the comments `snippet: NAME` and `end snippet`. Regions with one name are joined.
`make docs` compiles the Swift snippets.
"""

import re
import subprocess
import textwrap
from pathlib import Path

import pytest

from support import COMMAND, REPOSITORY, eventually, started, stock_node

SOURCES = {
    "python": "SDKs/python/tests/test_guides*.py",
    "go": "SDKs/go/internal/guides/*.go",
    "java": "SDKs/java/src/test/java/guides/*.java",
}
NAMES = "workflows steps timeouts messages children compensation changing-code testing queues schedules objects"
NAMES += " handlers interceptors streams"
GUIDES = [REPOSITORY / "docs/guides" / f"{name}.md" for name in NAMES.split()]
README = REPOSITORY / "README.md"
BLOCK = re.compile(r"^```(\w*)\n(.*?)\n```", re.DOTALL | re.MULTILINE)
REGION = re.compile(r"(?:#|//) snippet: (\w+)\n(.*?)\s*(?:#|//) end snippet", re.DOTALL)


def snippets(language: str) -> dict[str, str]:
    regions: dict[str, list[str]] = {}
    for file in sorted(REPOSITORY.glob(SOURCES[language])):
        for name, code in REGION.findall(file.read_text()):
            regions.setdefault(name, []).append(textwrap.dedent(code))
    return {name: "\n\n".join(parts) for name, parts in regions.items()}


def blocks(page: Path, language: str) -> list[str]:
    return [code for kind, code in BLOCK.findall(page.read_text()) if kind == language]


def anchors(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.*)", BLOCK.sub("", page.read_text()), re.MULTILINE)
    return {re.sub(r"\]\(.*?\)|[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}


@pytest.mark.parametrize("language", SOURCES)
def test_the_guides_show_exactly_the_tested_snippets(language: str) -> None:
    shown = {code for guide in GUIDES for code in blocks(guide, language)}
    assert shown == set(snippets(language).values())


@pytest.mark.parametrize("guide", GUIDES, ids=lambda guide: guide.stem)
def test_a_guide_shows_each_example_in_all_four_languages(guide: Path) -> None:
    languages = [*SOURCES, "swift"]
    shown = [kind for kind, _ in BLOCK.findall(guide.read_text()) if kind in languages]
    assert shown
    assert shown == languages * (len(shown) // len(languages))


@pytest.mark.parametrize(
    ("system", "output"), [("temporal", "reserved kettle for ann\n['kettle']\n"), ("dbos", "1\npaid\n")]
)
def test_the_program_of_a_migration_page_runs(system: str, output: str, tmp_path: Path) -> None:
    _, code = blocks(REPOSITORY / f"docs/start/from-{system}.md", "python")
    with started(code, tmp_path) as process:
        assert process.communicate(timeout=60)[0] == output


def test_the_readme_has_at_most_100_lines() -> None:
    assert len(README.read_text().splitlines()) <= 100


def test_the_readmes_worker_serves_a_start_from_the_command_line(tmp_path: Path) -> None:
    # agent_tests runs the second block.
    code, _ = blocks(README, "python")
    with stock_node() as address, started(code.replace("127.0.0.1:8001", address), tmp_path):
        start = [COMMAND, "workflow", "start", "order", "--input", '"kettle"', "--wait", "--http", address]
        # The start fails until the worker has registered.
        output = eventually(lambda: subprocess.run(start, capture_output=True, text=True, timeout=30).stdout)
        assert output == '"charged for a kettle"\n'


def test_every_relative_link_leads_to_a_file_and_a_heading() -> None:
    patterns = ["*.md", "docs/**/*.md", "SDKs/*/README.md", "SDKs/*/examples/README.md", "Sources/**/*.md"]
    broken = []
    for page in [page for pattern in patterns for page in REPOSITORY.glob(pattern)]:
        prose = re.sub(r"`[^`\n]+`", "", BLOCK.sub("", page.read_text()))
        for link in re.findall(r"\]\(([^):\s]+)\)", prose):
            path, _, anchor = link.partition("#")
            target = page.parent / path if path else page
            if not target.exists() or (anchor and anchor not in anchors(target)):
                broken.append(f"{page.relative_to(REPOSITORY)}: {link}")
    assert broken == []
