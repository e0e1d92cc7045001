"""The analysis for commands that look at a directory without the service."""

from __future__ import annotations

import os
import subprocess
from contextlib import suppress
from pathlib import Path

import msgspec

from ood.analyzer.answer import PROGRAM, SECONDS_MAX, AnalysisError, facts_in
from ood.common import userfiles
from ood.common.system import SYSTEM_ENVIRONMENT
from ood.detect.facts import Facts
from ood.detect.request import Request
from ood.errors import OodError, ReleaseError
from ood.system.accounts import SystemUser, find, obstacle
from ood.system.subprograms import separate


def analyse(request: Request) -> Facts:
    """Like :meth:`ood.analyzer.service.Analyzer.analyse`, as the directory's owner."""
    try:
        return _run(request)
    except AnalysisError as error:
        declared = _run(msgspec.structs.replace(request, reads_code=False))
        return msgspec.structs.replace(declared, failure=error.message)


def _run(request: Request) -> Facts:
    try:
        done = subprocess.run(  # noqa: S603 - ood's own program
            separate(PROGRAM, _reader(Path(request.root))).argv,
            input=msgspec.json.encode(request),
            env=SYSTEM_ENVIRONMENT,
            capture_output=True,
            timeout=SECONDS_MAX,
            check=False,
        )
    except UnicodeEncodeError as error:
        raise ReleaseError(f"not UTF-8: {error.object!a}", "paths must be UTF-8 text") from None
    except subprocess.TimeoutExpired:
        raise AnalysisError(f"took longer than {SECONDS_MAX} seconds") from None
    if done.returncode:
        lines = tuple(done.stderr.decode(errors="replace").splitlines())
        raise AnalysisError(f"exited with status {done.returncode}", lines)
    return facts_in(done.stdout)


def _reader(directory: Path) -> SystemUser:
    with suppress(OSError, OodError):
        owner = find(str(userfiles.owner_of(directory)), None)
        if obstacle(owner, directory, os.R_OK) is None:
            return owner
    return find(None, None)
