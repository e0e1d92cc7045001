"""The helper program that downloads and unpacks an archive, as the app's user."""

from __future__ import annotations

import os
import resource
from typing import IO

from ood.deploy.archives.download import download
from ood.deploy.archives.entry import NO_ARCHIVE, ArchiveError, NoArchiveError, UnpackRequest
from ood.deploy.archives.extractor import Extractor
from ood.deploy.archives.formats import is_archive, read_entries, translate_archive_errors
from ood.model.data.app_archive import MANIFEST
from ood.system.programs.protocol import FAILED, HelperProgramError

MEMORY_BYTES_MAX = 1 << 30
"""Memory limit: enough for any well-formed archive, and a bound on malicious ones."""


def main(request: UnpackRequest) -> None:
    """Unpack the requested archive, from a URL or standard input, under a memory limit."""
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    try:
        unpack(_archive(request), request.root, request.keep)
    except ArchiveError as error:
        code = NO_ARCHIVE if isinstance(error, NoArchiveError) else FAILED
        raise HelperProgramError(str(error), error.hint, code) from None
    except MemoryError:
        raise HelperProgramError("unpacking it takes too much memory", "pack it again") from None
    except OSError as error:
        problem = f"{error.filename or 'a file'} can't be written: {error.strerror}"
        raise HelperProgramError(problem) from None


def _archive(request: UnpackRequest) -> IO[bytes]:
    if request.url:
        return download(request.url, request.root)
    return open(os.dup(0), "rb")


def unpack(archive: IO[bytes], root: str, keep: str) -> None:
    """Extract an archive into ``root``; if it holds only another archive, extract that too.

    GitHub wraps a workflow's artifacts, which are often archives themselves, in a zip file.

    :raises ArchiveError: it is damaged, dangerous, or no archive.
    """
    extract(archive, root, keep)
    names = os.listdir(root)
    if MANIFEST in names:  # as a static site, it would publish the app's dumps and variables
        hint = "create a new app from the file as it was exported, with the command line"
        raise ArchiveError("it is an exported app, not source code", hint)
    within = f"{root}/{names[0]}"
    if len(names) == 1 and os.path.isfile(within) and not os.path.islink(within):
        file = open(within, "rb")  # noqa: SIM115 - it is closed where it is read
        if is_archive(file):
            os.unlink(within)
            extract(file, root, keep)
        file.close()


def extract(archive: IO[bytes], root: str, keep: str = "") -> None:
    """Write an archive's content into the directory ``root``."""
    tree = Extractor(root)
    with archive, translate_archive_errors():
        for entry in read_entries(archive):
            tree.add(entry)
    tree.finish(keep)
