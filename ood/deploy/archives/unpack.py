"""Unpacks archives for releases."""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import ood
from ood.common import userfiles
from ood.common.system import SYSTEM_ENVIRONMENT
from ood.deploy.archives.entry import NO_ARCHIVE
from ood.errors import ReleaseError
from ood.system.accounts import SystemUser, find
from ood.system.command import ResolvedCommand
from ood.system.runner import CommandResult, Runner

PROGRAM = "ood.deploy.archives.program"
SECONDS_MAX = 900.0
"""Timeout of download and unpacking: a large archive over a slow line."""

_FOR_DOWNLOADS = re.compile(r"SSL_CERT_(FILE|DIR)|(https?|no|all)_proxy|(HTTPS?|NO|ALL)_PROXY")
"""Variables that the program, which runs as the app's user, gets from the app's environment."""

_START = (
    "import sys, importlib; sys.path.insert(0, sys.argv.pop(1)); "
    "sys.exit(importlib.import_module(sys.argv.pop(1)).main(*sys.argv[1:]))"
)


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


def separate(module: str, account: SystemUser, *arguments: str) -> ResolvedCommand:
    """Return the command that runs a module of ood as ``account``.

    Its ``main`` gets the arguments, followed by the user as ``UID:GID:GROUP,GROUP`` or an empty
    string, and must change to that user itself.
    """
    become = account.other and os.getuid() == 0
    user = f"{account.uid}:{account.gid}:{','.join(map(str, account.groups))}" if become else ""
    package = str(Path(ood.__file__).parents[1])
    program = (sys.executable, "-I", "-X", "utf8", "-c", _START, package, module)
    return ResolvedCommand(
        (*program, *arguments, user), "/", find(None, None) if become else account
    )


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
    if not archive.certain and done.fault.endswith(f"status {NO_ARCHIVE}"):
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
