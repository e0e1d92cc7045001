"""The document of a cluster: in etcd, with a copy in each machine's ``config.json``."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import msgspec
from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.task import deferLater
from twisted.logger import Logger
from zope.interface import implementer

from ood.cluster.etcd.writer import CHANGE_SECONDS, NoQuorumError
from ood.cluster.store.codec import ALL_READ, DocumentCodec, UnreadableSettings
from ood.cluster.store.values import EncryptedValues, VersionedValue
from ood.common.atomic import replace_file
from ood.common.background import BackgroundService, InThread, PendingWork
from ood.common.locks import check_locks_held
from ood.errors import ConflictError, InvalidError, OodError, Remedy, StoreError, UnavailableError
from ood.interfaces import IStore
from ood.model.cluster.merge import merge_documents, with_machine_settings, without_machine_settings
from ood.model.conflicts import check_conflicts
from ood.model.document import Document, Settings
from ood.model.schema import parse_document
from ood.store.config_file import FileStore

DOCUMENT = "document"
"""The document's name among the cluster's values."""
ATTEMPTS_MAX = 50
"""Maximum number of attempts at a change that conflicts with other machines' changes."""
RETRY_SECONDS = 1.0
"""Pause before a failed synchronization is tried again."""

UNKNOWN = -1
"""A revision that no value in etcd has."""

Change = Callable[[Document], Document]
LAST_SHARED_FILE = "last-shared.json"


@dataclass(frozen=True)
class SharedDocument:
    """The configuration that all machines share, at one etcd revision.

    :ivar revision: its revision in etcd; 0: there is none yet; :data:`UNKNOWN`: not read yet.
    :ivar unread: what this version of ood can't read of it.
    """

    revision: int
    document: Document
    unread: UnreadableSettings = ALL_READ


@implementer(IStore)
class ClusterStore(BackgroundService):
    """The configuration store of a cluster member: keeps ``config.json`` in sync with etcd.

    It runs as a child service of ``values``. The content of ``config.json`` applies until the
    cluster is reached, and without a quorum.

    :param file: the store of this machine, for exclusive use.
    :param directory: the cluster's files, ``$OOD_HOME/cluster``.
    :param in_thread: see :class:`~ood.store.config_file.FileStore`.
    :ivar check: called with the shared document before and after a change; may refuse it.
    :ivar fault: why this machine can't follow the document at all; normally empty.
    """

    log = Logger()

    def __init__(
        self, file: FileStore, values: EncryptedValues, directory: Path, in_thread: InThread
    ) -> None:
        super().__init__()
        self._file = file
        self._values = values
        self._last = LastWrittenDocument(directory, in_thread)
        self._codec = DocumentCodec()
        self._codec.cache_apps(file.document)
        self._in_file, self._edited_before = self._at_start()
        self._shared = SharedDocument(UNKNOWN, self._in_file)
        """The shared part of the document in effect."""
        self._lock = DeferredLock()
        self._pending = PendingWork()
        self._behind = self._following = False
        self.check: Callable[[Document, Document], None] = lambda _before, _after: None
        self.fault = ""
        self.setServiceParent(values)  # type: ignore[no-untyped-call]

    def _at_start(self) -> tuple[Document, Document | None]:
        """Return the document that ood wrote to the file, and the edited one."""
        found = without_machine_settings(self.document)
        before = None if self._is_faulty() else self._last.edited_from(found)
        return (found, None) if before is None else (before, self.document)

    def _is_faulty(self) -> bool:
        """Whether an older document is in effect, because the file is invalid."""
        try:
            return self._file.edited() is not None
        except StoreError:
            return True

    @property
    def document(self) -> Document:
        return self._file.document

    @property
    def unsaved(self) -> bool:
        """Whether ``config.json`` is outdated."""
        return self._file.unsaved

    @property
    def revision(self) -> int:
        """The document's revision in etcd, even without a quorum; 0 if it is unknown."""
        return max(self._shared.revision, self._last.revision)

    @property
    def unread(self) -> UnreadableSettings:
        """The parts of the cluster's document that are not in effect here."""
        return self._shared.unread

    def subscribe(self, callback: Callable[[Document], None]) -> Callable[[], None]:
        return self._file.subscribe(callback)

    def startService(self) -> None:
        """Start following changes of other machines."""
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(self._values.mirror.watch(self._values.key(DOCUMENT), self._changed))

    def stopService(self) -> Deferred[None]:
        """Stop following changes; the Deferred fires when no change is in progress."""
        return super().stopService().addCallback(lambda _: self._pending.ended())

    # -- changes made here

    def update(self, change: Change, *, must_last: bool = True) -> Deferred[Document]:
        """Replace the document by ``change(document)`` on all machines; see :class:`IStore`.

        If another machine commits first, ``change`` is called again on the new document. Without a
        quorum this fails with :class:`~ood.cluster.etcd.writer.NoQuorumError`.

        :param must_last: applies only to this machine's own settings.
        """
        work = Deferred.fromCoroutine(self._update(change, must_last=must_last))
        return self._pending.track(work)

    async def _update(self, change: Change, *, must_last: bool) -> Document:
        end = self._values.clock.seconds() + CHANGE_SECONDS
        async with self._lock:
            edited = self._file.edited()
            edit = edited or self._edited_before
            # Saving the current document needs disk space, but no quorum.
            if self.unsaved and edit is None:
                await self._apply(self._shared, self.document.settings, None)
            new, shared = await self._commit(change, edit, self._shared, end)
            if shared is self._shared and not self.unsaved:
                await self._set_machine_settings(new, edited, must_last=must_last)
            else:
                await self._apply(shared, new.settings, edited)
            return self.document

    async def _commit(
        self, change: Change, edited: Document | None, shared: SharedDocument, end: float
    ) -> tuple[Document, SharedDocument]:
        """Return the changed document once etcd has its shared part.

        :param edited: an edit of the file, to which the change is applied.
        :param shared: etcd's last known content.
        """
        settings = (edited or self.document).settings
        for _ in range(ATTEMPTS_MAX):
            before = shared.document
            if edited is not None:
                before = self._with_edit(before, edited)
            new = self._file.completed(change(with_machine_settings(before, settings)))
            wanted = without_machine_settings(new)
            if wanted != shared.document or not shared.revision:
                self.check(shared.document, wanted)
                unread = shared.unread.after_change(shared.document, wanted)
                values = {DOCUMENT: self._codec.encode(wanted, unread)}
                check_locks_held()
                written = await self._values.change(values, {DOCUMENT: shared.revision}, end)
                if isinstance(written, int):
                    return new, SharedDocument(written, wanted, unread)
                shared = self._decoded(written[DOCUMENT])
            elif _machine_settings(new) != _machine_settings(self.document):
                return new, shared  # other machines aren't affected
            else:
                now = await self._read(end)
                if now.revision == shared.revision:
                    return new, shared
                shared = self._decoded(now)
        raise UnavailableError("other servers keep changing the configuration", "try again")

    def _with_edit(self, shared: Document, edited: Document) -> Document:
        """Apply manual edits of the file to the shared document."""
        document = merge_documents(self._in_file, without_machine_settings(edited), shared)
        try:
            check_conflicts(with_machine_settings(document, edited.settings))
        except InvalidError as error:
            problem = f"{self._file.path} conflicts with changes on other servers: {error.message}"
            raise StoreError(problem, Remedy("fix it, then run", "ood config --reload")) from None
        return document

    async def _set_machine_settings(
        self, document: Document, edited: Document | None, *, must_last: bool
    ) -> None:
        """Change settings of this machine only."""
        seen = edited or self.document

        def change(now: Document) -> Document:
            if now != seen:
                raise ConflictError(f"somebody has just edited {self._file.path}", "try again")
            return document

        await self._file.update(change, must_last=must_last)

    async def _read(self, end: float) -> VersionedValue:
        return (await self._values.read(DOCUMENT, end)).get(DOCUMENT, VersionedValue())

    def _decoded(self, value: VersionedValue) -> SharedDocument:
        """Decode etcd's document; if there is none yet, seed it from this machine's."""
        if not value.revision:
            return SharedDocument(0, without_machine_settings(self.document))
        try:
            decoded = self._codec.decode(value.content, self._shared.document)
        except StoreError as error:
            self.fault = error.message
            raise
        self.fault = ""
        return SharedDocument(value.revision, *decoded)

    async def _apply(
        self,
        shared: SharedDocument,
        settings: Settings,
        edited: Document | None,
        *,
        save: bool = True,
    ) -> None:
        """Apply the agreed document on this machine.

        :param edited: the file's content, if it was edited by hand.
        """
        self._shared = shared
        save = save and await self._last.keep(self._in_file, shared.document, shared.revision)
        await self._file.accept(with_machine_settings(shared.document, settings), edited, save=save)
        if not self._file.unsaved:
            self._in_file, self._edited_before = shared.document, None

    # -- changes made on other machines

    def catch_up(self) -> Deferred[None]:
        """Fire when all changes that any machine has made so far are in effect here.

        Fails with :class:`~ood.errors.StoreError` without a quorum, or if there is a ``fault``.
        """
        return self._pending.track(Deferred.fromCoroutine(self._catch_up()))

    def _changed(self, _: object) -> None:
        self._behind = True
        if not self._following:
            self._background.run("taking over the cluster's configuration", self._follow())

    async def _follow(self) -> None:
        self._following = True
        try:
            # Callers that wait for the lock continue within this call, and may end the service.
            while self._behind and self.running:
                self._behind = False
                try:
                    await self._catch_up()
                except NoQuorumError:
                    self._behind = True
                    await deferLater(self._values.clock, RETRY_SECONDS)
                except StoreError as error:
                    self.log.error("{error}", error=str(error))
        finally:
            self._following = False

    async def _catch_up(self) -> None:
        """Apply etcd's document, with local edits."""
        async with self._lock:
            now = self._values.clock.seconds()
            value = await self._read(now)
            if value.revision == self._shared.revision:
                return
            shared, settings = self._decoded(value), self.document.settings
            edited, save = None, True
            try:
                edited = self._file.edited()
                edit = edited or self._edited_before
                if edit is not None or not shared.revision:
                    end = now + CHANGE_SECONDS
                    new, shared = await self._commit(lambda document: document, edit, shared, end)
                    settings = new.settings
            except NoQuorumError:
                raise
            except OodError as error:
                self.log.warn("{path} was edited: {error}", path=self._file.path, error=str(error))
                save = False
            await self._apply(shared, settings, edited, save=save)


def _machine_settings(document: Document) -> Settings:
    """Return a document's settings that belong to this machine."""
    return with_machine_settings(Document(), document.settings).settings


class _Content(msgspec.Struct):
    """The content of ``last-shared.json``.

    :ivar written: digests of the last two documents; ``config.json`` matches one of them even
        after a crash during a write.
    :ivar document: the latest document.
    :ivar revision: its revision in etcd.
    """

    written: tuple[str, ...] = ()
    document: msgspec.Raw = msgspec.Raw(b"{}")
    revision: int = 0


class LastWrittenDocument:
    """The cluster's document as ood last wrote it to ``config.json``.

    It lets ood distinguish manual edits from an outdated file at startup.
    """

    log = Logger()

    def __init__(self, directory: Path, in_thread: InThread) -> None:
        self._path = directory / LAST_SHARED_FILE
        self._in_thread = in_thread
        try:
            content = self._path.read_bytes()
            self._content = msgspec.json.decode(content, type=_Content)  # noqa: TID251 - ood's own
        except (OSError, msgspec.MsgspecError):
            self._content = _Content()

    @property
    def revision(self) -> int:
        return self._content.revision

    def edited_from(self, document: Document) -> Document | None:
        """Return the base of the manual edits in ``document``; None if unedited or unknown."""
        if not self._content.written or _digest(document) in self._content.written:
            return None
        try:
            return parse_document(msgspec.json.decode(self._content.document))  # noqa: TID251 - the same
        except InvalidError:
            return None

    async def keep(self, before: Document, now: Document, revision: int) -> bool:
        """Record that ``config.json`` is about to change from ``before`` to ``now``.

        Return whether the record is on disk; if not, the file must not be changed.
        """
        digest = _digest(now)
        is_recorded = digest in self._content.written[:1]
        if is_recorded and revision <= self.revision:
            return True
        document = msgspec.Raw(msgspec.json.encode(now))
        written = self._content.written if is_recorded else (digest, _digest(before))
        content = _Content(written, document, revision)
        try:
            await self._in_thread(replace_file, self._path, msgspec.json.encode(content))
        except OSError as error:
            self.log.warn("can't write {path}: {error}", path=self._path, error=error.strerror)
            return is_recorded
        self._content = content
        return True


def _digest(document: Document) -> str:
    return hashlib.sha256(msgspec.json.encode(document)).hexdigest()
