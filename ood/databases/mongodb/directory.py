"""Converts the directory that ``mongodump`` writes by default to the archive format.

It has a subdirectory for each database, and there two files for each collection:
``NAME.metadata.json`` and, except for views, ``NAME.bson``. Both may be gzipped.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator
from pathlib import PurePosixPath
from typing import IO
from urllib.parse import unquote

from bson.errors import BSONError

from ood.databases.core.dump_formats import DumpFormatError
from ood.databases.mongodb.archive import (
    BUCKETS,
    DOCUMENT_BYTES_MAX,
    ArchiveWriter,
    CollectionDefinition,
    parse_definition,
    read_documents,
)
from ood.databases.mongodb.core import MongodbError
from ood.model.data.mongodump import DOCUMENTS, METADATA

UNNAMED_DATABASE = "dump"
"""Database of files that were packed without their directory."""
AGAIN = "create or copy it again"

Files = Iterable[tuple[PurePosixPath, IO[bytes]]]


def write_archive(
    files: Callable[[], Files], target: IO[bytes], reserve: Callable[[int], None]
) -> None:
    """Write a dump directory's collections to ``target``.

    :param files: returns the uncompressed files. It is called twice, because an archive begins with
        all definitions.
    :param reserve: called with the size of each document before it is written.
    :raises DumpFormatError: the dump is incomplete or damaged.
    """

    def documents(content: IO[bytes]) -> Iterator[bytes]:
        for document in read_documents(content):
            reserve(len(document))
            yield document

    collections, writer = _definitions(files()), ArchiveWriter(target)
    writer.begin("", "", collections.values())
    for path, content in files():
        if path in collections:
            try:
                writer.add(collections[path], documents(content))
            except MongodbError:
                raise DumpFormatError(f"{path} is cut off or damaged", AGAIN) from None
    target.flush()


def _definitions(files: Files) -> dict[PurePosixPath, CollectionDefinition]:
    """Return the collections by the paths of their documents."""
    found: dict[PurePosixPath, CollectionDefinition] = {}
    present = set()
    for path, content in files:
        if path.name.endswith(METADATA):
            stem = path.name.removesuffix(METADATA)
            collection = _definition(path, stem, content.read(DOCUMENT_BYTES_MAX))
            prefix = BUCKETS if collection.kind == "timeseries" else ""
            found[path.with_name(prefix + stem + DOCUMENTS)] = collection
        else:
            present.add(path)
            found.setdefault(path, _definition(path, path.stem, b"{}"))
    for oplog in present & {
        path.parent.parent / "oplog.bson" for path in found if path.parent.name
    }:
        found[oplog] = CollectionDefinition("", "oplog", {}, ())
    for path, collection in found.items():
        if path not in present and collection.kind != "view":
            raise DumpFormatError(f"{path} is missing", AGAIN)
    if len({collection.storage for collection in found.values()}) < len(found):
        raise DumpFormatError("it contains several dumps", "load one of them")
    return found


def _definition(path: PurePosixPath, stem: str, metadata: bytes) -> CollectionDefinition:
    database = path.parent.name or UNNAMED_DATABASE
    try:
        # A file's name is escaped, and may be truncated.
        name = json.loads(metadata).get("collectionName") or unquote(stem)  # noqa: TID251 - extended JSON
        return parse_definition({"db": database, "collection": name, "metadata": metadata})
    except (BSONError, ValueError, LookupError, TypeError, AttributeError):
        raise DumpFormatError(f"{path} is cut off or damaged", AGAIN) from None
