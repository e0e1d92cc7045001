"""Loads an archive into MongoDB, and compares the two. This blocks, so only a program runs it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

import bson
from bson.raw_bson import RawBSONDocument
from pymongo.errors import OperationFailure

from ood.databases.mongodb.archive import ArchiveReader, CollectionDefinition, Namespace
from ood.databases.mongodb.core import ADMIN, MongodbError, MongodbResult, map_database_names
from ood.databases.mongodb.reader import (
    VERSION_8,
    CollectionDigest,
    DatabaseReader,
    is_app_collection,
)

BATCH_BYTES = 8 << 20
"""Half of what a command may have, which leaves room for the numbering of its documents."""
BATCH_DOCUMENTS = 10_000
DENIED = frozenset({13, 8000})
"""The errors of MongoDB and of Atlas for a missing privilege."""
DURABLY = {"writeConcern": {"w": "majority"}}
CAPS = {"size": "cappedSize", "max": "cappedMax"}
"""The limits of a capped collection, by their names in ``create`` and in ``collMod``."""
OPLOG = ("", "oplog")
PROBE = "oodProbe"
OBSOLETE = frozenset({"v", "ns", "background", "autoIndexId", "flags"})
"""Options in older servers' dumps that mean nothing for the content."""


class ArchiveLoader:
    """Loads a mongodump archive into MongoDB, or compares the two.

    The whole archive is verified before anything is changed.

    :param content: the target database; a load drops all its collections first.
    :raises MongodbError: the archive is damaged, or doesn't suit the database.
    """

    def __init__(self, content: DatabaseReader, archive: ArchiveReader) -> None:
        self._content, self._archive = content, archive
        self._login = content.job.login
        dumped = [
            found for found in archive.collections if is_app_collection(found.database, found.name)
        ]
        if not dumped and not archive.main:
            raise MongodbError("the dump has no collections", "check the name after mongodump --db")
        names = {found.database for found in dumped}
        self._names = map_database_names(names, archive.main, self._login, content.job.present)
        self._targets = {
            found.storage: replace(found, database=self._names[found.database]) for found in dumped
        }
        self._digests: defaultdict[Namespace, CollectionDigest] = defaultdict(CollectionDigest)
        self._unapplied = 0
        for namespace, document in archive.documents():
            self._digests[namespace].add(document)
            if namespace == OPLOG:
                self._unapplied += bson.decode(document).get("op") != "n"

    def load(self) -> MongodbResult:
        drop_collections(self._content)
        for namespace, collection in self._targets.items():
            options = _options(collection) | self._excess(namespace)
            self._run(collection, {"create": collection.name, **options})
        for namespace, batch in self._batches():
            self._insert(self._targets[namespace], batch)
        for namespace, collection in self._targets.items():
            if caps := {CAPS[key]: collection.options[key] for key in self._excess(namespace)}:
                self._run(collection, {"collMod": collection.name, **caps})
        # Others may write to an external server, and documents expire there.
        changed = [] if self._login.external else [*self._changed()]
        for collection in self._targets.values():
            if indexes := [*_indexes(collection).values()]:
                command = {"createIndexes": collection.name, "indexes": indexes}
                self._run(collection, {**command, "ignoreUnknownIndexOptions": True})
        omissions = [f"the server has changed documents of {label}" for label in changed]
        if self._unapplied:
            omissions.append(f"the {self._unapplied} changes in the dump's oplog aren't applied")
        return MongodbResult(adaptations=[*self._adaptations()], omissions=omissions)

    def _excess(self, namespace: Namespace) -> dict[str, int]:
        """Return the limits that a capped collection needs while it is loaded, where they differ.

        Only an insertion enforces them, so it exceeds them if documents have grown since.
        """
        options, digest = self._targets[namespace].options, self._digests[namespace]
        needed = {"size": digest.size, "max": digest.count} if options.get("capped") else {}
        return {key: amount for key, amount in needed.items() if 0 < options.get(key, 0) < amount}

    def _batches(self) -> Iterator[tuple[Namespace, Sequence[bytes]]]:
        current, size = OPLOG, 0
        batch: list[bytes] = []
        for namespace, document in self._archive.documents():
            if namespace not in self._targets:
                continue
            is_full = size + len(document) > BATCH_BYTES or len(batch) == BATCH_DOCUMENTS
            if batch and (is_full or namespace != current):
                yield current, batch
                batch, size = [], 0
            batch.append(document)
            current, size = namespace, size + len(document)
        if batch:
            yield current, batch

    def _insert(self, collection: CollectionDefinition, batch: Sequence[bytes]) -> None:
        name, raw = self._content.storage(collection)
        command = {"insert": name, "documents": [*map(RawBSONDocument, batch)], **raw}
        if self._content.version >= VERSION_8:
            command["bypassEmptyTsReplacement"] = True
        # Documents may be older than their collection's validator.
        bypass = {"bypassDocumentValidation": True} if "validator" in _options(collection) else {}
        with self._naming(collection):
            try:
                _run(self._content, collection.database, command | bypass)
            except OperationFailure as error:
                if error.code not in DENIED:
                    raise
                _run(self._content, collection.database, command)

    def _run(self, collection: CollectionDefinition, command: Mapping[str, Any]) -> None:
        with self._naming(collection):
            _run(self._content, collection.database, command)

    @contextmanager
    def _naming(self, collection: CollectionDefinition) -> Iterator[None]:
        try:
            yield
        except OperationFailure as error:
            label = self._content.label(collection)
            raise MongodbError(f"MongoDB refuses {label}: {message_of(error)}") from None

    def _changed(self) -> Iterator[str]:
        """Yield the collections whose documents differ from the archive's.

        :raises MongodbError: one has more or fewer.
        """
        for namespace, collection in self._targets.items():
            label, expected = self._content.label(collection), self._digests[namespace]
            found = self._content.digest(collection)
            if found.count != expected.count:
                raise MongodbError(
                    f"{label} has {found.count} documents instead of {expected.count}"
                )
            if found != expected:
                yield label

    def _adaptations(self) -> Iterator[str]:
        database = self._login.database
        if self._digests[ADMIN, "system.users"].count:
            yield "the dump's users are left out: the app keeps its credentials"
        main = self._archive.main
        if self._login.external or (main and (main == database or main not in self._names)):
            return
        for dumped, name in self._names.items():
            if dumped != name:
                yield (
                    f"the dump's database {dumped} was loaded as {name}, which {{mongodb.url}} "
                    f"points to; if the app's code uses the name {dumped}, let the app write some "
                    "data, then load the dump again"
                )
        if database not in self._names.values():
            names = ", ".join(sorted(self._names))
            yield f"the dump has the databases {names}, but {{mongodb.url}} points to {database}"

    def compare(self) -> None:
        """Check that the database has the archive's collections, indexes and documents.

        :raises MongodbError: the database differs from the archive.
        """
        label = self._content.label
        present = {label(found): found for found in self._content.collections()}
        dumped = {label(found): found for found in self._targets.values()}
        for name in sorted(present.keys() ^ dumped.keys()):
            raise MongodbError(f"{name} is only in the {'dump' if name in dumped else 'database'}")
        for name, expected in dumped.items():
            if not _includes(_options(present[name]), _options(expected)):
                raise MongodbError(f"the definition of {name} differs from the dump's")
            found, wanted = _indexes(present[name]), _indexes(expected)
            if found.keys() != wanted.keys() or not _includes(found, wanted):
                raise MongodbError(f"the indexes of {name} differ from the dump's")
        for name in self._changed():
            raise MongodbError(f"the documents of {name} differ from the dump's")


def drop_collections(content: DatabaseReader) -> None:
    """Drop all of an app's MongoDB collections and views."""
    for collection in content.collections():
        _run(content, collection.database, {"drop": collection.name})


def check_load_privileges(content: DatabaseReader) -> None:
    """Check that the MongoDB user has the privileges to load a dump.

    This creates, indexes and drops a test collection.

    :raises MongodbError: a privilege is missing.
    """
    database = content.job.login.database
    is_bypassing = any(
        content.client[database][found.name].find_one({"$nor": [found.options["validator"]]})
        for found in content.collections()
        if found.options.get("validator") and found.options.get("validationAction") != "warn"
        if found.options.get("validationLevel") != "off"
    )
    insertion = {"insert": PROBE, "documents": [{}], "bypassDocumentValidation": is_bypassing}
    index = {"createIndexes": PROBE, "indexes": [{"key": {"n": 1}, "name": "n"}]}
    try:
        for command in (insertion, index, {"drop": PROBE}):
            _run(content, database, command)
    except OperationFailure as error:
        if error.code not in DENIED:
            raise
        raise MongodbError(
            f"the user {content.job.login.user} can't load dumps into the database {database}",
            "have the server's administrator grant it the roles readWrite and dbAdmin",
        ) from None


def message_of(error: OperationFailure) -> str:
    """Return the server's error message for a failed MongoDB command."""
    return str((error.details or {}).get("errmsg", error))


def _run(content: DatabaseReader, database: str, command: Mapping[str, Any]) -> None:
    reply = content.client[database].command({**command, **DURABLY})
    for failure in filter(None, (*reply.get("writeErrors", ()), reply.get("writeConcernError"))):
        raise OperationFailure(failure["errmsg"], failure["code"], failure)


def _options(collection: CollectionDefinition) -> dict[str, Any]:
    options = {key: value for key, value in collection.options.items() if key not in OBSOLETE}
    if collection.kind == "timeseries":  # the server derives these, and refuses them
        options.pop("clusteredIndex", None)
        options.pop("validator", None)
        if "granularity" in options["timeseries"]:
            fields = options["timeseries"].items()
            options["timeseries"] = {k: v for k, v in fields if not k.startswith("bucket")}
    return options


def _indexes(collection: CollectionDefinition) -> dict[str, dict[str, Any]]:
    """Return the indexes that don't come with the collection, by name."""
    plain = {"collation": {"locale": "simple"}} if "collation" in collection.options else {}
    return {
        index["name"]: plain | {key: index[key] for key in index if key not in OBSOLETE}
        for index in collection.indexes
        if index["name"] != "_id_" and not index.get("clustered")
    }


def _includes(found: Any, wanted: Any) -> bool:
    """Whether definitions are equal, apart from defaults that a newer server adds."""
    if isinstance(found, Mapping) and isinstance(wanted, Mapping):
        return all(key in found and _includes(found[key], wanted[key]) for key in wanted)
    return found == wanted or bson.encode({"": found}) == bson.encode({"": wanted})
