"""The helper program that analyses an app's source code."""

from __future__ import annotations

import resource
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from ood.common import landlock
from ood.detect.analysis import analyse_project
from ood.detect.analyzer.answer import CPU_SECONDS_MAX, FACTS_BYTES_MAX, MEMORY_BYTES_MAX
from ood.detect.analyzer.inputs import InputRecorder
from ood.detect.core.project import BrokenPackageError
from ood.detect.detection import detectors
from ood.detect.directory import DiskFiles
from ood.detect.facts import Facts
from ood.detect.request import RUNNING, AnalysisRequest
from ood.system.programs.protocol import HelperProgramError

detectors()  # a process on standby loads them while it waits for its request


def main(request: AnalysisRequest) -> Facts:
    """Sandbox this process, then analyse the requested source code."""
    restrict()
    root, hidden = Path(request.root), request.hidden
    try:
        if request.stage != RUNNING:
            return analyse_project(DiskFiles(root, inside_only=True, hidden=hidden), request)
        recorder = InputRecorder(str(root))
        facts = analyse_project(DiskFiles(root, hidden=hidden, on_access=recorder.note), request)
        return replace(facts, inputs=recorder.inputs())
    except BrokenPackageError as error:
        raise HelperProgramError(str(error)) from None


def restrict() -> None:
    """Limit this process's resources, and give up permission to change or run any file."""
    limits = {
        resource.RLIMIT_AS: MEMORY_BYTES_MAX,
        resource.RLIMIT_CPU: CPU_SECONDS_MAX,
        resource.RLIMIT_FSIZE: FACTS_BYTES_MAX,
        resource.RLIMIT_CORE: 0,
    }
    for kind, limit in limits.items():
        with suppress(ValueError):  # it is lower already
            resource.setrlimit(kind, (limit, limit))
    landlock.forbid_new_privileges()
    if abi := landlock.version():
        landlock.Ruleset(abi, ~landlock.READ, scoped=True).enforce()
