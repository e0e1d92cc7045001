"""Two commands bring up each of a range of unmodified projects and npm apps.

Each is fetched from the npm registry, installed and built, so these are the slowest tests.
"""

from __future__ import annotations

import json
import shlex
import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from twisted.trial.unittest import SynchronousTestCase

from tests import FOR_REGISTRY
from tests.runner.retries import retried
from tests.support.apps import SOURCES, require_registry
from tests.support.http import get
from tests.support.sharedservice import shared_service
from tests.support.sources import write_sources

BUILD_SECONDS = 1800
"""The largest apps have thousands of packages."""
LONGEST_SECONDS = 60
"""Slower projects belong to :class:`LargeProjectTests`."""
VARIANTS = {"npm-8", "yarn-3", "pnpm-8", "pnpm-9", "pnpm-11", "next", "sveltekit", "vite"}
"""Versions between two tested ones, and sources that other tests build, too."""


class Project(NamedTuple):
    """A project to bring up.

    :ivar seconds: measured duration on an idle two-core machine.
    :ivar pages: expected text by path.
    :ivar version: pin for an npm app, so that each day tests the same one.
    """

    seconds: int
    pages: Mapping[str, str]
    version: str = ""


GREETING = {"/": "Hello after 1 minute"}
LOCKS: Mapping[str, tuple[str, str]] = {
    **{name: (name, "") for name in ("npm-6", "npm-8", "npm-12")},
    **{name: (name, "") for name in ("yarn-1", "yarn-2", "yarn-3", "yarn-4-13", "yarn-4")},
    **{name: (name, "") for name in ("pnpm-7", "pnpm-8", "pnpm-9", "pnpm-10")},
    "pnpm-11": ("pnpm-10", "pnpm@11.29.1"),
    "pnpm-12": ("pnpm-12", "pnpm@12.30.1"),
}
"""For each package manager version, the lock file to use and the ``packageManager`` field."""
PROJECTS: Mapping[str, Project] = {
    **{name: Project(15 if name.startswith("pnpm") else 10, GREETING) for name in LOCKS},
    "pnpm-11": Project(30, GREETING),
    "pnpm-workspace": Project(10, {"/": "Hello after 1m"}),
    "yarn-workspace": Project(10, {"/": "Hello after 1m"}),
    "npm-workspace": Project(10, {"/": "Hello after 1m"}),
    "front-and-api": Project(20, {"/": 'id="app"', "/api/items": "Hello after 1 minute"}),
    "sveltekit-and-api": Project(
        30, {"/": "Hello, SvelteKit", "/api/items": "Hello after 1 minute"}
    ),
    "procfile": Project(5, {"/": "Hello from a Procfile, by the release command"}),
    "dockerfile": Project(5, {"/": "Hello from ENV"}),
    "pm2": Project(5, {"/": "Hello from PM2's file"}),
    "gulp-3": Project(60, {"/": "Hello from gulp 3"}),
    "next-standalone": Project(30, {"/": "Hello, Next.js"}),
    "react-router": Project(20, {"/": "Hello, React Router"}),
    "tsc": Project(10, {"/": "Hello from TypeScript"}),
    "json-server": Project(10, {"/posts": "Hello"}, "@0.17.4"),
    "tsx": Project(10, {"/": "Hello from TypeScript"}),
    "astro": Project(30, {"/": "Hello, Astro"}),
    "nuxt": Project(60, {"/": "Hello, Nuxt"}),
    "http-server": Project(10, {"/": "Index of"}, "@14.1.1"),
    "next": Project(30, {"/": "Hello, Next.js"}),
    "sveltekit": Project(20, {"/": "Hello, SvelteKit"}),
    "nest": Project(30, {"/": "Hello World"}),
    "fastify-cli": Project(10, {"/": '"root":true'}),
    "vite": Project(10, {"/": 'id="app"'}),
    "express-generator": Project(10, {"/": "Welcome to Express"}),
    "angular": Project(90, {"/": "Hello, Angular"}),
    "astro-server": Project(70, {"/": "Hello from astro-server.example"}),
    "uptime-kuma": Project(180, {"/setup-database": "Uptime Kuma"}, "@2.0.0-dev.0"),
}

FRONT_ENDS = {"front-and-api": "projects/vite", "sveltekit-and-api": "projects/sveltekit"}
"""Front-end sources for the projects that pair one with an API."""


def written(name: str, place: Path) -> Path:
    """Write a project with the lock file of the package manager ``name``."""
    lock, manager = LOCKS[name]
    shutil.copytree(SOURCES / "managers", place, ignore=shutil.ignore_patterns("locks"))
    shutil.copytree(SOURCES / "managers/locks" / lock, place, dirs_exist_ok=True)
    if manager:
        package = json.loads((place / "package.json").read_text())
        (place / "package.json").write_text(json.dumps({**package, "packageManager": manager}))
    return place


class ProjectCase(SynchronousTestCase):
    """Each project is purged after its test."""

    def setUp(self) -> None:
        require_registry()
        self.service = shared_service(self, FOR_REGISTRY)

    def source(self, project: str) -> str:
        """Return the source argument for ``ood init``."""
        place = Path(tempfile.mkdtemp(prefix="ood-project-", dir="/tmp"))
        self.addCleanup(shutil.rmtree, place)
        place.chmod(0o755)
        if project in LOCKS:
            return str(written(project, place / project))
        if project in FRONT_ENDS:
            written("npm-12", place / project / "server")
            shutil.copytree(SOURCES / FRONT_ENDS[project], place / project / "client")
            return str(place / project)
        own = SOURCES / "projects" / project
        return str(own) if own.exists() else f"npm:{project}{PROJECTS[project].version}"

    def comes_up(self, project: str, *options: str) -> None:
        """Run ``ood init`` and ``ood start``, then check the project's pages."""
        name = f"{project}.example"
        self.addCleanup(self.service.run, "delete", name, "--purge")
        made = self.service.run("init", name, self.source(project), *options, seconds=BUILD_SECONDS)
        self.assertEqual(made.returncode, 0, made.stdout + made.stderr)
        if project in LOCKS:
            self.assertNotIn("doesn't match", made.stdout + made.stderr)
        self.service.ood("start", name)
        if project in {"json-server", "uptime-kuma"}:
            self.assertEqual(get(self.service.http_port, name).status, 403)
            self.service.ood("publish", name, "--force")
        for path, text in PROJECTS[project].pages.items():
            answer = get(self.service.http_port, name, path)
            self.assertEqual(answer.status, 200, answer.body)
            self.assertIn(text, answer.body.decode())


class ProjectTests(ProjectCase):
    """Projects that come up within ``LONGEST_SECONDS``."""


class VariantProjectTests(ProjectCase):
    """The projects of ``VARIANTS``."""

    @retried("npm's registry may fail")
    def test_pnpm_11_shares_no_file_with_its_store(self) -> None:
        build = "! find node_modules -type f -links +1 | grep . && pnpm run build"
        self.comes_up("pnpm-11", "-s", "buildCommand", build, "-s", "confine", "false")


class LargeProjectTests(ProjectCase):
    """Projects that take minutes."""


class CommandTests(SynchronousTestCase):
    """The settings that replace detected commands."""

    SERVER = """require("http").createServer((_, response) =>
        response.end(process.argv.slice(2).join(" "))).listen(process.env.PORT)"""

    def setUp(self) -> None:
        self.service = shared_service(self, FOR_REGISTRY)
        self.site = Path(tempfile.mkdtemp(prefix="ood-project-", dir="/tmp"))
        self.addCleanup(shutil.rmtree, self.site)
        self.site.chmod(0o755)
        self.addCleanup(self.service.run, "delete", "a.example", "--purge")
        write_sources(self.site, {"server.js": self.SERVER})

    def ood(self, line: str) -> None:
        self.service.ood(*shlex.split(line))

    def page(self) -> str:
        return get(self.service.http_port, "a.example", "/").body.decode()

    def test_failed_build_names_the_setting_that_replaces_it(self) -> None:
        write_sources(self.site, {"package.json": {"scripts": {"build": "false"}}})
        failed = self.service.run("init", "a.example", str(self.site))
        self.assertIn('command from package.json, "build"', failed.stderr)
        self.assertIn("(--set buildCommand COMMAND)", failed.stderr)
        self.ood(f"init a.example {self.site} -s buildCommand none")

    def test_commands_need_no_package_file_and_find_installed_programs(self) -> None:
        commands = {
            "installCommand": "install -D say node_modules/.bin/say",
            "buildCommand": "mkdir pages && say built > pages/index.html",
            "startCommand": "node server.js $(cat pages/index.html) $(say started)",
        }
        write_sources(self.site, {"ood.json": commands, "say": "#!/bin/sh\necho $1"})
        self.ood(f"init a.example {self.site}")
        self.ood("start a.example")
        self.assertEqual(self.page(), "built started")
        self.ood("config -a a.example -s startCommand none")
        write_sources(self.site, {"ood.json": {**commands, "root": "pages"}})
        self.ood("update a.example")
        self.assertEqual(self.page(), "built\n")
        self.ood("rollback a.example")
        self.assertEqual(self.page(), "built started")

    def test_own_start_script_gets_its_arguments_once(self) -> None:
        write_sources(self.site, {"package.json": {"scripts": {"eu": "node server.js --eu"}}})
        self.ood(f"init a.example {self.site}")
        self.ood("config -a a.example -s interpreter npm -s script eu")
        self.ood("deploy a.example")
        self.ood("start a.example")
        self.assertEqual(self.page(), "--eu")

    def test_start_command_replaces_the_script_only_in_releases(self) -> None:
        self.ood(f"init a.example --cwd {self.site} --script server.js --args own")
        self.ood("start a.example")
        self.ood("config -a a.example -s startCommand 'node built.js released'")
        self.ood("config -a a.example -s buildCommand 'cp server.js built.js'")
        self.ood("deploy a.example")
        self.assertEqual(self.page(), "released")
        self.ood("rollback a.example cwd")
        self.assertEqual(self.page(), "own")


def _case_for(project: str) -> type[ProjectCase]:
    if project in VARIANTS:
        return VariantProjectTests
    return LargeProjectTests if PROJECTS[project].seconds > LONGEST_SECONDS else ProjectTests


def _add_tests() -> None:
    for project in PROJECTS:

        @retried("npm's registry may fail")
        def test(self: ProjectCase, project: str = project) -> None:
            self.comes_up(project)

        test.__doc__ = f"{project} answers."
        setattr(_case_for(project), f"test_{project.replace('-', '_')}", test)


_add_tests()
