"""Runs and reports the steps of a release's build, as the app's user."""

from __future__ import annotations

import math
import os
import re
import shutil
import signal
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, replace
from datetime import datetime
from io import StringIO
from pathlib import Path

from ood import actions
from ood.actions import Steps
from ood.common.cgroups import builds_cgroup
from ood.common.system import SYSTEM_ENVIRONMENT, SYSTEM_PATH
from ood.deploy.core.commanderrors import (
    DISK_FULL,
    CommandErrors,
    CommandFailedError,
    Explanation,
    FailureKind,
    names_log_file,
)
from ood.deploy.core.installvariables import (
    SETTINGS_FILES,
    install_variables,
    referenced_variables,
    registry_ports,
)
from ood.deploy.core.reuse import is_refused_write
from ood.deploy.releases.reuse import BuildReuse
from ood.detect.directory import DiskFiles
from ood.errors import MissingProgramError, ReleaseError, Remedy
from ood.system.accounts import SystemUser
from ood.system.command import ResolvedCommand
from ood.system.cputime import CpuMeter
from ood.system.machine import KernelOomCounter
from ood.system.oomkiller import ADD_MEMORY, MemoryConsumer, OomKiller
from ood.system.processtree import ProcessTree
from ood.system.runner import Runner
from ood.system.sandbox import messages, outgoing
from ood.system.sandbox.policy import Sandbox
from ood.system.sandbox.sandboxer import BuildSandboxes
from ood.system.usertree import UserTree

CHILD_KILLED = 128 + signal.SIGKILL
"""Exit status of a shell whose child was killed."""
FULL_BYTES = 1 << 20
"""Free space below which a failure is blamed on the disk; git, for one, doesn't say so."""
ANSWER_CHARACTERS_MAX = 16 << 20
"""Longest output that is read whole: enough to list 100,000 annotated tags."""
COMPILERS = {**dict.fromkeys(("make", "g++", "cc", "c++"), "build-essential"), "python3": "python3"}
"""The Debian package for each program needed to compile native modules. An installation that was
cut off has no cc or c++: dpkg links these last.
"""
PACKAGES = {"git": "git", "git-lfs": "git-lfs", **COMPILERS}
"""The only system packages that a release can cause to be installed, whatever it runs or prints."""
_HICCUP = re.compile(
    r"not resolve host|EAI_AGAIN|ENOTFOUND|ECONN|TIMEDOUT|Connection (?:refused|reset|timed out)"
    r"|Failed to connect|is unreachable|No route to host|Empty reply|early EOF|RPC failed"
    r"|socket hang up|SOCKET_?TIMEOUT|E(?:NET|HOST)UNREACH|Connection(?:Refused|Closed)"
    r"|(?:returned error: |code E|FETCH_|Response Code: |Request failed \W+|GET \S+ - )"
    r"(?:429|5\d\d)"
)
"""A network's or a remote server's failure, which may pass by itself."""

Progress = Callable[[str, str], None]
"""``progress(step, line)``: called with the current step, and with a line of output, if any."""


@dataclass(frozen=True)
class BuildContext:
    """The directory, user and environment for building a release.

    :ivar target: the release's directory, initially empty.
    :ivar env: environment of the commands.
    :ivar cache: directory of the app's user for downloads.
    :ivar build_seconds: timeout of commands that install or build.
    :ivar home: the app's own HOME, which a sandboxed build doesn't use.
    :ivar sandbox: None if the app isn't sandboxed.
    :ivar install_names: further variables that package managers get.
    :ivar is_first: whether the app exists only once this build has succeeded.
    :ivar stand_in_names: variables that package managers get with a useless value.
    :ivar cutoff: the latest time of publication for unlocked dependencies.
    :ivar exempt: security fixes, as ``NAME@VERSION``, that may be younger.
    :ivar outside_env: for a clone or a sandboxed app, the variables with which a temporary user
        fetches a source whose URL has credentials.
    """

    target: str
    account: SystemUser
    env: Mapping[str, str]
    cache: str
    build_seconds: float
    home: str = ""
    sandbox: BuildSandboxes | None = None
    install_names: frozenset[str] = frozenset()
    is_first: bool = False
    stand_in_names: frozenset[str] = frozenset()
    cutoff: datetime | None = None
    exempt: tuple[str, ...] = ()
    outside_env: Mapping[str, str] | None = None

    @property
    def install_env(self) -> Mapping[str, str]:
        """The environment of package managers, which has no secrets of a sandboxed app."""
        if self.sandbox is None:
            return self.env
        return install_variables(self.env, self.install_names, self.stand_in_names)

    def with_program_directories(self, *directories: str) -> BuildContext:
        """Return a copy with more directories at the beginning of PATH."""
        path = self.env.get("PATH", SYSTEM_PATH)
        new = [directory for directory in directories if directory not in path.split(":")]
        return self.with_variables({"PATH": ":".join((*new, path))})

    def with_variables(self, env: Mapping[str, str]) -> BuildContext:
        return replace(self, env={**self.env, **env})


class StepRunner:
    """Runs the commands that build a release.

    :ivar progress: called with the progress.
    :ivar runner: runs commands that aren't a step of their own.
    :ivar context: may be replaced between steps.
    :ivar reuse: what is taken over from earlier builds.
    :ivar has_migrated: whether a command that may change the app's data has begun.
    :ivar home_settings: the package managers' settings that a clone has from its original.
    :ivar notes: for the release's record.
    """

    def __init__(
        self,
        runner: Runner,
        context: BuildContext,
        progress: Progress,
        reuse: BuildReuse,
        memory: OomKiller,
        *,
        cpu: CpuMeter,
    ) -> None:
        self._cpu = cpu
        self._memory = memory
        self.runner = runner
        self.context = context
        self.progress = progress
        self.reuse = reuse
        self.has_migrated = False
        self.notes: set[str] = set()
        self.home_settings: list[str] = []
        self._step = ""
        self._manager_settings: list[str] = []
        self._fetching = False

    @contextmanager
    def fetching(self, *paths: str) -> Iterator[None]:
        """Let commands read outside the app's directories within the block.

        :param paths: the source's. An app with developers reads only these, because their
            variables and git settings can make such a command run anything.
        """
        stages = self.context.sandbox
        if stages is not None and stages.examiner.app.access_id:
            sandbox = replace(stages.installing, read=(*stages.installing.read, *paths))
            self.context = replace(self.context, sandbox=replace(stages, fetching=sandbox))
        self._fetching = True
        try:
            yield
        finally:
            self._fetching = False

    def use_settings_in(self, directory: str) -> None:
        """Give package managers the variables that their settings in the sources refer to."""
        files = DiskFiles(Path(self.context.target), inside_only=True)
        paths = (os.path.join(place, name) for place in {"", directory} for name in SETTINGS_FILES)
        self._manager_settings = [files.text(path) or "" for path in paths]
        names = self.context.install_names | referenced_variables(
            (*self._manager_settings, *self.home_settings)
        )
        self.context = replace(self.context, install_names=names)

    def begin(self, step: str) -> None:
        self._step = step
        self.progress(step, "")

    def find_program(self, program: str, *, env: Mapping[str, str] | None = None) -> str:
        """Return the path of a program.

        :param env: environment with the PATH to search instead of the release's.
        :raises ReleaseError: there is none.
        """
        env = self.context.env if env is None else env
        path = shutil.which(program, path=env.get("PATH", SYSTEM_PATH))
        if path is not None:
            return path
        reason = f"there is no program {program}"
        if program in PACKAGES:
            raise MissingProgramError(reason, PACKAGES[program])
        raise ReleaseError(reason)

    def write(self, name: str, text: str) -> None:
        """Write a file into the release for the app's user, unless it already exists.

        :raises ReleaseError: it can't be written.
        """
        try:
            with UserTree(Path(self.context.target), self.context.account) as tree:
                tree.write(name, text.encode())
        except FileExistsError:
            return
        except OSError as error:
            raise ReleaseError(
                f"can't write {name}: {error.strerror}", "is the disk full?"
            ) from None

    async def replace(self, name: str, text: str) -> None:
        """Like :meth:`write`, but also if the file exists."""
        await self.run(("rm", "-f", "--", name))
        self.write(name, text)

    async def ask(
        self,
        argv: tuple[str, ...],
        seconds: float,
        *,
        directory: str = "",
        env: Mapping[str, str] | None = None,
        account: SystemUser | None = None,
        installing: bool = False,
    ) -> list[str]:
        """Like :meth:`run`, but return all of the output instead of reporting it."""
        answer = StringIO()

        def keep(line: str) -> None:
            if answer.tell() <= ANSWER_CHARACTERS_MAX:
                answer.write(f"{line}\n")

        await self.run(
            argv,
            seconds,
            directory=directory,
            env=env,
            account=account,
            installing=installing,
            watch=keep,
            quiet=True,
        )
        if answer.tell() > ANSWER_CHARACTERS_MAX:
            raise ReleaseError(f"{self._step} failed: the answer is too long")
        return answer.getvalue().splitlines()

    async def run(
        self,
        argv: tuple[str, ...],
        seconds: float | None = None,
        *,
        directory: str = "",
        env: Mapping[str, str] | None = None,
        stdin: int | None = None,
        account: SystemUser | None = None,
        installing: bool = False,
        watch: Callable[[str], None] = lambda _: None,
        quiet: bool = False,
    ) -> tuple[str, ...]:
        """Run a command of the current step; return its last lines of output.

        :param seconds: its timeout; by default the setting ``buildTimeout``.
        :param directory: working directory, relative to the release.
        :param env: additional variables.
        :param account: a different user to run it as, without the app's environment.
        :param installing: whether it may run the scripts of dependencies.
        :param watch: gets each line of its output.
        :param quiet: whether to report its output only if it fails.
        :raises ReleaseError: it failed.
        """
        context, errors = self.context, CommandErrors()
        own = context.install_env if installing else context.env
        base = own if account is None else SYSTEM_ENVIRONMENT
        program = self.find_program(argv[0], env=base)
        was_refused = False

        def on_line(line: str) -> None:
            nonlocal was_refused
            was_refused = was_refused or is_refused_write(line)
            errors.take(line)
            watch(line)
            if not quiet and not names_log_file(line):
                self.progress(self._step, line)

        command = ResolvedCommand(
            (program, *argv[1:]),
            os.path.join(context.target, directory),
            account or self._account(installing),
            sandbox=self._sandbox(installing) if account is None else None,
            group=builds_cgroup(),
        )
        kills = KernelOomCounter()
        with self._registries(installing), self._watch_memory(errors) as on_start:
            outcome = await self.runner.run(
                command,
                {**base, **(env or {})},
                seconds=seconds or context.build_seconds,
                on_line=on_line,
                stdin=stdin,
                on_start=on_start,
            )
        if outcome.fault:
            for line in outcome.lines if quiet else ():
                self.progress(self._step, line)
            why = errors.explain("" if context.is_first else context.env["OOD_APP"])
            if not why.cause and shutil.disk_usage(context.target).free < FULL_BYTES:
                why = DISK_FULL
            if why.kind is FailureKind.TOO_YOUNG and context.cutoff is not None:
                at_once = "wait, or to deploy with only the package manager's own limit"
                why = replace(why, hint=Remedy(at_once, actions.deploy(context.env["OOD_APP"])))
            was_killed = outcome.signal == signal.SIGKILL or outcome.status == CHILD_KILLED
            if was_killed and kills.has_risen():
                why = Explanation("the server ran out of memory", ADD_MEMORY)
            if seconds is None and outcome.timed_out:
                minutes = math.ceil(2 * context.build_seconds / 60)
                longer: Steps = actions.configure("", {"buildTimeout": f"{minutes}m"})
                if not context.is_first:
                    longer = actions.sequence(longer, actions.update(context.env["OOD_APP"]))
                why = Explanation("", Remedy("to give it more time", longer))
            may_be_refused = not why.cause or why.kind in {
                FailureKind.UNSET_VARIABLE,
                FailureKind.NO_CONNECTION,
            }
            if may_be_refused and not outcome.timed_out:
                why = self._refusal(errors.lines, installing) or why
            cause = why.cause or f"it {outcome.fault}"
            message, path = f"{self._step} failed: {cause}", base.get("PATH", SYSTEM_PATH)
            for name, package in COMPILERS.items() if why.kind is FailureKind.NO_COMPILER else ():
                if shutil.which(name, path=path) is None:
                    raise MissingProgramError(message, package, errors.lines)
            error = CommandFailedError(message, why, errors.lines)
            is_download = (installing or seconds is not None) and not self.has_migrated
            error.is_transient = is_download and any(map(_HICCUP.search, errors.lines))
            raise error
        if was_refused and self.reuse.has_links and not self.has_migrated:
            # A script may go on after an error. The build is repeated with packages of its own.
            raise ReleaseError(f"{self._step} failed: it couldn't change a reused package")
        return outcome.lines

    def _account(self, installing: bool) -> SystemUser:
        """Return the account for a command, with the group that selects its firewall rules.

        Let a build download despite ``allowOutgoing``; a migration is limited like the app.
        """
        account, stages = self.context.account, self.context.sandbox
        if stages is None or not stages.examiner.app.allow_outgoing:
            return account
        if installing and stages.examiner.app.clone_of:
            return outgoing.with_marker_group(account, outgoing.INSTALLS)
        if installing or self._fetching:
            return outgoing.with_marker_group(account, outgoing.DOWNLOADS)
        return (
            account if self.has_migrated else outgoing.with_marker_group(account, outgoing.BUILDS)
        )

    def _registries(self, installing: bool) -> AbstractContextManager[None]:
        """Let a clone's package manager reach its registries and proxies within the block."""
        stages = self.context.sandbox
        if stages is None or not (installing and stages.examiner.app.clone_of):
            return nullcontext()
        settings = (*self._manager_settings, *self.home_settings, stages.examiner.app.source or "")
        return stages.open_ports(registry_ports(self.context.env, settings))

    @contextmanager
    def _watch_memory(self, errors: CommandErrors) -> Iterator[Callable[[int], None]]:
        """Yield a function that registers a process with ood's OOM killer until the block ends.

        :raises ReleaseError: it was killed for its use of memory or disk.
        """
        started: list[MemoryConsumer] = []

        def on_start(pid: int) -> None:
            app, tree = self.context.env["OOD_APP"], ProcessTree(self.runner.clock, pid)
            self._cpu.watch(app, pid)
            # Unlike a build, a migration can't simply be repeated, so it doesn't go first.
            started.append(
                MemoryConsumer(app, tree, is_build=not self.has_migrated, is_one_off=True)
            )
            self._memory.consumers.update(started)

        try:
            yield on_start
        finally:
            for consumer in started:
                self._memory.remove(consumer)
        if started and (why := started[0].killed):
            raise ReleaseError(f"{self._step} failed: {why.text}", why.remedy, errors.lines)

    def _sandbox(self, installing: bool) -> Sandbox | None:
        stages = self.context.sandbox
        if stages is None:
            return None
        if self._fetching:
            return stages.fetching
        return stages.installing if installing else stages.building

    def _refusal(self, lines: Sequence[str], installing: bool) -> Explanation | None:
        """Explain the failure of a command that its sandbox has stopped."""
        stages = self.context.sandbox
        if stages is None or self._fetching:
            return None
        withheld = self.context.env.keys() - self.context.install_env.keys() if installing else ()
        words = {word for line in lines for word in re.findall(r"\w+", line)}
        if named := sorted(words.intersection(withheld)):
            examiner = stages.examiner
            names = (*examiner.app.install_env, *named)
            advice = messages.setting_advice(examiner.name, "installEnv", names, examiner.then)
            return Explanation(
                f"install scripts of dependencies don't get {', '.join(named)}", advice
            )
        attempts = (attempt for line in lines for attempt in messages.failed_attempts(line))
        refusal = next(filter(None, map(stages.examiner.refusal, attempts)), None)
        return None if refusal is None else Explanation(refusal.explanation, refusal.remedies)
