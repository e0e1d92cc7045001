"""The pages of the documentation, and the code that they quote."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[2]
MANUAL = tuple(sorted((ROOT / "docs").rglob("*.md")))
PAGES = (
    *sorted(ROOT.glob("*.md")),
    *MANUAL,
    *sorted(
        readme
        for directory in ("examples", "benchmarks")
        for pattern in ("README.md", "*/README.md")
        for readme in (ROOT / directory).glob(pattern)
    ),
)
_BLOCK = re.compile(r"(?ms)^ *```(\w*)\n(.*?)^ *```")
_SPAN = re.compile(r"(`+)(.+?)\1", re.DOTALL)
_SHELL_LANGUAGES = ("", "sh", "bash", "console")
_PROMPT = re.compile(r"^\w*\$ ")
_COMMAND = re.compile(r"(?:^|&& |\| |: )(?:sudo )?ood ((?:'[^']*'|.)+?)(?= [&|<>#]| {2}|$)")
"""A command ends at a shell operator, or at a comment in the next column."""


def prose(page: Path) -> str:
    return _BLOCK.sub("", page.read_text())


def anchors(page: Path) -> set[str]:
    """Return the anchors of the headings, as GitHub forms them."""
    headings = re.findall(r"(?m)^#+ (.+)", prose(page))
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def code_spans(page: Path) -> list[str]:
    return [" ".join(span.split()) for _, span in _SPAN.findall(prose(page))]


def shell_blocks(page: Path) -> list[str]:
    return [block for language, block in _BLOCK.findall(page.read_text()) if language == "sh"]


def shell_lines(page: Path) -> Iterator[str]:
    """Yield the lines of shell examples; of a transcript, only those that the user types."""
    for language, block in _BLOCK.findall(page.read_text()):
        if language in _SHELL_LANGUAGES:
            lines = re.sub(r" \\\n\s*", " ", block).splitlines()
            typed = [_PROMPT.sub("", line) for line in lines if _PROMPT.match(line)]
            yield from (line for line in typed or lines if not line.startswith("#"))


def commands_in(line: str) -> Iterator[list[str]]:
    """Yield the arguments of each ``ood`` command in a shell line."""
    return map(shlex.split, _COMMAND.findall(line))


def ood_commands(page: Path) -> Iterator[list[str]]:
    """Yield the arguments of each ``ood`` command in the text and the examples."""
    for line in (*code_spans(page), *shell_lines(page)):
        yield from commands_in(line)


def transcript(page: Path) -> Iterator[tuple[str, list[str]]]:
    """Yield each command after a ``$`` prompt, with the lines of output shown for it."""
    for _, block in _BLOCK.findall(page.read_text()):
        before, *entries = re.split(r"(?m)^\$ ", block)
        assert not before, f"{page.name} has a block without a prompt: {before}"
        for entry in entries:
            command, *output = entry.splitlines()
            yield command, output
