"""The last steps of a machine that leaves its cluster."""

from __future__ import annotations

import shutil
from collections.abc import Awaitable, Callable

from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThread
from twisted.logger import Logger

from ood.certs.sharing.files import keep_shared_files
from ood.common.atomic import replace_file
from ood.common.home import Home
from ood.common.paths import CERTS_DIRECTORY, CLUSTER_DIRECTORY, DOCUMENT_FILE, MEMBER_FILE
from ood.errors import UnavailableError
from ood.model.document import Document
from ood.store.file import encode

_log = Logger()


async def stand_alone(
    home: Home,
    machine: str,
    document: Document,
    *,
    close: Callable[[], Awaitable[None]],
    renew: Callable[[], Deferred[None]],
) -> bool:
    """Continue without a cluster; return whether ood restarts itself for that.

    :param machine: the name of this machine.
    :param document: its future configuration.
    :param close: stops this machine's etcd.
    :param renew: restarts this ood in place.
    """
    await deferToThread(keep_shared_files, home.path / CERTS_DIRECTORY, machine)
    await deferToThread(replace_file, home.path / DOCUMENT_FILE, encode(document))
    await deferToThread((home.path / MEMBER_FILE).unlink)
    await close()
    await deferToThread(shutil.rmtree, home.path / CLUSTER_DIRECTORY, ignore_errors=True)
    _log.info("this machine is no longer in a cluster")
    try:
        await renew()
    except UnavailableError as error:
        _log.warn("{error}", error=str(error))
        return False
    return True
