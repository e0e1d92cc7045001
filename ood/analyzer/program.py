"""The analysis as a program: a request on standard input, facts on standard output."""

from __future__ import annotations

import resource
import sys
from contextlib import suppress
from pathlib import Path

import msgspec
import yaml  # noqa: F401 - used on demand, when the app's user may be unable to import it

from ood.analyzer.answer import CPU_SECONDS_MAX, FACTS_BYTES_MAX, MEMORY_BYTES_MAX
from ood.common import landlock
from ood.common.bootstrap import become
from ood.detect.analysis import analyse
from ood.detect.core.project import BrokenPackageError
from ood.detect.detection import detectors
from ood.detect.directory import Directory
from ood.detect.request import RUNNING, Request


def main(user: str) -> int:
    """Write the facts, or a string that says which package.json is broken."""
    detectors()  # the app's user may be unable to import plugins
    request = msgspec.json.decode(sys.stdin.buffer.read(), type=Request)  # noqa: TID251 - ours
    restrict(user)
    files = Directory(Path(request.root), confined=request.stage != RUNNING, hidden=request.hidden)
    try:
        answer = msgspec.json.encode(analyse(files, request))
    except BrokenPackageError as error:
        answer = msgspec.json.encode(str(error))
    sys.stdout.buffer.write(answer)
    return 0


def restrict(user: str) -> None:
    """Become the app's user, and give up the right to change or run any file."""
    if user:
        become(user)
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
