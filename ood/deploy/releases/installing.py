"""Installs packages and builds sites, and works around common faults in projects."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from platform import libc_ver

from ood.common import userfiles
from ood.deploy.core.reuse import Inputs
from ood.deploy.releases import ownscripts
from ood.deploy.releases.archive import platform
from ood.deploy.releases.managers import command_of, compile_with_python_3
from ood.deploy.releases.mirrors import Mirrors
from ood.deploy.releases.packages import KeptPackages
from ood.deploy.releases.steps import Steps
from ood.detect.building.managers import LOCK_FILES, without_lock
from ood.detect.core.plan import Build, BuildPlan
from ood.detect.core.project import Project
from ood.detect.directory import Directory
from ood.errors import ReleaseError
from ood.system.command import OWN_PROGRAMS, NodeRuntime, runnable
from ood.text.encoding import without_colours

BUILD_ENV = {"npm_config_include": "dev"}
"""For build scripts that install another package of the project, which needs its development
dependencies.
"""
YARN_BUILD_ENV = {"NPM_CONFIG_PRODUCTION": "false"}
"""The same for Yarn 1.  Later versions refuse YARN_PRODUCTION, and npm warns about this one."""
HEADERS = "include/node/node_version.h"
"""Path of Node's headers."""
CONFLICT = "code ERESOLVE"
"""npm's error for packages that want conflicting versions of another one.

Other package managers only warn, and most developers disable the check.
"""
_OUTDATED = re.compile(
    r"npm (?:error|ERR!) code EUSAGE|ERR_PNPM_\w*(?:OUTDATED_LOCKFILE|LOCKFILE_CONFIG_MISMATCH)"
    r"|Your lockfile needs to be updated|YN0028|lockfile is frozen"
)
_ABSENT = re.compile(r"npm (?:error|ERR!) code E(?:TARGET|404)")
_TYPES = re.compile(r"error TS\d+:|^Found \d+ error\(s\)\.")  # Nest's excerpts may hide the former
_PYTHON = re.compile(r"invalid mode: 'rU'|python: (?:not found|Permission denied)")
_OPENSSL = re.compile(r"ERR_OSSL_EVP_UNSUPPORTED|digital envelope routines::unsupported")
OLD_OPENSSL = "--openssl-legacy-provider"
"""Node's option that enables old algorithms of OpenSSL, which webpack 4 needs."""
TYPE_ERRORS = "its TypeScript has type errors: building without that check"
UNCHECKED = {"TS_NODE_TRANSPILE_ONLY": "true"}
"""Lets migrations run in spite of those errors."""
LENIENT = {"npm_config_legacy_peer_deps": "true"}


async def install(steps: Steps, argv: tuple[str, ...], step: str, *, directory: str = "") -> None:
    """Run an install command; if it fails on a dependency conflict, retry without that check.

    :param step: the step to report.
    :raises ReleaseError: it failed for another reason.
    """
    steps.begin(step)
    try:
        await steps.run(argv, directory=directory, installing=True)
    except ReleaseError as error:
        if not any(CONFLICT in line for line in error.log):
            raise
        # Later commands would refuse them, too.
        steps.context = steps.context.with_variables(LENIENT)
        steps.begin(f"{step}, ignoring conflicts between packages")
        await steps.run(argv, directory=directory, installing=True)


def use_node(steps: Steps, runtime: NodeRuntime) -> None:
    """Let the commands use the Node that will run the app, and its headers if available.

    Native modules are compiled with the headers; without them each one downloads its own.
    """
    node = runnable(steps.context.account, runtime.node(), "node")
    context = steps.context.with_program_directories(os.path.dirname(node))
    prefix = Path(node).resolve().parent.parent
    if (prefix / HEADERS).exists():
        context = context.with_variables({"npm_config_nodedir": str(prefix)})
    steps.context = context


def is_outdated(error: ReleaseError) -> bool:
    """Whether an installation failed because the lock file doesn't match package.json."""
    return any(_OUTDATED.search(line) for line in error.log)


def has_type_errors(error: ReleaseError) -> bool:
    """Whether a build failed because TypeScript found errors."""
    return any(_TYPES.search(without_colours(line)) for line in error.log)


def lacks_old_python(error: ReleaseError) -> bool:
    """Whether native code failed to compile because the tools require an older Python."""
    return any(_PYTHON.search(line) for line in error.log)


def lacks_package(error: ReleaseError) -> bool:
    """Whether an installation failed because npm's registry doesn't have a package."""
    return any(_ABSENT.search(line) for line in error.log)


def lacks_old_openssl(error: ReleaseError) -> bool:
    """Whether a build failed because of an algorithm that OpenSSL 3 has disabled."""
    return any(_OPENSSL.search(line) for line in error.log)


class Installation:
    """Installs and builds one project.

    :param choose: returns the plan for the sources without an outdated lock file.
    :param builds: returns the build commands of a plan.
    :ivar files: the sources, without an outdated lock file.
    :ivar warnings: for the user.
    :ivar type_errors: the error of a build that may have succeeded despite type errors.
    """

    def __init__(
        self,
        steps: Steps,
        runtime: NodeRuntime,
        files: Directory,
        choose: Callable[[Directory], BuildPlan],
        builds: Callable[[BuildPlan], Sequence[Build]],
    ) -> None:
        self._steps = steps
        self._runtime = runtime
        self.files = files
        self._plan = choose
        self._builds = builds
        self._manager: tuple[str, ...] = ("",)
        self._prune_command: tuple[str, ...] = ()
        self.warnings: tuple[str, ...] = ()
        self.type_errors: ReleaseError | None = None

    async def run(self, plan: BuildPlan) -> BuildPlan:
        """Install and build; return the plan that was used."""
        assert plan.manager is not None
        build = self._builds(plan)
        use_node(self._steps, self._runtime)
        manager = await command_of(plan.manager, plan.base, self._steps, self._runtime)
        self._manager = manager
        whole = bool(build) or plan.whole
        name = plan.manager.name
        step = f"installing dependencies ({name}, by {plan.manager.because})"
        command = (*manager, *(plan.everything if whole else plan.production))
        brought = self.files.has_directory(os.path.join(plan.base, "node_modules"))
        prune = plan.prune
        mirrors = Mirrors(self._steps, self._runtime, plan.base, plan.manager)
        if warning := await mirrors.bypass(manager):
            self._warn(warning)
        try:
            async with mirrors.blamed():
                await self._provide_packages(plan, command, step)
        except ReleaseError as error:
            if not is_outdated(error):
                raise
            lock = Project(self.files, plan.base).path(plan.manager.because)
            files = self.files.without(lock)
            other = self._plan(files)
            if other.manager is not None and other.manager.because in LOCK_FILES:
                self.files = files
                self._warn(f"{lock} doesn't match package.json: using {other.manager.because}")
                return await self.run(other)
            self._warn(f"{lock} doesn't match package.json: installing without it")
            command, prune = without_lock(plan.manager, command), without_lock(plan.manager, prune)
            await self._run_install(command, step, plan)
        if brought and name == "npm" and "ci" not in command:
            self._steps.begin("building native modules for this Node")
            async with ownscripts.postponed(self._steps, plan, manager):
                await self._steps.run((*manager, "rebuild"), directory=plan.base, installing=True)
        if build:
            await self._build_all(build, plan, manager)
        if whole and prune and self._steps.reuse.has_tools(plan.base):
            self._prune_command = (*manager, *prune)
        return plan

    async def _provide_packages(self, plan: BuildPlan, command: tuple[str, ...], step: str) -> None:
        """Reuse the packages of an earlier build, or install them and keep them for later ones."""
        assert plan.manager is not None
        reuse, env = self._steps.reuse, self._steps.context.env
        programs = (self._runtime.node(), *(word for word in command if word.startswith("/")))
        facts = (*command, platform(), *libc_ver(), *map(self._identity, programs))
        kept = await reuse.packages(plan.base, facts, self._steps.context.install_env)
        if kept is None or not self._is_separable(kept.inputs):
            await self._run_install(command, step, plan)
            return
        if reuse.fresh or not await self._reuse(kept):
            async with ownscripts.hidden(self._steps, plan.base):
                await self._install_packages(command, step, plan.base)
            added = dict(self._steps.context.env.items() - env.items())
            await reuse.attempt(partial(kept.keep, added, replaces="ci" in command))
        if kept.inputs.has_scripts:
            self._steps.begin("running the project's install scripts")
            await ownscripts.run(self._steps, plan, self._manager)

    def _is_separable(self, inputs: Inputs) -> bool:
        """Whether the packages can be kept before any code of the project has changed them."""
        are_apart = ownscripts.are_apart(self._steps)
        return not inputs.runs_sources and (are_apart or not inputs.has_scripts)

    def _identity(self, program: str) -> str:
        """Tell the versions of a program apart: native modules work with only one Node."""
        if program.startswith(f"{self._steps.context.target}/"):  # it is among the inputs
            return ""
        with suppress(OSError):
            return f"{os.path.realpath(program)} {userfiles.status(program).st_mtime_ns}"
        return ""

    async def _reuse(self, kept: KeptPackages) -> bool:
        """Give the release the kept packages, if they are what it would install."""
        steps, reuse = self._steps, self._steps.reuse
        record = await reuse.attempt(kept.give)
        if record is None:
            await reuse.attempt(kept.withdraw)
            return False
        reuse.is_used = True
        steps.begin("reusing the installed dependencies")
        steps.context = steps.context.with_variables(record.variables)
        return True

    async def _build_all(
        self, builds: Sequence[Build], plan: BuildPlan, manager: tuple[str, ...]
    ) -> None:
        """Run the build commands, with the caches that the last ones have left."""
        assert plan.manager is not None
        reuse, env = self._steps.reuse, {**self._build_env(plan.manager.name), **plan.env}
        caches = reuse.caches(plan.base, {plan.directory, *(build.directory for build in builds)})
        if caches is not None and not reuse.fresh and await reuse.attempt(caches.lend):
            reuse.is_used = True
        for build in builds:
            await self._build(build, plan, manager, env)
        if caches is not None:
            await reuse.attempt(caches.take_back)

    async def _run_install(self, command: tuple[str, ...], step: str, plan: BuildPlan) -> None:
        async with ownscripts.postponed(self._steps, plan, self._manager):
            await self._install_packages(command, step, plan.base)

    async def _install_packages(self, command: tuple[str, ...], step: str, directory: str) -> None:
        try:
            await install(self._steps, command, step, directory=directory)
        except ReleaseError as error:
            if lacks_old_python(error):
                await compile_with_python_3(self._steps, self._runtime)
            elif lacks_package(error) and {"install", "--omit=dev"} <= {*command}:
                # Without a lock file, npm also resolves the tools that it doesn't install.
                npm = command[: command.index("install")]
                forget = (*npm, "pkg", "delete", "devDependencies")
                await self._steps.run(forget, directory=directory)
            else:
                raise
            await install(self._steps, command, step, directory=directory)

    async def _build(
        self, build: Build, plan: BuildPlan, manager: tuple[str, ...], env: Mapping[str, str]
    ) -> None:
        """Run a build command; type errors alone don't fail it."""
        assert plan.manager is not None
        directory = build.directory
        where = f" in {directory or 'its root'}" if directory != plan.directory else ""
        self._steps.begin(f"building ({plan.manager.name} {' '.join(build.arguments)}{where})")
        command = (*manager, *build.arguments)
        try:
            await self._steps.run(command, directory=directory, env=env)
        except ReleaseError as error:
            options = self._steps.context.env.get("NODE_OPTIONS", "")
            if lacks_old_openssl(error) and OLD_OPENSSL not in options:
                variables = {"NODE_OPTIONS": f"{options} {OLD_OPENSSL}".lstrip()}
                self._steps.context = self._steps.context.with_variables(variables)
                await self._build(build, plan, manager, env)
                return
            if not has_type_errors(error):
                raise
            if build.unchecked:  # it may check types itself, as Nest does
                await self._build(Build(build.unchecked, directory), plan, manager, env)
            else:
                self.type_errors = error  # the compiler may have written all files nevertheless
            if TYPE_ERRORS not in self.warnings:
                self._warn(TYPE_ERRORS)
            self._steps.context = self._steps.context.with_variables(UNCHECKED)

    def _warn(self, text: str) -> None:
        self.warnings = (*self.warnings, text)
        self._steps.begin(text)

    def _build_env(self, manager: str) -> Mapping[str, str]:
        directories = self.files.names("")
        yarn = manager == "yarn" or any(self.files.has(f"{name}/yarn.lock") for name in directories)
        return {**BUILD_ENV, **YARN_BUILD_ENV} if yarn else BUILD_ENV

    async def prune(self, plan: BuildPlan) -> None:
        """Remove build dependencies, if there are any."""
        if self._prune_command:
            await self._steps.reuse.note_writes()
            self._steps.begin("removing build dependencies")
            async with ownscripts.hidden(self._steps, plan.base):
                await self._steps.run(self._prune_command, directory=plan.base, installing=True)
            await self.link_manager(plan)  # pnpm removes it from packages of a workspace

    async def link_manager(self, plan: BuildPlan) -> None:
        """Let release commands and servers find a package manager that isn't installed."""
        context, program = self._steps.context, self._manager[-1]
        if plan.manager and program.startswith((f"{context.cache}/", f"{context.target}/")):
            await self._steps.run(("mkdir", "-p", OWN_PROGRAMS), directory=plan.directory)
            link = ("ln", "-sf", "--", program, f"{OWN_PROGRAMS}/{plan.manager.name}")
            await self._steps.run(link, directory=plan.directory)
