"""Recognizes a project that is a well-known app, or that starts one."""

from __future__ import annotations

import re
from collections.abc import Sequence

from ood.detect.core.project import Project
from ood.detect.core.scripts import WORD, files_named_by, start_command
from ood.detect.request import StartScript
from ood.detect.source.imports import imported_directly
from ood.recipes.shipped import shipped_recipes

_PROGRAM = re.compile(
    r"(?:^|[;&|]) *(?:(?:\w+=\S*|exec|env|npx|bunx|-[\w-]+) +)*(@?[\w./-]+)",
    re.MULTILINE,
)
"""A word in the place of a command's program, without a version."""


def known_package(project: Project, start: StartScript) -> str:
    """Return the package with a recipe that runs when a project starts; usually empty."""
    command = start_command(project, start.interpreter, start.script)
    words = [start.script, *WORD.findall(command)]
    imported = imported_directly(project, start.script, *files_named_by(project, command))
    named = [project.package.get("name"), *_PROGRAM.findall(command)]
    for recipe in shipped_recipes().values():
        name = recipe.package
        is_imported = name in imported and name not in project.development
        if name in named or is_imported or _runs_program(project, name, words):
            return name
    return ""


def _runs_program(project: Project, package: str, words: Sequence[str]) -> bool:
    """Whether a command's words name a file of ``package``, or a program that it installs."""
    if any(f"node_modules/{package}/" in f"{word}/" for word in words):
        return True
    if not project.uses(package):
        return False
    manifest = project.installed(f"{package}/package.json")
    declared = project.settings(manifest).get("bin") if manifest else None
    programs = declared if isinstance(declared, dict) else (package.rpartition("/")[2],)
    return any(word.rpartition("/.bin/")[2] in programs for word in words)
