"""Reads from a Dockerfile how a server is built and started."""

from __future__ import annotations

import json
import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import takewhile
from typing import NamedTuple

_INSTRUCTION = re.compile(r"^[ \t]*([A-Za-z]+)[ \t]+(.*)$")
_VARIABLE = re.compile(r"([A-Za-z_][A-Za-z0-9_]*)=(.*)", re.DOTALL)
_CONTAINER_ONLY = frozenset({"PATH", "PORT", "HOME", "HOST", "HOSTNAME", "NODE_OPTIONS"})
"""Container-specific variables; ood sets its own."""
_CONTAINER = re.compile(r"docker|container", re.IGNORECASE)
"""Variables by which a program detects a container, such as ``SOURCE=docker``."""
_PATH = re.compile(r"/[\w./-]*")
_OTHER_CONTAINER = re.compile(r"\w+://(?:[^/@]*@)?(?!localhost\b)[\w-]+(?::\d+)?(?:[/?].*)?")
"""The address of another container, whose name has no dots."""
_BUILDS = re.compile(r"(?:npm|pnpm|yarn)((?:\s+[\w@/.:=-]+)*\s+build[\w:.-]*(?:\s+[\w@/.:=-]+)*)")
"""A command that builds a package, and its arguments."""
_SCRIPT = re.compile(r"(?:npm run|(?:pnpm|yarn)(?: run)?) (\w[\w:.-]*)")
_APT = re.compile(r"\bapt(?:-get)?\s[^;&|]{0,200}?(?<!\S)(install|purge|remove)\s([^;&|>$`]*)")
_NO_BUILD = re.compile(r"\s(?:install|i|ci|add|dlx|exec)\s")


PLACEMENTS_MAX = 200
"""Placements to keep for a stage; copies between stages could multiply them."""


class Placement(NamedTuple):
    """A path of the repository, and where an image may have it.

    :ivar is_built: whether it came by way of another stage.
    """

    source: str
    target: str
    is_built: bool = False


@dataclass(frozen=True)
class DockerStage:
    """The commands, variables and paths of one stage in a Dockerfile.

    :ivar entrypoint: run with ``command`` as its arguments; empty without one.
    :ivar env: variables that are valid outside of the container, too.
    :ivar paths: the variables whose values are absolute paths in the container.
    :ivar volumes: the directories declared with ``VOLUME``.
    :ivar directory: its working directory.
    :ivar copies: files copied from other stages, as source and target paths relative to each
        stage's working directory.
    :ivar builds: the package manager's arguments for each build command, in any stage.
    :ivar scripts: the scripts of package.json that any stage runs without changing its directory.
    :ivar packages: the arguments of ``apt-get install``, except those that it removes again.
    """

    entrypoint: str = ""
    command: str = ""
    env: Mapping[str, str] = field(default_factory=dict)
    paths: Mapping[str, str] = field(default_factory=dict)
    volumes: tuple[str, ...] = ()
    directory: str = "/"
    copies: tuple[tuple[str, str], ...] = ()
    placements: tuple[Placement, ...] = ()
    builds: tuple[tuple[str, ...], ...] = ()
    scripts: tuple[str, ...] = ()
    packages: tuple[str, ...] = ()

    def start(self) -> str:
        """The command for a shell."""
        return f"{self.entrypoint} {self.command}".strip()


def parse_dockerfile(text: str) -> DockerStage:
    """Parse a Dockerfile; return its last stage, with the build commands of all stages."""
    stages: dict[str, DockerStage] = {}
    builds: list[tuple[str, ...]] = []
    scripts: list[str] = []
    current, name, number = DockerStage(), "", -1
    for instruction, value in _instructions(text):
        if instruction == "FROM":
            stages[name] = stages[str(number)] = current
            number += 1
            base, *named = re.sub(r"--\S+\s+", "", value).split()
            current = stages.get(base.lower(), DockerStage())
            name = named[1].lower() if len(named) > 1 else ""
        elif instruction == "CMD":
            current = replace(current, command=_command(value))
        elif instruction == "ENTRYPOINT":
            current = replace(current, entrypoint=_command(value), command="")
        elif instruction == "ENV":
            current = _with_variables(current, dict(_variables(value)))
        elif instruction == "VOLUME":
            current = replace(current, volumes=(*current.volumes, *_PATH.findall(value)))
        elif instruction == "WORKDIR":
            current = replace(current, directory=posixpath.join(current.directory, value))
        elif instruction == "COPY":
            copies = (*current.copies, *_copied(value, current.directory, stages))
            placed = (*current.placements, *_placed(value, current.directory, stages))
            current = replace(current, copies=copies, placements=placed[:PLACEMENTS_MAX])
        elif instruction == "RUN":
            current = _with_packages(current, value)
            parts = [part.strip() for part in value.split("&&")]
            here = takewhile(lambda part: not part.startswith("cd "), parts)
            scripts += [
                one[1] for one in map(_SCRIPT.fullmatch, here) if one and one[1] != "install"
            ]
            found = map(_BUILDS.fullmatch, parts)
            builds += [
                tuple(one[1].split()) for one in found if one and not _NO_BUILD.search(one[0])
            ]
    return replace(current, builds=tuple(builds), scripts=tuple(dict.fromkeys(scripts)))


def _with_packages(stage: DockerStage, command: str) -> DockerStage:
    for verb, words in _APT.findall(command):
        kept = [name for name in stage.packages if name not in words.split()]
        stage = replace(stage, packages=(*kept, *(words.split() if verb == "install" else ())))
    return stage


def _copy_arguments(value: str) -> tuple[str, list[str]]:
    """Return the stage that COPY reads from, if any, and its paths."""
    options, words = {}, value.split()
    while words and words[0].startswith("--"):
        key, _, options[key] = words.pop(0).partition("=")
    return options.get("--from", "").lower(), words


def rebased(path: str, old: str, new: str) -> str:
    """Return where a path is once the directory ``old`` is at ``new``; empty if it isn't in it."""
    relative = posixpath.relpath(posixpath.join("/", path), posixpath.join("/", old))
    return "" if relative.startswith("..") else posixpath.normpath(posixpath.join(new, relative))


def _placed(value: str, here: str, stages: Mapping[str, DockerStage]) -> Iterator[Placement]:
    """Yield where COPY puts the repository's directories. A package.json stands for its own."""
    origin, words = _copy_arguments(value)
    paths = [re.sub(r"(?<![^/])(?:package[^/]*\.json|\*)$", ".", word) for word in words]
    for source in map(posixpath.normpath, paths[:-1]):
        target = posixpath.normpath(posixpath.join(here, paths[-1]))
        if not origin:
            yield Placement(source.lstrip("/"), target)
        for earlier in stages[origin].placements if origin and origin in stages else ():
            if path := rebased(source, earlier.target, earlier.source):
                yield Placement(path, target, is_built=True)
            elif path := rebased(earlier.target, source, target):
                yield earlier._replace(target=path)


def _copied(value: str, here: str, stages: Mapping[str, DockerStage]) -> Iterator[tuple[str, str]]:
    """Yield the paths that COPY takes from a named stage, except packages."""
    origin, words = _copy_arguments(value)
    stage = stages.get(origin) if origin and not origin.isdigit() else None
    if stage is None or len(words) < 2:
        return
    *sources, target = words
    for source in sources:
        path = posixpath.relpath(posixpath.join("/", source), stage.directory)
        name = posixpath.basename(path)
        into = "." in name[1:] and (target.endswith("/") or target == "." or len(sources) > 1)
        absolute = posixpath.join(here, target, name if into else "")
        relative = posixpath.relpath(absolute, here)
        inside = not path.startswith("..") and not relative.startswith("..")
        if inside and path != relative and "node_modules" not in path:
            yield path, relative


def _instructions(text: str) -> Iterator[tuple[str, str]]:
    lines = (line for line in text.splitlines() if not line.lstrip().startswith("#"))
    for line in re.sub(r"\\[ \t]*\n", " ", "\n".join(lines)).splitlines():
        if found := _INSTRUCTION.match(line):
            yield found[1].upper(), found[2].strip()


def _command(value: str) -> str:
    """Convert a command in exec or shell form to a shell command."""
    try:
        words = json.loads(value)  # noqa: TID251 - as Docker reads it
    except ValueError:
        return value
    return shlex.join(map(str, words)) if isinstance(words, list) else value


def _with_variables(stage: DockerStage, variables: Mapping[str, str]) -> DockerStage:
    paths = {name: text for name, text in variables.items() if _PATH.fullmatch(text)}
    env = {name: text for name, text in variables.items() if not text.startswith("/")}
    return replace(stage, env={**stage.env, **env}, paths={**stage.paths, **paths})


def _variables(value: str) -> Iterator[tuple[str, str]]:
    """Yield the variables that ENV sets, without those that only make sense in a container."""
    try:
        words = shlex.split(value)
    except ValueError:
        return
    if words and "=" not in words[0]:  # the old form has one variable
        words = [f"{words[0]}={' '.join(words[1:])}"]
    for word in words:
        found = _VARIABLE.fullmatch(word)
        if found is None or found[1] in _CONTAINER_ONLY or _CONTAINER.search(word):
            continue
        if "$" not in found[2] and not _OTHER_CONTAINER.fullmatch(found[2]):
            yield found[1], found[2]
