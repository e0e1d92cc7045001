"""An app's archive: a tar file with one directory, which is named after the app.

=====================  ===========================================================
``ood-archive.json``   the first file: :class:`ArchiveManifest`
``README.md``          runs the app without ood, with ``run``, ``*.env``, ``tasks/``
``releases/ID/``       the code, or ``cwd/`` for an app in its own directory
``data/``              the data directory
``databases/``         a dump of each database
``records/``           ood's records of the release
``checksum``           the last file: the SHA-256 of all bytes before its header
=====================  ===========================================================
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from ood.model.data.snapshots import DataGap

FORMAT = 1
"""Version of this format; newer ones are refused."""
MANIFEST, CHECKSUM = "ood-archive.json", "checksum"
OWN_CODE, DATA, DATABASES, RECORDS = "cwd", "data", "databases", "records"


class ArchivedDatabase(msgspec.Struct, frozen=True):
    """A database whose dump is in an archive.

    :ivar file: the dump's name in ``databases``.
    """

    engine: str
    name: str
    file: str


class ArchiveManifest(msgspec.Struct, frozen=True, kw_only=True):
    """The description of an archive. Whoever has had the archive may have changed it.

    :ivar platform: the one that the app's native binaries need; empty if it has none.
    :ivar code: the archive's directory with the code.
    :ivar directory: the working directory in it, for an app without a release.
    :ivar paths: the app's directories on the old server, each with its place in the archive.
    :ivar missing: what the new owner has to supply, as sentences.
    """

    format: int
    name: str
    time: str
    platform: str
    code: str
    directory: str
    paths: Mapping[str, str]
    databases: tuple[ArchivedDatabase, ...]
    missing: tuple[str, ...]
    settings: Mapping[str, Any]


class ArchiveResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of writing an app's archive, or of creating an app from one.

    :ivar notes: what was left out on purpose, and what the new owner has to supply.
    :ivar gaps: what the app had, and now lacks.
    """

    notes: tuple[str, ...]
    gaps: tuple[DataGap, ...]
