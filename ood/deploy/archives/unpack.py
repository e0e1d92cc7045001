"""Unpacks archives for releases."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

from ood.common import userfiles
from ood.common.system import SYSTEM_ENVIRONMENT
from ood.deploy.archives.entry import NO_ARCHIVE, UnpackRequest
from ood.errors import ReleaseError
from ood.system.accounts import SystemUser
from ood.system.programs.protocol import HelperProgram, HelperProgramError
from ood.system.runner import Runner

PROGRAM = HelperProgram("it", "ood.deploy.archives.program", UnpackRequest, type(None))
SECONDS_MAX = 900.0
"""Timeout of download and unpacking: a large archive over a slow line."""

_FOR_DOWNLOADS = re.compile(r"SSL_CERT_(FILE|DIR)|(https?|no|all)_proxy|(HTTPS?|NO|ALL)_PROXY")
"""Variables that the program, which runs as the app's user, gets from the app's environment."""


@dataclass(frozen=True)
class ArchiveLocation:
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
    """Return the system environment plus the proxy and CA variables in ``env``."""
    passed = {name: text for name, text in env.items() if _FOR_DOWNLOADS.fullmatch(name)}
    return {**SYSTEM_ENVIRONMENT, **passed}


async def unpack(
    runner: Runner,
    archive: ArchiveLocation,
    target: str,
    account: SystemUser,
    env: Mapping[str, str],
    *,
    keep: str = "",
) -> bool:
    """Unpack an archive into the empty directory ``target``, in a helper program.

    Return False if it turns out not to be an archive, and ``archive.certain`` is false.

    :param account: future owner of the files.
    :param env: the app's environment, which may name a proxy.
    :param keep: see :meth:`.extractor.Extractor.finish`.
    :raises ReleaseError: it is damaged, dangerous, or not an archive.
    """
    request = UnpackRequest(target, keep, archive.location if archive.remote else "")
    env = downloader_environment(env)
    try:
        with _opened(archive) as stdin:
            await runner.call(PROGRAM, request, account, seconds=SECONDS_MAX, env=env, stdin=stdin)
    except HelperProgramError as error:
        if error.code == NO_ARCHIVE and not archive.certain:
            return False
        message = f"unpacking {archive.shown} failed: {error.message}"
        raise ReleaseError(message, error.hint, error.lines) from None
    return True


@contextmanager
def _opened(archive: ArchiveLocation) -> Iterator[int | None]:
    """Open the unpacker's input, which the app's user may not be allowed to open."""
    if archive.remote:
        yield None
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
