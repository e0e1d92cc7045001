"""A local copy of etcd's keys below a prefix, updated by a watch."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass

from twisted.internet.defer import CancelledError, Deferred, TimeoutError
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure

from ood.cluster.etcd import messages as m
from ood.cluster.etcd.client import EtcdClient
from ood.cluster.etcd.gateway import EtcdRefusedError, NoAnswerError
from ood.common.background import BackgroundService
from ood.common.waiting import Waiters
from ood.errors import UnavailableError

CHECK_SECONDS = 3.0
"""Interval of checks whether the watch's endpoint still has a quorum, and is up to date."""
PAUSE_SECONDS = 0.5
"""Delay before the watch is restarted."""
ELECTION_SECONDS = 3.0
"""Grace period before a lost quorum is reported: an election takes one or two seconds."""
REACH_SECONDS = 5.0
"""Time to wait for the watch to report a change made by this machine."""

Changes = Mapping[bytes, "m.KeyValue | None"]


@dataclass
class _Watcher:
    """A subscriber to keys.

    :ivar initialized: whether it has received the initial values.
    """

    prefix: bytes
    changed: Callable[[Changes], None]
    initialized: bool = False


class EtcdMirror(BackgroundService):
    """An in-memory replica of etcd's keys below a prefix, kept current by a watch.

    :param prefix: the prefix of the keys to mirror.
    :ivar values: the known keys with their values.
    :ivar cluster: the id of the etcd cluster: revisions of another one are unrelated.
    :ivar has_quorum: whether a quorum of the members can be reached now.
    """

    log = Logger()

    def __init__(self, client: EtcdClient, clock: IReactorTime, prefix: bytes) -> None:
        super().__init__()
        self._client = client
        self._clock = clock
        self._prefix = prefix
        self._watchers: list[_Watcher] = []
        self._subscribers: list[Callable[[], None]] = []
        self._revision = 0
        """Revision of the last known change; 0 if some are missing."""
        self._progress = Waiters()
        self._last_quorum = 0.0
        """Time of the last contact with a quorum, on the monotonic clock."""
        self.values: dict[bytes, m.KeyValue] = {}
        self.cluster = 0
        self.has_quorum = False

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._background.run("following etcd", self._follow())

    def watch(self, prefix: bytes, changed: Callable[[Changes], None]) -> Callable[[], None]:
        """Call ``changed`` with all keys that begin with ``prefix``, then with changes.

        The first call is made as soon as the keys are known, possibly at once. The changes of a
        transaction arrive together; a value of None means that the key was deleted. Returns a
        function that unsubscribes.
        """
        watcher = _Watcher(prefix, changed)
        self._watchers.append(watcher)
        if self._revision:
            self._notify(watcher, {})
        return lambda: self._watchers.remove(watcher)

    def subscribe(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Call ``callback`` when :attr:`has_quorum` changes; return an unsubscribe function."""
        self._subscribers.append(callback)
        return lambda: self._subscribers.remove(callback)

    async def wait_for_revision(self, revision: int) -> bool:
        """Return whether subscribers see the changes up to ``revision`` within a few seconds."""
        end = self._clock.seconds() + REACH_SECONDS
        while self.running and self._revision < revision and self._clock.seconds() < end:
            with suppress(TimeoutError):
                await self._progress.wait().addTimeout(REACH_SECONDS, self._clock)
        return self._revision >= revision

    async def _follow(self) -> None:
        while self.running:  # subscribers may stop it
            try:
                await self._catch_up()
                self._record_quorum()
                await self._watch(self._client.preferred_endpoint())
            except UnavailableError as error:
                if self._clock.seconds() - self._last_quorum >= ELECTION_SECONDS:
                    self._set_quorum(False, error.message)
            except CancelledError:
                raise
            except Exception:  # otherwise the machine would be cut off until a restart
                self.log.failure("following etcd failed; reading everything again")
                self._revision = 0
            await deferLater(self._clock, PAUSE_SECONDS)

    def _record_quorum(self) -> None:
        self._last_quorum = self._clock.seconds()
        self._set_quorum(True)

    async def _catch_up(self) -> None:
        """Reload all keys, unless a watch can resume from the last revision.

        :raises UnavailableError: there is no quorum.
        """
        newest = await self._client.newest(self._prefix)
        if self._revision and newest.header.cluster_id == self.cluster:
            return
        reply = await self._client.range(self._prefix, m.prefix_end(self._prefix))
        known, self.values = self.values, {pair.key: pair for pair in reply.kvs}
        self._revision, self.cluster = reply.header.revision, reply.header.cluster_id
        gone: Changes = dict.fromkeys(known.keys() - self.values.keys())
        new = {key: pair for key, pair in self.values.items() if known.get(key) != pair}
        self._notify_all({**gone, **new})
        self._progress.release()

    async def _watch(self, endpoint: str) -> None:
        """Process changes until the endpoint fails, loses quorum, or omits changes."""
        watching = Deferred.fromCoroutine(
            self._client.watch(endpoint, self._prefix, self._revision + 1, self._apply)
        )
        checking = Deferred.fromCoroutine(self._check(endpoint))
        ended: list[bool] = []

        def end(result: object) -> None:
            if isinstance(result, Failure) and not isinstance(result.value, CancelledError):
                self.log.failure("a watch can't be checked", result)
            ended.append(True)
            watching.cancel()

        _ = checking.addBoth(end)
        try:
            await watching
        except CancelledError:
            if not ended:
                raise
        except (NoAnswerError, EtcdRefusedError) as error:
            self.log.debug("a watch has ended: {error}", error=error.message)
        finally:
            checking.cancel()
        self._client.avoid(endpoint)

    async def _check(self, endpoint: str) -> None:
        """Return when the watch is unreliable.

        Its connection may be dead, or the endpoint may no longer be one that this machine uses.
        """
        while endpoint in self._client.endpoints:
            try:
                reply = await self._client.newest(self._prefix, endpoint)
            except UnavailableError:
                return
            self._record_quorum()
            newest = max((pair.mod_revision for pair in reply.kvs), default=0)
            await deferLater(self._clock, CHECK_SECONDS)
            if self._revision < newest or reply.header.cluster_id != self.cluster:
                return

    def _apply(self, reply: m.WatchReply) -> None:
        if reply.canceled:
            if reply.compact_revision:
                self._revision = 0
            raise NoAnswerError(reply.cancel_reason or "the changes are no longer known")
        if not reply.events:
            return
        changes = {
            event.kv.key: None if event.type == "DELETE" else event.kv for event in reply.events
        }
        for key, pair in changes.items():
            if pair is None:
                self.values.pop(key, None)
            else:
                self.values[key] = pair
        self._revision = max(event.kv.mod_revision for event in reply.events)
        self._notify_all(changes)
        self._progress.release()

    # -- notifying

    def _notify_all(self, changes: Changes) -> None:
        for watcher in [*self._watchers]:
            self._notify(watcher, changes)

    def _notify(self, watcher: _Watcher, changes: Changes) -> None:
        """Pass the relevant changes to a subscriber; the first time, everything."""
        every = self.values if not watcher.initialized else changes
        concerned = {key: one for key, one in every.items() if key.startswith(watcher.prefix)}
        if watcher.initialized and not concerned:
            return
        watcher.initialized = True
        try:
            watcher.changed(concerned)
        except Exception:
            self.log.failure("applying the cluster's shared state failed")

    def _set_quorum(self, has_quorum: bool, reason: str = "") -> None:
        if has_quorum == self.has_quorum:
            return
        self.has_quorum = has_quorum
        if has_quorum:
            self.log.info("the cluster has quorum")
        else:
            self.log.warn(
                "the cluster has no quorum: changes are refused ({reason})", reason=reason
            )
        for callback in [*self._subscribers]:
            callback()
