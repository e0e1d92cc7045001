"""Reads and writes the format of ``mongodump --archive``.

An archive has a header, the definition of each collection, and then runs of documents. Each
collection ends with a checksum. The specification is ``common/archive/spec.md`` of mongo-tools.
"""

from __future__ import annotations

import ctypes
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import IO, Any

import bson
from bson import json_util
from bson.codec_options import DatetimeConversion
from bson.errors import BSONError

from ood.databases.core.dump_formats import MONGODB_ARCHIVE
from ood.databases.mongodb.core import MongodbError

TERMINATOR = b"\xff\xff\xff\xff"
DOCUMENT_BYTES_MIN = 5
DOCUMENT_BYTES_MAX = (16 << 20) + (16 << 10)
"""MongoDB's limit, with its allowance for entries of the oplog."""
BUCKETS = "system.buckets."
"""Prefix of the collection that stores a time series."""
MAIN = "main_database"
"""Field of the header with the database that the app's URL led to; mongorestore ignores it."""
_JSON = json_util.CANONICAL_JSON_OPTIONS.with_options(
    datetime_conversion=DatetimeConversion.DATETIME_MS
)

_crc64 = ctypes.CDLL("liblzma.so.5").lzma_crc64  # xz has the same checksum, and dpkg needs xz
_crc64.argtypes = (ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint64)
_crc64.restype = ctypes.c_int64

Namespace = tuple[str, str]


@dataclass(frozen=True)
class CollectionDefinition:
    """The definition of a collection, a time series or a view."""

    database: str
    name: str
    options: Mapping[str, Any]
    indexes: Sequence[Mapping[str, Any]]
    uuid: str = ""

    @property
    def kind(self) -> str:
        if "viewOn" in self.options:
            return "view"
        return "timeseries" if "timeseries" in self.options else "collection"

    @property
    def storage(self) -> Namespace:
        """The collection that has its documents."""
        return self.database, BUCKETS + self.name if self.kind == "timeseries" else self.name

    def metadata(self) -> str:
        described = {"options": self.options, "indexes": self.indexes, "type": self.kind}
        identity = {"uuid": self.uuid} if self.uuid else {}
        described |= {"collectionName": self.name, **identity}
        return json_util.dumps(described, json_options=_JSON)


class ArchiveWriter:
    """Writes collections in the format of ``mongodump --archive``."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file

    def begin(self, main: str, version: str, collections: Iterable[CollectionDefinition]) -> None:
        header = {"concurrent_collections": 1, "version": "0.1", "server_version": version}
        self._file.write(
            MONGODB_ARCHIVE + bson.encode({**header, "tool_version": "ood", MAIN: main})
        )
        for collection in collections:
            names = {"db": collection.database, "collection": collection.name}
            described = {"metadata": collection.metadata(), "size": 0, "type": collection.kind}
            self._file.write(bson.encode(names | described))
        self._file.write(TERMINATOR)

    def add(self, collection: CollectionDefinition, documents: Iterable[bytes]) -> None:
        checksum, is_empty = 0, True
        for document in documents:
            if is_empty:
                self._mark(collection, 0, end=False)
            checksum, is_empty = _crc64(document, len(document), checksum), False
            self._file.write(document)
        if not is_empty:
            self._file.write(TERMINATOR)
        self._mark(collection, checksum, end=True)
        self._file.write(TERMINATOR)

    def _mark(self, collection: CollectionDefinition, checksum: int, *, end: bool) -> None:
        database, name = collection.storage
        mark = {"db": database, "collection": name, "EOF": end, "CRC": bson.Int64(checksum)}
        self._file.write(bson.encode(mark))


class ArchiveReader:
    """Reads and verifies a file in the format of ``mongodump --archive``.

    :ivar main: the database that the app's URL named; empty unless ood wrote the archive.
    :raises MongodbError: the archive is truncated or damaged.
    """

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        file.seek(0)
        if file.read(len(MONGODB_ARCHIVE)) != MONGODB_ARCHIVE:
            raise _damaged("it isn't a mongodump archive")
        try:
            header, *described = map(bson.decode, self._run())
            self.main = str(header.get(MAIN, ""))
            self.collections = [parse_definition(fields) for fields in described]
        except (BSONError, ValueError, LookupError, TypeError, AttributeError):
            raise _damaged("its list of collections can't be read") from None
        self._start = file.tell()

    def documents(self) -> Iterator[tuple[Namespace, bytes]]:
        """Yield all documents; only after the last one is it known that they are intact."""
        self._file.seek(self._start)
        known = {collection.storage for collection in self.collections}
        checksums = dict.fromkeys(known, 0)
        while size := self._file.read(len(TERMINATOR)):
            namespace, expected = _mark(_document(self._file, size))
            if namespace not in checksums:
                raise _damaged(f"it has unexpected documents for {'.'.join(namespace)}")
            for document in self._run():
                checksums[namespace] = _crc64(document, len(document), checksums[namespace])
                yield namespace, document
            if expected is not None and checksums.pop(namespace) != expected:
                raise _damaged(f"the checksum of {'.'.join(namespace)} is wrong")
        for collection in self.collections:
            if collection.storage in checksums and collection.kind != "view":
                raise _damaged(f"it ends in the middle of the collection {collection.name}")

    def _run(self) -> Iterator[bytes]:
        while (size := self._file.read(len(TERMINATOR))) != TERMINATOR:
            yield _document(self._file, size)


def read_documents(file: IO[bytes]) -> Iterator[bytes]:
    """Yield the documents of a ``.bson`` file."""
    while size := file.read(len(TERMINATOR)):
        yield _document(file, size)


def _document(file: IO[bytes], size: bytes) -> bytes:
    length = int.from_bytes(size, "little")
    if len(size) == len(TERMINATOR):
        if not DOCUMENT_BYTES_MIN <= length <= DOCUMENT_BYTES_MAX:
            raise _damaged("a document has an impossible size")
        document = size + file.read(length - len(size))
        if len(document) == length:
            return document
    raise _damaged("it is cut off")


def _mark(document: bytes) -> tuple[Namespace, int | None]:
    """Return the collection that a run belongs to, and its checksum if it ends here."""
    try:
        mark = bson.decode(document)
        return (str(mark["db"]), str(mark["collection"])), mark["CRC"] if mark["EOF"] else None
    except (BSONError, KeyError):
        raise _damaged("a block of documents has no collection name") from None


def parse_definition(fields: Mapping[str, Any]) -> CollectionDefinition:
    """Parse an entry in an archive's list of collections."""
    described = json.loads(fields["metadata"] or "{}", object_hook=_value)  # noqa: TID251 - extended JSON
    options, indexes = described.get("options") or {}, described.get("indexes") or []
    return CollectionDefinition(
        str(fields["db"]), str(fields["collection"]), dict(options), [*map(dict, indexes)]
    )


def _value(fields: dict[str, Any]) -> Any:
    """Decode extended JSON, but keep a validator's ``$regex`` with the operators beside it."""
    return fields if "$regex" in fields else json_util.object_hook(fields, _JSON)


def _damaged(why: str) -> MongodbError:
    return MongodbError(f"the dump is incomplete or damaged: {why}", "create or copy it again")
