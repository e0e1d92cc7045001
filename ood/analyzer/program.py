"""The analysis as a program: a request on standard input, facts on standard output."""

from __future__ import annotations

import resource
import sys
from pathlib import Path

import msgspec

from ood.common.bootstrap import become
from ood.detect.analysis import analyse
from ood.detect.core.project import BrokenPackageError
from ood.detect.detection import detectors
from ood.detect.directory import Directory
from ood.detect.request import RUNNING, Request

MEMORY_BYTES_MAX = 1 << 30


def main(user: str) -> int:
    """Write the facts, or a string that says which package.json is broken."""
    request = msgspec.json.decode(sys.stdin.buffer.read(), type=Request)  # noqa: TID251 - ours
    detectors()  # the app's user may be unable to import plugins
    if user:
        become(user)
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    files = Directory(Path(request.root), confined=request.stage != RUNNING, hidden=request.hidden)
    try:
        answer = msgspec.json.encode(analyse(files, request))
    except BrokenPackageError as error:
        answer = msgspec.json.encode(str(error))
    sys.stdout.buffer.write(answer)
    return 0
