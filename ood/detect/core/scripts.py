"""Follows a shell command into the scripts of package.json and the files that it runs."""

from __future__ import annotations

import re
from collections.abc import Container, Iterator
from shlex import quote

from ood.detect.core.project import Project

DEPTH_MAX = 4
"""Maximum depth of scripts that call each other."""
CHARACTERS_MAX = 20_000
"""Length at which a command isn't expanded any further; real ones have a few hundred."""

_CALL = re.compile(r"\b(?:npm|pnpm|yarn|bun)(?: run(?:-script)?)?(?: -s| --silent)? ([\w:.-]+)")
_ARGUMENT = re.compile(r"[ \t]+[^\s&;|]")
COMMAND = re.compile(r"""(?![\s&])(?:"[^"]*"|'[^']*'|\([^()]*\)|\\\n|(?! *&&)[^;\n])+""")
"""One of the commands that a shell runs in turn."""
_COMPOUND = re.compile(r"(?:^|[;&\n])[ \t]*(?:if|for|while|until|case|\{)\s")
_RUNS_SCRIPT = re.compile(
    r"\b(?:run-s|npm-run-all(?: -s| --serial)?)((?: [\w:.][\w:.-]*)+)(?= *(?:[;&]|$))"
)
_SHELL_COMMENT = re.compile(r"^[ \t]*#.*", re.MULTILINE)
_SHELL_FILE = re.compile(r"(?:\b(?:ba)?sh +|(?<!\S)\./)([\w./-]{1,200}\.sh)\b")
WORD = re.compile(r"[\w@./-]+")
CODE = re.compile(r"\.[cm]?[jt]s\Z")


def expand_command(project: Project, command: str, kept: Container[str] = ()) -> str:
    """Replace each ``npm run NAME`` in a command with that script and its pre/post hooks.

    :param kept: scripts whose calls stay.
    """

    def body(call: re.Match[str]) -> str:
        name, scripts = call[1], project.scripts
        if name not in scripts or name in kept:
            return call[0]
        before, after = scripts.get(f"pre{name}"), scripts.get(f"post{name}")
        has_arguments = _ARGUMENT.match(call.string, call.end())  # they must follow the script
        last = (after, scripts[name]) if has_arguments else (scripts[name], after)
        return " && ".join(filter(None, (before, *last)))

    for _ in range(DEPTH_MAX):
        command = _CALL.sub(body, command[:CHARACTERS_MAX])
    return command


def expand_sequence(project: Project, command: str, kept: Container[str] = ()) -> str:
    """Inline the package scripts that a command calls, including those of ``run-s``.

    The result can be split with :data:`COMMAND`. It is empty if it has conditions or loops.
    """

    def calls(series: re.Match[str]) -> str:
        return " && ".join(f"npm run {quote(name)}" for name in series[1].split())

    line = expand_command(
        project, _RUNS_SCRIPT.sub(calls, expand_command(project, command, kept)), kept
    )
    return "" if _COMPOUND.search(line) else line


def start_command(project: Project, interpreter: str, script: str) -> str:
    """Return the expanded shell command that starts an app; empty if Node runs it directly."""

    def text(path: str) -> str:
        return _SHELL_COMMENT.sub("", project.text(path)[:CHARACTERS_MAX]).strip()

    if interpreter == "node":
        return ""
    line = expand_command(
        project, f"npm run {quote(script or 'start')}" if interpreter == "npm" else text(script)
    )
    return expand_command(
        project, _SHELL_FILE.sub(lambda call: text(call[1]) or call[0], line, DEPTH_MAX)
    )


def files_named_by(project: Project, command: str) -> Iterator[str]:
    """Yield the project's code files that an expanded command names."""
    for word in dict.fromkeys(WORD.findall(command)):
        path = word if CODE.search(word) and project.has(word) else None
        if path is None and "/" in word:
            path = project.script_file(word) or project.script_file(f"{word}.ts")
        if path and "node_modules/" not in path:
            yield path
