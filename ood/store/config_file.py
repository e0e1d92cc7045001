"""The document in ``config.json`` in the state directory.

A new document is written to a temporary file, synced, and renamed; so a power cut leaves either the
old or the new one. The previous :data:`VERSIONS_KEPT` documents are in ``versions/``.
"""

from __future__ import annotations

import contextlib
import errno
import os
import re
from collections.abc import Callable
from pathlib import Path

import msgspec
from twisted.internet.defer import DeferredLock
from twisted.logger import Logger
from zope.interface import implementer

from ood.common.atomic import FULL_ERRORS, replace_file, sync_directory, write_file
from ood.common.background import InThread, deferred
from ood.common.paths import DOCUMENT_FILE, VERSIONS_DIRECTORY
from ood.errors import InvalidError, StoreError
from ood.interfaces import IStore
from ood.model.document import Document, Settings, to_plain
from ood.model.schema.checks import read_document
from ood.model.settings.key import fields_where

VERSIONS_KEPT = 20
"""Number of previous documents to keep: a few weeks of manual changes."""
VERSIONS_KEPT_FULL = 2
"""The number to keep if the disk is full and a change needs their space."""
FILE_MODE = 0o600
"""Only ood's own user may read the document: environments of apps contain secrets."""
DIRECTORY_MODE = 0o700

_VERSION = re.compile(r"config\.(\d{8})\.json")


def encode(document: Document) -> bytes:
    """Encode ``document`` as readable JSON."""
    plain = {"schema": document.schema, **to_plain(document)}
    return msgspec.json.format(msgspec.json.encode(plain), indent=2) + b"\n"


class FileOperations:
    """The store's file operations, which tests replace to simulate a power cut at each step.

    Every failure is an OSError; reading or removing a missing file is not a failure.
    """

    def read(self, path: Path) -> bytes | None:
        try:
            return path.read_bytes()
        except FileNotFoundError:
            return None

    def names(self, directory: Path) -> list[str]:
        try:
            return os.listdir(directory)
        except FileNotFoundError:
            return []

    def make_directory(self, directory: Path) -> None:
        directory.mkdir(mode=DIRECTORY_MODE, exist_ok=True)

    def write(self, path: Path, content: bytes) -> None:
        """Write a new file and wait until its content is on disk."""
        write_file(path, content, mode=FILE_MODE)

    def link(self, source: Path, target: Path) -> None:
        os.link(source, target, follow_symlinks=False)

    def rename(self, source: Path, target: Path) -> None:
        os.replace(source, target)

    def remove(self, path: Path) -> None:
        path.unlink(missing_ok=True)

    def sync_directory(self, directory: Path) -> None:
        sync_directory(directory)


@implementer(IStore)
class FileStore:
    """Stores the configuration in ``config.json`` atomically, and notifies subscribers.

    :param in_thread: runs a blocking function elsewhere, such as
        :func:`~twisted.internet.threads.deferToThread`.
    :param instead: a document to start with in place of the file's, if that is unusable.
    :param before: the document of the service's previous run, passed to ``complete`` at startup;
        None skips that call.
    :param complete: called with the previous and the new document; returns the new one with the
        values that only the service can choose. The additions are written with the next change.
    :ivar document: the current document.
    :ivar unsaved: whether the current document isn't in the file yet, as when the disk is full.
    :raises StoreError: the file can't be read; it is left unchanged.
    """

    log = Logger()

    def __init__(
        self,
        directory: Path,
        in_thread: InThread,
        files: FileOperations | None = None,
        *,
        instead: Document | None = None,
        before: Document | None = None,
        complete: Callable[[Document, Document], Document] = lambda _, document: document,
    ) -> None:
        self.path = directory / DOCUMENT_FILE
        self._versions = directory / VERSIONS_DIRECTORY
        self._files = files or FileOperations()
        self._in_thread = in_thread
        self._lock = DeferredLock()
        self._subscribers: list[Callable[[Document], None]] = []
        self._known: bytes | None = None
        self.unsaved = False
        self._complete = complete
        self.document = instead or self._read_edits() or Document()
        if instead is None and before is not None:
            self.document = complete(before, self.document)

    def edited(self) -> Document | None:
        """Return the document if the file was edited; None if it wasn't, or is missing.

        :raises StoreError: it is invalid.
        """
        known = self._known
        try:
            return self._read_edits()
        finally:
            self._known = known

    def _read_edits(self) -> Document | None:
        """Return the document if the file was edited, and mark its content as seen."""
        try:
            content = self._files.read(self.path)
            if content is None or content == self._known:
                return None
            document, self._known = read_document(content), content
        except OSError as error:
            reason = f"can't read {self.path}: {error.strerror}"
            raise StoreError(reason, "check the file's owner and type") from None
        except InvalidError as error:
            hint = f"fix it, or restore an earlier version from {self._versions}"
            raise StoreError(f"{self.path} can't be used: {error.message}", hint) from None
        return document

    @deferred
    async def update(
        self, change: Callable[[Document], Document], *, must_last: bool = True
    ) -> Document:
        """Replace the document with ``change(document)``; see :class:`IStore`.

        Edits of the file are applied first, and never overwritten: while the file has an error,
        nothing else can be changed.
        """
        await self._lock.acquire()
        known = self._known
        try:
            edited = self._read_edits() or self.document
            wanted = change(edited)
            new = self.completed(wanted)
            if wanted != edited or self.unsaved:
                await self._save(new, must_last=must_last)
            self._apply(new)
            return new
        except BaseException:
            self._known = known  # an edit that wasn't applied is checked again
            raise
        finally:
            self._lock.release()

    def completed(self, document: Document) -> Document:
        """Return ``document`` with the values that the service chooses."""
        return self._complete(self.document, document)

    @deferred
    async def accept(self, document: Document, edited: Document | None, *, save: bool) -> None:
        """Replace the document with one that the cluster has agreed on.

        It takes effect even if it can't be written; then it is :attr:`unsaved`.

        :param edited: the earlier result of :meth:`edited`: a newer edit is not overwritten.
        :param save: whether to write it at all.
        """
        await self._lock.acquire()
        try:
            if not save or self.edited() != edited:
                self.unsaved = True
            elif document != self.document or self.unsaved or edited is not None:
                await self._save(document, must_last=True)
        except StoreError as error:
            self.log.warn(
                "{error}; the cluster's configuration takes effect anyway", error=str(error)
            )
            self.unsaved = True
        finally:
            self._apply(document)
            self._lock.release()

    def _apply(self, document: Document) -> None:
        if document != self.document:
            self.document = document
            self._notify(document)

    async def _save(self, document: Document, *, must_last: bool) -> None:
        content = encode(document)
        try:
            await self._in_thread(lambda: self._write(content))
        except StoreError as error:
            cause = error.__cause__
            if must_last or not isinstance(cause, OSError) or cause.errno not in FULL_ERRORS:
                raise
            self.log.warn("{error}; the change is in effect until ood exits", error=error.message)
            self.unsaved = True
        else:
            self._known, self.unsaved = content, False

    def subscribe(self, callback: Callable[[Document], None]) -> Callable[[], None]:
        """Call ``callback`` with every new document; return a function that unsubscribes."""
        self._subscribers.append(callback)
        return lambda: self._subscribers.remove(callback)

    def _notify(self, document: Document) -> None:
        """Notify every subscriber; the document remains even if one of them fails."""
        for subscriber in list(self._subscribers):
            try:
                subscriber(document)
            except Exception:
                self.log.failure("a subsystem failed to apply a new configuration")

    def _write(self, content: bytes) -> None:
        """Write ``content``, or raise and leave the old document."""
        fresh = self.path.with_suffix(".json.new")
        files = self._files
        try:
            files.make_directory(self._versions)
            self._write_fresh(fresh, content)
            kept = self._keep_version()
            files.rename(fresh, self.path)
        except OSError as error:
            self._discard(fresh)
            raise self._failed(error) from error
        try:
            files.sync_directory(self.path.parent)
        except OSError as error:
            self._undo_rename(kept)
            raise self._failed(error) from error
        self._prune()

    def _write_fresh(self, fresh: Path, content: bytes) -> None:
        """Write ``content``; on a full disk, free the space of the oldest version.

        If an app fills the disk, a user must be able to stop it, which is a change.
        """
        try:
            self._files.write(fresh, content)
        except OSError as error:
            numbers = self._numbers()
            if error.errno not in FULL_ERRORS or len(numbers) <= VERSIONS_KEPT_FULL:
                raise
            self._files.remove(self._version(numbers[0]))
            self._files.write(fresh, content)

    def _failed(self, error: OSError) -> StoreError:
        denied = error.errno in (errno.EACCES, errno.EPERM)
        remedy = (
            "check the owner of the file and of the other files in its directory"
            if denied
            else "free some space, and check the disk"
        )
        failure = StoreError(f"can't write {self.path}: {error.strerror}", remedy)
        return failure.with_details("the configuration is unchanged")

    def _numbers(self) -> list[int]:
        matches = (_VERSION.fullmatch(name) for name in self._files.names(self._versions))
        return sorted(int(match[1]) for match in matches if match)

    def _version(self, number: int) -> Path:
        return self._versions / f"config.{number:08}.json"

    def _keep_version(self) -> Path | None:
        """Link the current document into the versions directory."""
        if self._files.read(self.path) is None:
            return None
        kept = self._version((self._numbers() or [0])[-1] + 1)
        self._files.link(self.path, kept)
        self._files.sync_directory(self._versions)
        return kept

    def _discard(self, fresh: Path) -> None:
        with contextlib.suppress(OSError):  # the next write replaces it
            self._files.remove(fresh)

    def _undo_rename(self, kept: Path | None) -> None:
        """Undo a rename that may not be on disk."""
        try:
            if kept is None:
                self._files.remove(self.path)
            else:
                self._files.rename(kept, self.path)
        except OSError as error:
            message = f"can't determine which configuration is in {self.path}: {error.strerror}"
            raise StoreError(message, "check the disk, then that file") from error

    def _prune(self) -> None:
        """Remove the oldest versions; a failure only costs space."""
        for number in self._numbers()[:-VERSIONS_KEPT]:
            self._discard(self._version(number))


def remove_versions_with_other_apps(home: Path, document: Document) -> None:
    """Remove the earlier documents that have the secrets of apps which ``document`` lacks."""
    for path in (home / VERSIONS_DIRECTORY).glob("config.*.json"):
        with contextlib.suppress(FileNotFoundError, InvalidError):
            if not read_document(path.read_bytes()).apps.keys() <= document.apps.keys():
                path.unlink()


AT_START_FIELDS = fields_where(Settings, lambda key: key.needs_restart)
"""Settings that can only be verified by starting the service."""


class LastGoodDocument:
    """A copy of the last working configuration, used if ood can't start with ``config.json``.

    :param home: the state directory.
    """

    log = Logger()

    def __init__(self, home: Path) -> None:
        self.path = home / VERSIONS_DIRECTORY / "working.json"

    def read(self) -> Document | None:
        """Return the copy; None if it is missing or invalid."""
        try:
            return read_document(self.path.read_bytes())
        except (OSError, InvalidError):
            return None

    def keep(self, document: Document, started: Settings) -> None:
        """Store ``document``, with the ports with which the service ``started``.

        A failure is ignored, because the copy only matters for a start with an invalid document.
        """
        verified = {name: getattr(started, name) for name in AT_START_FIELDS}
        settings = msgspec.structs.replace(document.settings, **verified)
        content = encode(msgspec.structs.replace(document, settings=settings))
        try:
            self.path.parent.mkdir(mode=0o700, exist_ok=True)
            replace_file(self.path, content, durable=False)
        except OSError as error:
            self.log.warn("can't write {path}: {error}", path=self.path, error=error.strerror)
