"""Facts about a project's build and start. Paths are relative to the root of its sources."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from ood.detect.core.plan import BuildCommand, Copy, PackageManager, Question, Server, Site
from ood.detect.request import StartScript
from ood.model.plan import DECLARED

DIRECTORY = "directory"
"""The answer that selects the app among several packages."""
SCRIPT = "script"
"""The answer that selects the start script."""
STAYS = "stays"
"""ood's own answer for an app that has been made from the root of its sources."""
CONVENTIONS = "conventions"
"""ood's own answer for an app from a version in which conventions beat the project's commands."""
API = "api"
"""ood's own answer for a front end whose API is another app: an ``ApiAddress``."""
API_PREFIX = "/api"
"""The usual prefix of an API's paths."""

INSTALL_COMMAND, BUILD_COMMAND, START_COMMAND = "installCommand", "buildCommand", "startCommand"
COMMAND_FILE = "ood-start.sh"
"""The file for a start command that needs a shell."""


class SourceEdit(msgspec.Struct, frozen=True, kw_only=True):
    """A change that ood makes to a project's files before anything is installed.

    :ivar summary: says what changes, before the names of the files.
    :ivar files: their new content.
    """

    name: str
    summary: str
    files: Mapping[str, str]
    evidence: str
    basis: str = DECLARED


class BuildRecipe(msgspec.Struct, frozen=True, kw_only=True):
    """The package manager and commands that install and build one package.

    See :class:`~ood.detect.core.plan.BuildPlan` for the other fields.

    :ivar members: the packages of its workspace.
    :ivar fallback: the recipe by another lock file, in case this one's is outdated.
    """

    directory: str = ""
    base: str = ""
    members: tuple[str, ...] = ()
    manager: PackageManager | None = None
    whole: bool = False
    builds: tuple[BuildCommand, ...] = ()
    env: Mapping[str, str] = {}
    fallback: BuildRecipe | None = None


class LocalhostCall(msgspec.Struct, frozen=True, kw_only=True):
    """A port on localhost that a front end's code calls, and the file that does so.

    :ivar is_own: whether that is the app's server, on its developer's machine.
    """

    port: int
    file: str
    is_own: bool


class Frontend(msgspec.Struct, frozen=True, kw_only=True):
    """A front end that is built separately from its server.

    :ivar variables: those for the API's address, with their values for developers.
    :ivar strips_prefix: whether its development proxy removes ``/api``, unknown to the server.
    """

    recipe: BuildRecipe
    variables: Mapping[str, str] = {}
    strips_prefix: bool = False


class ApiUse(msgspec.Struct, frozen=True, kw_only=True):
    """The variables and paths by which a server-rendered front end calls a separate API app.

    :ivar variables: as in :class:`Frontend`.
    :ivar nuxt_variables: the same for Nuxt's public runtime configuration; None without Nuxt.
    :ivar paths: the API's paths outside of ``/api``.
    :ivar pages: those of them that are pages, too.
    """

    variables: Mapping[str, str] = {}
    nuxt_variables: Mapping[str, str] | None = None
    paths: tuple[str, ...] = ()
    pages: tuple[str, ...] = ()


class DeclaredProcess(msgspec.Struct, frozen=True, kw_only=True):
    """A cron job or background worker declared in a Procfile, app.json or vercel.json.

    :ivar name: empty if it has none.
    :ivar script: the file or script that its command runs, if that is known.
    :ivar schedule: empty unless it is a job.
    """

    name: str
    command: str
    evidence: str
    script: str = ""
    schedule: str = ""
    timezone: str = ""


class ExampleFile(msgspec.Struct, frozen=True, kw_only=True):
    """A missing configuration file, and the example of it that the project ships.

    Both paths are relative to the app's directory.
    """

    example: str
    path: str
    is_required: bool


class ServingFacts(msgspec.Struct, frozen=True, kw_only=True):
    """The detected way to serve an app: a server to start, or a static site.

    It has a ``server``, a ``site``, a ``question`` for the user, or none of them.

    :ivar copies: relative to the app's directory.
    :ivar prune: whether it runs without development dependencies.
    :ivar pages: the directory of built pages that the server doesn't send.
    :ivar handed_pages: built pages that belong in a directory which the server publishes.
    :ivar needs_md4: whether a package uses a hash that OpenSSL 3 has disabled.
    """

    start: StartScript | None = None
    title: str = ""
    evidence: str = ""
    basis: str = DECLARED
    server: Server | None = None
    site: Site | None = None
    question: Question | None = None
    copies: tuple[Copy, ...] = ()
    prune: bool = False
    pages: str = ""
    handed_pages: Copy | None = None
    examples: tuple[ExampleFile, ...] = ()
    needs_md4: bool = False


class BuildFacts(msgspec.Struct, frozen=True, kw_only=True):
    """The findings of the source analysis on how a project is installed and built.

    :ivar directory: the app's directory.
    :ivar base: that of its workspace.
    :ivar command_directory: where ``buildCommand`` runs.
    :ivar lacking: a runtime that isn't installed, such as Bun.
    :ivar is_built: whether the program that settings name needs no build.
    :ivar expected: the start, as far as the sources tell.
    :ivar unshown_frontend: the directory of pages that an app without a home page may lack.
    :ivar plugin_directories: those into which the app installs programs.
    :ivar generated: source files that the app writes at its start, with the evidence.
    :ivar unused_commands: declared commands that ood doesn't run, by their file.
    """

    directory: str = ""
    base: str = ""
    command_directory: str = ""
    question: Question | None = None
    lacking: str = ""
    recipe: BuildRecipe = BuildRecipe()
    is_built: bool = False
    edits: tuple[SourceEdit, ...] = ()
    frontend: Frontend | None = None
    local_calls: tuple[LocalhostCall, ...] = ()
    api: ApiUse | None = None
    expected: ServingFacts = ServingFacts()
    unshown_frontend: str = ""
    health_path: str = ""
    plugin_directories: tuple[str, ...] = ()
    generated: Mapping[str, str] = {}
    processes: tuple[DeclaredProcess, ...] = ()
    unused_commands: Mapping[str, str] = {}
