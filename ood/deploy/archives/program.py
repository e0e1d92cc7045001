"""The unpacking program, which becomes the app's user before it reads any data.

It starts as ood's user, who can read ood's files.  Standard input is the archive or a URL, since a
URL may hold a password and everybody can read command lines.  Errors go to standard output as one
line of JSON.
"""

from __future__ import annotations

import json
import os
import resource
import sys
from typing import IO

from ood.common.bootstrap import become
from ood.deploy.archives.download import download
from ood.deploy.archives.entry import NO_ARCHIVE, ArchiveError, NoArchiveError
from ood.deploy.archives.formats import entries, is_archive, reporting_damage
from ood.deploy.archives.tree import Tree

MEMORY_BYTES_MAX = 1 << 30
"""Memory limit: enough for any well-formed archive, and a bound on malicious ones."""
FAILED = 1


def main(kind: str, root: str, keep: str, user: str) -> int:
    """Unpack standard input; return the exit status.

    :param kind: ``file`` or ``url``.
    :param root: the directory to fill.
    :param keep: see :meth:`Tree.finish`.
    :param user: the user to become, as ``UID:GID:GROUP,GROUP``; empty to keep the current one.
    """
    if user:
        become(user)
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    try:
        unpack(_archive(kind, root), root, keep)
    except ArchiveError as error:
        _report(str(error), error.hint)
        return NO_ARCHIVE if isinstance(error, NoArchiveError) else FAILED
    except MemoryError:
        _report("unpacking it takes too much memory", "pack it again")
        return FAILED
    except OSError as error:
        _report(f"{error.filename or 'a file'} can't be written: {error.strerror}", "")
        return FAILED
    return 0


def _archive(kind: str, root: str) -> IO[bytes]:
    with open(0, "rb", closefd=False) as file:
        if kind == "url":
            return download(file.read().decode(), root)
    return open(os.dup(0), "rb")


def unpack(archive: IO[bytes], root: str, keep: str) -> None:
    """Fill the directory ``root``.

    GitHub wraps a workflow's artifacts, which are often archives themselves, in a zip file.

    :raises ArchiveError: it is damaged, dangerous, or no archive.
    """
    fill(archive, root, keep)
    names = os.listdir(root)
    within = f"{root}/{names[0]}"
    if len(names) == 1 and os.path.isfile(within) and not os.path.islink(within):
        file = open(within, "rb")  # noqa: SIM115 - it is closed where it is read
        if is_archive(file):
            os.unlink(within)
            fill(file, root, keep)
        file.close()


def fill(archive: IO[bytes], root: str, keep: str = "") -> None:
    """Write an archive's content into the directory ``root``."""
    tree = Tree(root)
    with archive, reporting_damage():
        for entry in entries(archive):
            tree.add(entry)
    tree.finish(keep)


def _report(problem: str, hint: str) -> None:
    print(json.dumps({"problem": problem, "hint": hint}))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
