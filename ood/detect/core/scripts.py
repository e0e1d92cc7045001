"""Follows a shell command into the scripts of package.json and the files that it runs."""

from __future__ import annotations

import re
from collections.abc import Iterator

from ood.detect.core.imports import needs_development
from ood.detect.core.project import Project

DEPTH_MAX = 4
"""Maximum depth of scripts that call each other."""
CHARACTERS_MAX = 20_000
"""Length at which a command isn't expanded any further; real ones have a few hundred."""

_CALL = re.compile(r"\b(?:npm|pnpm|yarn|bun)(?: run(?:-script)?)?(?: -s| --silent)? ([\w:.-]+)")
_WORD = re.compile(r"[\w@./-]+")
_CODE = re.compile(r"\.[cm]?[jt]s\Z")
_TYPESCRIPT_RUNNERS = frozenset({"ts-node", "tsx", "typescript"})


def expanded(project: Project, command: str) -> str:
    """Return a command with the scripts that it calls, and their hooks, in place of the calls."""

    def body(call: re.Match[str]) -> str:
        name, scripts = call[1], project.scripts
        if name not in scripts:
            return call[0]
        hooks = (scripts.get(f"pre{name}"), scripts.get(f"post{name}"))
        return " && ".join(filter(None, (*hooks, scripts[name])))  # arguments follow the script

    for _ in range(DEPTH_MAX):
        command = _CALL.sub(body, command[:CHARACTERS_MAX])
    return command


def own_files(project: Project, command: str) -> Iterator[str]:
    """Yield the project's code files that an expanded command names."""
    for word in dict.fromkeys(_WORD.findall(command)):
        is_code = _CODE.search(word) and project.has(word)
        path = word if is_code else project.script_file(word) if "/" in word else None
        if path and "node_modules/" not in path:
            yield path


def needs_tools(project: Project, command: str, *files: str) -> bool:
    """Whether a command needs a package that only ``devDependencies`` provide.

    :param files: files that it loads without naming them.
    """
    only = project.development.keys() - project.dependencies.keys()
    text = expanded(project, command)
    words = {part for word in _WORD.findall(text) for part in (word, *word.split("/"))}
    loaded = [*own_files(project, text), *files]
    is_typescript = any(word.endswith("ts") and _CODE.search(word) for word in (*words, *loaded))
    return (
        any(not words.isdisjoint(_programs(package)) for package in only)
        or (is_typescript and not only.isdisjoint(_TYPESCRIPT_RUNNERS))
        or (bool(only) and needs_development(project, loaded))
    )


def _programs(package: str) -> tuple[str, ...]:
    """Return likely names of a package's program, which are known only once it is installed."""
    scope, _, name = package.removeprefix("@").rpartition("/")
    if scope:
        return (package, scope, f"{scope}-{name}") if scope != "types" else ()
    return ("tsc",) if name == "typescript" else (name, re.sub(r"-(?:cli|ctl)\Z", "", name))
