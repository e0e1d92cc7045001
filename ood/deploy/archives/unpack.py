"""Unpacks archives for releases."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

from ood.common import userfiles
from ood.common.system import SYSTEM_ENVIRONMENT
from ood.deploy.archives.entry import NO_ARCHIVE
from ood.errors import ReleaseError
from ood.system.accounts import SystemUser
from ood.system.command_result import CommandResult
from ood.system.runner import Runner
from ood.system.subprograms import separate

PROGRAM = "ood.deploy.archives.program"
SECONDS_MAX = 900.0
"""Timeout of download and unpacking: a large archive over a slow line."""

_FOR_DOWNLOADS = re.compile(r"SSL_CERT_(FILE|DIR)|(https?|no|all)_proxy|(HTTPS?|NO|ALL)_PROXY")
"""Variables that the program, which runs as the app's user, gets from the app's environment."""


@dataclass(frozen=True)
class Archive:
    """An archive's location.

    :ivar location: the path of a file, or a URL that begins with ``https://``.
    :ivar shown: the location with secrets removed.
    :ivar certain: whether it can't be anything else, such as a git repository.
    """

    location: str
    shown: str
    certain: bool = True

    @property
    def remote(self) -> bool:
        """Whether it has to be downloaded first."""
        return self.location.startswith("https://")


def downloader_environment(env: Mapping[str, str]) -> dict[str, str]:
    """Return the environment of a program that downloads: ``env`` may name a proxy."""
    passed = {name: text for name, text in env.items() if _FOR_DOWNLOADS.fullmatch(name)}
    return {**SYSTEM_ENVIRONMENT, **passed}


async def unpack(
    runner: Runner,
    archive: Archive,
    target: str,
    account: SystemUser,
    env: Mapping[str, str],
    *,
    keep: str = "",
) -> bool:
    """Fill the empty directory ``target``; return False if it isn't an archive and need not be one.

    :param account: future owner of the files.
    :param env: the app's environment, which may name a proxy.
    :param keep: see :meth:`.tree.Tree.finish`.
    :raises ReleaseError: it is damaged, dangerous, or not an archive.
    """
    kind = "url" if archive.remote else "file"
    command = separate(PROGRAM, account, kind, target, keep)
    with _opened(archive) as stdin:
        done = await runner.run(
            command, downloader_environment(env), seconds=SECONDS_MAX, stdin=stdin
        )
    if not done.fault:
        return True
    if not archive.certain and done.status == NO_ARCHIVE:
        return False
    raise _explained(archive, done)


@contextmanager
def _opened(archive: Archive) -> Iterator[int | bytes]:
    """Open the unpacker's input, which the app's user may not be allowed to open."""
    if archive.remote:
        yield archive.location.encode()
        return
    try:
        descriptor = userfiles.open_file(archive.location)
    except OSError as error:
        reason = f"{archive.shown} can't be read: {error.strerror}"
        raise ReleaseError(reason, "choose another file") from None
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _explained(archive: Archive, done: CommandResult) -> ReleaseError:
    """Return the program's error, or one made from its exit status if it died."""
    try:
        answer = json.loads(done.lines[-1])  # noqa: TID251 - our program's answer
        problem, hint = str(answer["problem"]), str(answer["hint"])
    except (IndexError, ValueError, KeyError, TypeError):
        problem, hint = f"it {done.fault}", "see the lines above"
        return ReleaseError(f"unpacking {archive.shown} failed: {problem}", hint, done.lines)
    return ReleaseError(f"unpacking {archive.shown} failed: {problem}", hint, done.lines[:-1])
