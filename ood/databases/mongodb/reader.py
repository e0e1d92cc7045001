"""Reads an app's collections in MongoDB. This blocks, and runs only in a program of its own."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import IO, Any

from bson.codec_options import CodecOptions
from bson.raw_bson import RawBSONDocument
from pymongo import MongoClient
from pymongo.errors import OperationFailure

from ood.databases.mongodb.archive import ArchiveWriter, CollectionDefinition
from ood.databases.mongodb.core import READ_POINT_LOST, MongodbJob
from ood.model.data.engines import MONGODB_INTERNAL
from ood.system.programs.protocol import HelperProgramError

Client = MongoClient[dict[str, Any]]

VERSION_5, VERSION_8 = 13, 25
"""Versions of the protocol."""
READ_POINT_ERRORS = frozenset({239, 246})
"""SnapshotTooOld, after five minutes; SnapshotUnavailable, if a collection has changed."""
RAW = CodecOptions(document_class=RawBSONDocument)


def is_app_collection(database: str, name: str) -> bool:
    """Whether a collection is an app's, and not the server's."""
    is_system = name.startswith(("system.", "$admin.")) and name != "system.js"
    return bool(database) and database not in MONGODB_INTERNAL and not is_system


@dataclass
class CollectionDigest:
    """The count, total size and order-independent checksum of a collection's documents.

    :ivar total: the checksum, which is the sum of the documents' SHA-256 hashes.
    """

    count: int = 0
    size: int = 0
    total: int = 0

    def add(self, document: bytes) -> None:
        self.count += 1
        self.size += len(document)
        self.total += int.from_bytes(hashlib.sha256(document).digest(), "big")


class DatabaseReader:
    """Lists, counts and dumps an app's MongoDB collections.

    It covers all databases of an app's own server, or the one that an external URL names.
    """

    def __init__(self, client: Client, job: MongodbJob) -> None:
        self.client = client
        self.job = job

    @cached_property
    def _hello(self) -> Mapping[str, Any]:
        return self.client.admin.command("isMaster")

    @property
    def version(self) -> int:
        return int(self._hello["maxWireVersion"])

    def databases(self) -> list[str]:
        if self.job.login.external:
            return [self.job.login.database]
        return sorted({*self.client.list_database_names()} - MONGODB_INTERNAL)

    def collections(self) -> list[CollectionDefinition]:
        return [
            self._collection(database, found)
            for database in self.databases()
            for found in sorted(self.client[database].list_collections(), key=lambda c: c["name"])
            if is_app_collection(database, found["name"])
        ]

    def _collection(self, database: str, found: Mapping[str, Any]) -> CollectionDefinition:
        name, uuid = found["name"], found.get("info", {}).get("uuid", b"")
        indexes = (
            [] if found.get("type") == "view" else [*self.client[database][name].list_indexes()]
        )
        return CollectionDefinition(database, name, found.get("options", {}), indexes, uuid.hex())

    def label(self, collection: CollectionDefinition) -> str:
        is_main = collection.database == self.job.login.database
        return collection.name if is_main else f"{collection.database}.{collection.name}"

    def counts(self) -> dict[str, int]:
        limit: dict[str, Any] = {"limit": self.job.limit} if self.job.limit else {}
        return {
            self.label(found): self.client[found.database][found.name].count_documents({}, **limit)
            for found in self.collections()
            if found.kind != "view"
        }

    def sizes(self) -> dict[str, int]:
        found = {name: self.client[name].command("dbStats") for name in self.databases()}
        return {
            name: int(stats["storageSize"] + stats["indexSize"]) for name, stats in found.items()
        }

    def layout(self) -> Iterator[str]:
        """Yield a line for each collection, which changes with all that a dump could miss."""
        for collection in self.collections():
            definition = hashlib.sha256(collection.metadata().encode()).hexdigest()
            content = 0 if self._has_consistent_reads(collection) else self.digest(collection).total
            yield f"{self.label(collection).encode().hex()} {definition} {content:x}"

    def _has_consistent_reads(self, collection: CollectionDefinition) -> bool:
        is_replicated = "operationTime" in self._hello
        needed = VERSION_8 if collection.options.get("capped") else VERSION_5
        return self.job.snapshot and is_replicated and self.version >= needed

    def digest(self, collection: CollectionDefinition) -> CollectionDigest:
        digest = CollectionDigest()
        for document in self._documents(collection, {}):
            digest.add(document)
        return digest

    def dump(self, file: IO[bytes]) -> None:
        # The driver's own snapshots may be from before a write that was acknowledged with w=1.
        now = self.client.admin.command("ping").get("operationTime")
        read_concern = {"readConcern": {"level": "snapshot", "atClusterTime": now}}
        collections, writer = self.collections(), ArchiveWriter(file)
        writer.begin(self.job.login.database, self.client.server_info()["version"], collections)
        try:
            for collection in collections:
                options = read_concern if self._has_consistent_reads(collection) else {}
                writer.add(collection, self._documents(collection, options))
        except OperationFailure as error:
            if error.code in READ_POINT_ERRORS:
                raise HelperProgramError(
                    "MongoDB no longer has the data as of the start of the dump",
                    "use a backup or a snapshot instead",
                    READ_POINT_LOST,
                ) from None
            raise

    def storage(self, collection: CollectionDefinition) -> tuple[str, Mapping[str, Any]]:
        """Return the name and the options with which commands reach the stored documents."""
        if collection.kind == "timeseries" and self.version > VERSION_8 + 1:
            return collection.name, {"rawData": True}
        return collection.storage[1], {}

    def _documents(
        self, collection: CollectionDefinition, options: Mapping[str, Any]
    ) -> Iterable[bytes]:
        if collection.kind == "view":
            return
        name, raw = self.storage(collection)
        database = self.client.get_database(collection.database, RAW)
        with self.client.start_session(causal_consistency=False) as session:
            command: dict[str, Any] = {"find": name, **raw, **options}
            batch = "firstBatch"
            while True:
                cursor = database.command(command, session=session, codec_options=RAW)["cursor"]
                yield from (bytes(document.raw) for document in cursor[batch])
                if not cursor["id"]:
                    return
                source = cursor["ns"].partition(".")[2]
                command, batch = {"getMore": cursor["id"], "collection": source}, "nextBatch"
