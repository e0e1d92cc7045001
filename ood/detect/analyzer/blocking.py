"""The analysis for commands that look at a directory without the service."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

import msgspec

from ood.common import userfiles
from ood.detect.analyzer.answer import PROGRAM, SECONDS_MAX, AnalysisError, as_release_errors
from ood.detect.facts import Facts
from ood.detect.request import AnalysisRequest
from ood.errors import OodError, ReleaseError
from ood.system.accounts import SystemUser, blocking_path, find_account
from ood.system.programs.calling import call_blocking


def analyse_blocking(request: AnalysisRequest) -> Facts:
    """Analyse source code in a child process, as the directory's owner, and wait for it.

    This is the blocking counterpart of :meth:`ood.detect.analyzer.service.Analyzer.analyse`.
    """
    try:
        return _run(request)
    except AnalysisError as error:
        declared = _run(msgspec.structs.replace(request, reads_code=False))
        return msgspec.structs.replace(declared, failure=error.message)


def _run(request: AnalysisRequest) -> Facts:
    try:
        with as_release_errors():
            return call_blocking(PROGRAM, request, _reader(Path(request.root)), seconds=SECONDS_MAX)
    except UnicodeEncodeError as error:
        raise ReleaseError(f"not UTF-8: {error.object!a}", "paths must be UTF-8 text") from None


def _reader(directory: Path) -> SystemUser:
    with suppress(OSError, OodError):
        owner = find_account(str(userfiles.owner_of(directory)), None)
        if blocking_path(owner, directory, os.R_OK) is None:
            return owner
    return find_account(None, None)
