"""Finds processes that keep a CPU busy, and tells whether an app usually runs them.

Everything here blocks.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from ood.common.userfiles import acting_as
from ood.intrusions.targets import OWN_DIRECTORY, WatchTarget, is_skipped
from ood.model.apps.types import JOB
from ood.system import processes
from ood.system.processes import DEPTH_MAX, TICKS_PER_SECOND, Process
from ood.system.processtree import SHELLS, signal_targets

BUSY_SHARE = 0.1
"""Share of a CPU that counts as busy: a limit or a crowded machine leaves a miner little."""
BUSY_SECONDS = 25.0
"""How long a process has to be busy; with the interval between looks, it is reported in a minute.
"""
ARGUMENTS_BYTES_MAX = 8192
SYSTEM = ("/usr/", "/opt/", "/snap/", "/nix/", "/bin/", "/sbin/", "/lib/", "/lib64/")
"""Directories of the programs that an administrator installs."""
SCHEDULERS = frozenset({"cron", "crond", "atd", "systemd"})
"""Programs that start a user's processes while nobody watches."""
_TOOLS = re.compile(
    r"ffmpeg|ffprobe|gst-launch.*|HandBrakeCLI|sox|lame|yt-dlp"
    r"|(?:convert|magick|mogrify|identify)(?:-im.*)?|gm|vips.*|[cd]webp|avifenc|optipng|pngquant"
    r"|gifsicle|jpegtran|jpegoptim|inkscape|exiftool|dcraw"
    r"|gs|pdf\w+|qpdf|mutool|wkhtmlto\w+|pandoc|soffice\.bin|tesseract|ocrmypdf|\w*tex"
    r"|chrom(?:e|ium).*|headless_shell|firefox.*"
    r"|git(?:-.*)?|rsync|ssh|tar|(?:un)?zip|[gbx]z(?:ip2?)?|pigz|zstd|brotli|7z\w*|restic|rclone"
    r"|pg_\w+|psql|(?:mysql|mariadb-?|mongo)dump|sqlite3|clamd?scan"
)
"""The system's programs for media, documents, browsing, archives and dumps: they work for long."""
_INTERPRETERS = re.compile(
    r"node(?:js)?|bun|deno|(?:python|perl|ruby|php|lua)[\d.]*|ld-.*\.so.*|" + "|".join(SHELLS)
)
"""Programs that are as usual as the file that they run."""
_INLINE = re.compile(r"-[a-z]?[cep]|--(?:eval|print)(?:=.*)?|-", re.DOTALL)
"""Options with which an interpreter takes its code from the command line or its input."""


class BusyProcesses:
    """Finds processes with sustained CPU usage, by comparing samples of the process table.

    :ivar table: all processes at the last look; empty if the machine was idle.
    """

    def __init__(self) -> None:
        self.table: Mapping[int, Process] = {}
        self._at = self._machine_seconds = 0.0
        self._since: dict[int, float] = {}

    def look(self, now: float) -> list[Process]:
        """Return the processes that have been busy for long."""
        before, machine_seconds = self.table, _machine_seconds()
        least = BUSY_SHARE * (now - self._at)
        self.table = (
            processes.read_table() if machine_seconds - self._machine_seconds >= least else {}
        )
        self._since = {
            pid: self._since.get(pid, self._at)
            for pid, process in self.table.items()
            if pid in before and before[pid].started == process.started
            if _is_busy(pid, process.cpu_seconds - before[pid].cpu_seconds, least)
        }
        self._at, self._machine_seconds = now, machine_seconds
        return [
            self.table[pid] for pid, since in self._since.items() if now - since >= BUSY_SECONDS
        ]


def _is_busy(pid: int, used: float, least: float) -> bool:
    """Whether a process has used its share, or waits for more on an overloaded machine."""
    return used >= least or (used > 0 and processes.status_field(pid, "State") == "R")


def _machine_seconds() -> float:
    """Return the CPU time that all processes have used."""
    with open("/proc/stat", "rb") as file:
        return sum(map(int, file.readline().split()[1:4])) / TICKS_PER_SECOND


def user_of(process: Process) -> int | None:
    """Return the UID of a process; None if it has exited."""
    uid = processes.status_field(process.pid, "Uid")
    return int(uid) if uid else None


@dataclass(frozen=True)
class RunningProgram:
    """The executable that a process runs, and its script if it is an interpreter.

    :ivar path: the executable; empty if the process hides it.
    :ivar script: the file that an interpreter runs, if its arguments name one.
    :ivar is_inline: whether an interpreter runs code that is in no file.
    """

    path: str
    script: str = ""
    is_inline: bool = False

    @property
    def is_interpreter(self) -> bool:
        return bool(_INTERPRETERS.fullmatch(os.path.basename(self.path)))


class ProcessClassifier:
    """Tells an app's usual processes from those that suggest an intrusion.

    :param workers: the ids of its workers' first processes.
    :param written: the executables that it has written.
    """

    def __init__(
        self,
        target: WatchTarget,
        table: Mapping[int, Process],
        workers: Collection[int],
        written: Collection[str],
    ) -> None:
        self._target, self._table, self._written = target, table, written
        graph = processes.ProcessGraph(table)
        families = {root: graph.family((root,)) for root in workers}
        self._members = {process.pid for family in families.values() for process in family}
        chains = (signal_targets(family, root) for root, family in families.items())
        self._main = {process.pid for chain in chains for process in chain}
        self._runtimes = {self._program(pid).path for pid in self._main}

    def unusual(self, busy: Iterable[Process]) -> Iterator[tuple[Process, RunningProgram]]:
        for process in busy:
            if process.pid not in self._main and self._is_of_app(process):
                program = self._program(process.pid)
                if not self._is_usual(process, program) and processes.is_alive(process):
                    yield process, program

    def _is_of_app(self, process: Process) -> bool:
        """Whether the app has started a process, and neither ood nor an administrator has."""
        if process.pid in self._members:
            return True
        if not self._target.has_own_user:
            with acting_as(self._target.account.identity):
                variables = processes.environment(process.pid)
            return variables.get("OOD_APP") == self._target.name and "OOD_TOKEN" in variables
        others = (above for above in self._ancestors(process) if user_of(above) != self._uid)
        starter = next(others, None)
        if starter is not None and starter.pid == os.getpid():  # in a container, that may be 1
            return False
        if starter is None or starter.pid == 1 or starter.name.lower() in SCHEDULERS:
            return True
        service = self._table.get(os.getpid())
        return service is not None and starter in self._ancestors(service)  # it adopts orphans

    @property
    def _uid(self) -> int:
        return self._target.account.uid

    def _ancestors(self, process: Process) -> Iterator[Process]:
        for _ in range(DEPTH_MAX):
            if process.parent not in self._table:
                return
            process = self._table[process.parent]
            yield process

    def _is_usual(self, process: Process, program: RunningProgram) -> bool:
        is_member = process.pid in self._members
        if not program.path:  # as in a browser's sandbox
            above = (self._program(parent.pid) for parent in self._ancestors(process))
            parent = next((found for found in above if found.path), RunningProgram(""))
            return not parent.is_interpreter and self._is_tool(parent.path)
        is_runtime = program.path in self._runtimes
        if not program.is_interpreter:
            runs_anything = self._target.app.type == JOB or not self._target.runs_node
            is_its_work = is_runtime or (runs_anything and program.path.startswith(SYSTEM))
            return (is_member and is_its_work) or self._is_tool(program.path)
        if not (is_runtime or program.path.startswith(SYSTEM) or self._is_code(program.path)):
            return False
        if program.script:
            script = program.script
            is_plugin = is_skipped(script) and not self._target.in_release(script)
            return is_plugin or script.startswith(SYSTEM) or self._is_code(script)
        return is_member and is_runtime and not program.is_inline  # it has changed its title

    def _is_tool(self, path: str) -> bool:
        is_known = path.startswith(SYSTEM) and _TOOLS.fullmatch(os.path.basename(path))
        return bool(is_known) or self._is_code(path)

    def _is_code(self, path: str) -> bool:
        """Whether a file came with the app, or its settings allow it."""
        target = self._target
        if found := target.in_release(path):
            return target.allows(path) or bool(target.shipped(found[0], (found[1],)))
        own = (place.path for place in target.places if place.kind == OWN_DIRECTORY)
        is_own = any(map(Path(path).is_relative_to, own)) and path not in self._written
        return is_own or target.allows(path)

    def _program(self, pid: int) -> RunningProgram:
        program = RunningProgram("")
        # The service may not inspect other users' processes.
        with suppress(OSError), acting_as(self._target.account.identity):
            path = self._target.locate(os.readlink(f"/proc/{pid}/exe"))
            is_upgraded = path.startswith(SYSTEM)
            program = RunningProgram(path.removesuffix(" (deleted)") if is_upgraded else path)
            if program.is_interpreter:
                program = _with_script(self._target, pid, program.path)
        return program


def _with_script(target: WatchTarget, pid: int, path: str) -> RunningProgram:
    with open(f"/proc/{pid}/cmdline", "rb") as file:
        first, *arguments = os.fsdecode(file.read(ARGUMENTS_BYTES_MAX)).rstrip("\0").split("\0")
    directory, previous = os.readlink(f"/proc/{pid}/cwd"), ""
    for argument in arguments:
        if _INLINE.fullmatch(argument):
            return RunningProgram(path, is_inline=True)
        script = target.locate(os.path.join(directory, argument))
        is_preload = previous in ("-r", "--require", "--import", "--loader", "--env-file")
        if not is_preload and (os.path.isabs(argument) or os.path.isfile(script)):
            return RunningProgram(path, os.path.realpath(script))
        previous = argument
    reads_input = not arguments and os.path.basename(first) == os.path.basename(path)
    return RunningProgram(path, is_inline=reads_input)
