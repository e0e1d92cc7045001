"""Results of detection."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from ood.errors import Choice, FrontendWithApi
from ood.model.plan import FILES_IN

FIRST_START_MS = 300_000
"""Time for a program that creates its database on the first start: minutes on a small machine."""


@dataclass(frozen=True)
class Server:
    """The script, arguments and environment that start an app's server process.

    :ivar script: the file relative to the app's directory; with npm the name of a script.
    :ivar args: its arguments; :data:`~ood.model.values.placeholders.DATA` and
        :data:`~ood.model.values.placeholders.PORT` in them and in ``env`` are replaced later.
    :ivar writes: paths below the app's directory that the program writes to and needs again.
    :ivar makes_database: whether its first start takes long, because it creates a database.
    :ivar health: a page that exists only once it is ready, if it listens earlier.
    :ivar command_line: the shell command for ood to write to ``script``.
    :ivar summary: what people are shown in its place, if that has details for ood alone.
    """

    script: str
    interpreter: str = "node"
    args: tuple[str, ...] = ()
    node_args: tuple[str, ...] = ()
    env: Mapping[str, str] = field(default_factory=dict)
    writes: tuple[str, ...] = ()
    makes_database: bool = False
    health: str = ""
    command_line: str = ""
    summary: str = ""

    def settings(self) -> dict[str, Any]:
        """Return the server as app settings, omitting defaults."""
        values = {
            "script": self.script,
            "interpreter": self.interpreter if self.interpreter != "node" else "",
            "args": list(self.args),
            "nodeArgs": list(self.node_args),
            "env": dict(self.env),
            "shared": list(self.writes),
            "listenTimeout": FIRST_START_MS if self.makes_database else 0,
            "healthPath": self.health,
            "healthTimeout": FIRST_START_MS if self.health else 0,
        }
        return {key: value for key, value in values.items() if value}

    def command(self) -> str:
        """Return the command as a person would type it."""
        if self.command_line:
            return self.summary or self.command_line
        if self.interpreter == "npm":
            extra = ("--", *self.args) if self.args else ()
            return shlex.join(("npm", "run", self.script, *extra))
        env = [f"{name}={shlex.quote(value)}" for name, value in self.env.items()]
        program = () if self.interpreter == "none" else (self.interpreter,)
        return " ".join((*env, shlex.join((*program, *self.node_args, self.script, *self.args))))


@dataclass(frozen=True)
class Site:
    """A static site: a directory of files that ood serves itself.

    :ivar directory: relative to the app's directory, which is the default.
    :ivar fallback: the file for unknown paths, if the browser's router handles them.
    """

    directory: str = ""
    fallback: str = ""

    def settings(self) -> dict[str, Any]:
        """Return the static site as app settings, omitting defaults."""
        values = {"type": "static", "root": self.directory, "fallback": self.fallback}
        return {key: value for key, value in values.items() if value}

    def command(self) -> str:
        """Describe what is served."""
        return f"{FILES_IN} {self.directory or 'it'}"


Serving = Server | Site


@dataclass(frozen=True)
class Question:
    """A question that the user has to answer, because detection can't decide it.

    :ivar option: name of the answer for :func:`~ood.detect.detection.plan_build`.
    :ivar choices: likely answers, the likeliest first; empty for free text.
    :ivar site: a front end and its API, which can be deployed together without an answer.
    """

    option: str
    text: str
    choices: tuple[Choice, ...] = ()
    site: FrontendWithApi | None = None


@dataclass(frozen=True)
class PackageManager:
    """The package manager that a project uses, and its version.

    :ivar name: ``npm``, ``pnpm``, ``yarn`` or ``bun``.
    :ivar version: may be only the major version; empty: any.
    :ivar because: the file that decided it, for messages.
    :ivar file: its own program in the sources, if there is one.
    :ivar all_scripts: whether all packages may run install scripts, because the project has no
        policy of its own.
    :ivar required: the range of npm's versions that can install the project; empty: any.
    """

    name: str
    version: str = ""
    because: str = "package.json"
    file: str = ""
    all_scripts: bool = True
    required: str = ""


@dataclass(frozen=True)
class Copy:
    """A file or directory to copy after the build, to where the server expects it.

    :ivar source: a file or directory, relative to the app's directory; it may be missing.
    :ivar target: its destination.
    """

    source: str
    target: str


@dataclass(frozen=True)
class BuildCommand:
    """One call of the package manager in a build, such as ``run build``.

    :ivar arguments: for the package manager.
    :ivar directory: working directory, relative to the root of the sources.
    :ivar unchecked: arguments that build without checking types, if that is another command.
    :ivar evidence: the file that calls for it; empty for a script of package.json.
    """

    arguments: tuple[str, ...]
    directory: str = ""
    unchecked: tuple[str, ...] = ()
    evidence: str = field(default="", compare=False)
    is_inferred: bool = field(default=False, compare=False)


@dataclass(frozen=True)
class BuildPlan:
    """The detected way to install and build a project.

    All paths are relative to the sources.

    :ivar title: its kind, such as ``Next.js``.
    :ivar directory: the app's own directory within the sources; empty: their root.
    :ivar base: where to install: the root of the workspace that it belongs to.
    :ivar manager: the package manager; None: nothing has to be installed.
    :ivar whole: whether it needs its development dependencies even without a build.
    :ivar build: build commands, in order.
    :ivar env: variables for the build.
    :ivar files: content by name of files to create first, relative to ``directory``.
    :ivar lacking: a program that the app runs on and that is not installed, such as Deno.
    :ivar frontend: the directory of a front end that ood has to serve itself.
    :ivar expected: the likely result, as far as it is known before the build.
    :ivar question: has to be answered before anything is done.
    """

    title: str
    directory: str = ""
    base: str = ""
    manager: PackageManager | None = None
    whole: bool = False
    build: tuple[BuildCommand, ...] = ()
    env: Mapping[str, str] = field(default_factory=dict)
    files: Mapping[str, str] = field(default_factory=dict)
    frontend: str = ""
    expected: Serving | None = None
    lacking: str = ""
    question: Question | None = None


@dataclass(frozen=True)
class Result:
    """A detected way to serve a built project, as a server or a static site.

    :ivar title: its kind, such as ``Next.js, standalone``.
    :ivar directory: working directory, relative to the root of the sources.
    :ivar copies: to be done first, in order.
    :ivar prune: whether it runs without the build's dependencies.
    :ivar evidence: the file that declares it; empty if it follows from the names of files.
    """

    title: str
    serving: Serving
    directory: str = ""
    copies: tuple[Copy, ...] = ()
    prune: bool = True
    evidence: str = field(default="", compare=False)

    def settings(self) -> dict[str, Any]:
        """Return the result as app settings, omitting defaults."""
        directory = {"directory": self.directory} if self.directory else {}
        return {**self.serving.settings(), **directory}
