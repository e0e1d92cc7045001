"""Commands that run or load a project's own files."""

from __future__ import annotations

import posixpath
from shlex import join

from ood.detect.core.project import Project, string_entries
from ood.detect.orms.facts import OrmCommand
from ood.detect.source.resolution import compiler_options

_OUTPUTS = ("dist", "build", "lib")


def compiled_path(project: Project, file: str) -> str:
    """Return the actual or expected path of a file's compiled JavaScript; empty if none."""
    if not file.endswith("ts"):
        return file
    script, options = f"{file[:-2]}js", string_entries(compiler_options(project))
    declared = [posixpath.normpath(options["outDir"])] if "outDir" in options else []
    tails = (script, script.partition("/")[2])
    built = (f"{output}/{tail}" for output in (*declared, *_OUTPUTS) for tail in tails)
    if path := next(filter(project.has, built), ""):
        return path
    output = (*declared, *_OUTPUTS)[0]
    if "build" not in project.scripts or project.has_directory("node_modules"):
        return ""
    root = posixpath.normpath(options.get("rootDir", "src"))
    return f"{output}/{script.removeprefix(f'{root}/')}"


def command_for_file(project: Project, file: str, *arguments: str) -> OrmCommand:
    """Return the command that runs a JavaScript or TypeScript file of the project."""
    runners = ("tsx", "ts-node") if file.endswith("ts") else ()
    runner = next(filter(project.uses, runners), "")
    path = file if runner else compiled_path(project, file) or file
    line = join((runner or "node", path, *arguments))
    return OrmCommand(line, project.path(file), pending=not project.has(path))


def command_line_for(project: Project, file: str) -> str:
    """Return the shell line that runs a JavaScript or TypeScript file of the project."""
    return command_for_file(project, file).line
