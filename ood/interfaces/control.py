"""Interfaces of the store, the controller and notifications."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from twisted.internet.defer import Deferred
from zope.interface import Attribute, Interface

from ood.model.data.snapshots import Snapshot
from ood.model.death import DeathList
from ood.model.deployment.pushes import PushHook
from ood.model.deployment.release import Build, DeployOrder, OnStep, Release
from ood.model.http.rules import Maintenance
from ood.model.monitoring.notify import NotifyTarget, TargetStatus
from ood.model.plan import Plan
from ood.model.security.findings import SecurityFinding
from ood.model.security.sandbox import SandboxStatus
from ood.model.security.vulnerabilities import AuditReport
from ood.model.status import AppStatus, CacheStatus, LogLine
from ood.model.values.node_versions import NodeUpdate, NodeUse

if TYPE_CHECKING:
    from ood.model.document import Document


class IStore(Interface):
    """Stores the configuration document, and notifies subscribers of changes."""

    document: Document = Attribute("The current document.")

    unsaved: bool = Attribute("Whether the document is unsaved because the disk is full.")

    def update(
        change: Callable[[Document], Document], *, must_last: bool = True
    ) -> Deferred[Document]:
        """Replace the document by ``change(document)``.

        Changes are applied one after the other. The Deferred fires when the new document is durable
        and every subscriber was notified; it fails with an exception of ``change``, or with
        :class:`~ood.errors.StoreError`, and then nothing has changed.

        :param must_last: if false, the new document takes effect even on a full disk; it is written
            with the next update for which there is space.
        """

    def subscribe(callback: Callable[[Document], None]) -> Callable[[], None]:
        """Call ``callback`` with every new document; return a function that unsubscribes."""


class IPushHooks(Interface):
    """Push webhooks, which the proxy receives."""

    def knows(app: str, target: bytes) -> bool:
        """Whether ``target`` is the push webhook of ``app``."""

    def take(app: str, fields: bytes, body: bytes) -> Deferred[tuple[int, str]]:
        """Handle a webhook; fire promptly with the status and text of the response.

        :param fields: the request's fields, each with its line end.
        """


@dataclass(frozen=True)
class NotificationResult:
    """Result of a notification.

    :ivar target: the target, without secrets.
    :ivar error: why it failed; otherwise empty.
    :ivar id: identifies the target.
    """

    target: str
    error: str
    id: str = ""


class RunCommand(Protocol):
    """Runs an administrator's command to completion, without a shell."""

    def __call__(
        self, argv: tuple[str, ...], env: Mapping[str, str], stdin: bytes, seconds: float
    ) -> Awaitable[str]:
        """Return the reason for a failure, or "" on success. Cancelling stops the command first.

        :param env: variables beside those of the system.
        :param seconds: how long it may take.
        """


class INotifier(Interface):
    """Sends messages to the notification channels in the setting ``notify``."""

    def statuses() -> list[TargetStatus]:
        """Return the targets, each with its undelivered messages and its last error."""

    def test_target(target: NotifyTarget, text: str = "") -> Deferred[NotificationResult]:
        """Send a test message to a target, which needn't be in the setting."""

    def test() -> Deferred[list[NotificationResult]]:
        """Send a test message to every target now; fires with the results."""


class IController(Interface):
    """The only way to change apps and settings, with one method for each command.

    Every method fails with :class:`~ood.errors.OodError`, and then has changed nothing unless the
    error says so.
    """

    def init(name: str, values: Mapping[str, Any]) -> Deferred[dict[str, Any]]:
        """Add an app; a missing ``port`` is assigned.

        Fires with its configuration, and ``changed``: False if it existed already with the same
        one.
        """

    def init_from(
        name: str, order: DeployOrder, values: Mapping[str, Any], report: OnStep
    ) -> Deferred[AppStatus]:
        """Create an app with a first release from a source; fires when it can be started.

        An identical app is left unchanged. If cancelled or failed, it leaves nothing behind.

        :param values: the user's configuration; the rest is detected.
        """

    def plan(name: str) -> Plan:
        """Return the plan of the app's current release; it is empty without one."""

    def preview(
        name: str, order: DeployOrder, values: Mapping[str, Any], report: OnStep
    ) -> Deferred[dict[str, Plan]]:
        """Fire with the plans of the next deployment, for an app and each of its components.

        The app need not exist. This changes nothing, and runs none of the project's code.

        :param values: settings to assume.
        """

    def delete(name: str, *, purge: bool = False) -> Deferred[None]:
        """Stop and delete an app; its releases, data and logs only with ``purge``."""

    def start(name: str) -> Deferred[AppStatus]:
        """Start the app; fires when all its workers are online."""

    def stop(name: str) -> Deferred[AppStatus]:
        """Stop the app; fires when its processes have exited."""

    def restart(name: str, verify: bool = True) -> Deferred[AppStatus]:
        """Replace the app's workers without interruption; start it if it is stopped.

        :param verify: false switches to new workers even if their home page fails.
        """

    def deploy(name: str, order: DeployOrder, report: OnStep) -> Deferred[AppStatus]:
        """Create and activate a release; fires when its workers answer.

        After a failure the old release remains active, and the new one is removed. It can be
        cancelled until the new workers are started.

        :param report: called with progress; never before the order is accepted.
        """

    def rollback(
        name: str, release: str | None, copy: str | None = None, *, overwrite: bool = False
    ) -> Deferred[AppStatus]:
        """Activate an earlier release: the previous one, or the named one.

        :param release: ``cwd`` means the app's own ``cwd``, without a release.
        :param copy: return to this snapshot instead, with its release and data, while visitors
            wait.
        """

    def copies(name: str) -> Deferred[list[Snapshot]]:
        """Return the snapshots of an app from before updates and rollbacks, newest first."""

    def releases(name: str) -> list[Release]:
        """Return an app's releases, newest first."""

    def push_hook(name: str) -> PushHook:
        """Return the configuration for a forge's push webhook."""

    def maintenance(name: str, wanted: Maintenance | None) -> Deferred[AppStatus]:
        """Start, change or (None) end an app's maintenance."""

    def scale(name: str, instances: str) -> Deferred[AppStatus]:
        """Set the number of workers: ``N``, ``+N``, ``-N`` or ``max``."""

    def send_signal(name: str, signal: str) -> Deferred[AppStatus]:
        """Send a signal, such as ``SIGUSR2``, to the app's program in each worker."""

    def run_job(name: str, job: str) -> Deferred[AppStatus]:
        """Run one of the app's cron jobs now; fire when it has ended, or after some seconds."""

    def clear_cache(name: str, path: str) -> Deferred[AppStatus]:
        """Clear the app's cached responses.

        :param path: only clear responses at or below this path; empty for all.
        """

    def configuration(name: str | None) -> dict[str, Any]:
        """Return the settings, or an app's configuration, including defaults."""

    def configure(name: str | None, changes: Mapping[str, Any]) -> Deferred[dict[str, Any]]:
        """Change keys of the settings or of an app; None restores a default.

        Fires with all keys, and ``changed``: whether anything is different. ``changes`` may have
        conditions; see :mod:`ood.model.schema.conditions`.
        """

    def confinement() -> SandboxStatus:
        """Return the sandbox features in effect on this machine."""

    def node_versions() -> list[NodeUse]:
        """Return the installed versions of Node, with the apps that use them."""

    def update_node(name: str | None) -> Deferred[list[NodeUpdate]]:
        """Update an app, or all, to the newest version of its major."""

    def audit(name: str, *, now: bool) -> Deferred[AuditReport]:
        """Fire with the known vulnerabilities in an app's packages.

        :param now: check them first.
        """

    def reload() -> Deferred[dict[str, Any]]:
        """Apply edits of the document's file.

        Fires with ``changed``, and ``atNextStart``: settings that only take effect then.
        """

    def renew() -> Deferred[None]:
        """Replace the service by the installed version of ood, while apps continue.

        Fires when it is about to happen; fails with :class:`~ood.errors.OodError` if it can't.
        """

    def obstacle() -> str:
        """Return why no visitor can be served now; normally empty."""

    def notify_targets() -> list[TargetStatus]:
        """Return the targets of the setting ``notify``, with their state."""

    def add_notify_target(values: Mapping[str, Any]) -> Deferred[TargetStatus]:
        """Send a test message to a target, and add it to the setting if that works."""

    def remove_notify_target(id_: str) -> Deferred[None]:
        """Remove a target; the messages that wait for it are dropped."""

    def test_notifications() -> Deferred[list[NotificationResult]]:
        """Send a test message to every target of the setting ``notify``."""

    def status(name: str | None) -> list[AppStatus]:
        """Return the present state of one app or of all."""

    def statuses() -> Iterator[AppStatus]:
        """Yield the state of all apps, each read when it is needed."""

    def deaths(name: str) -> DeathList:
        """Return the last deaths of an app's workers, and what they have in common."""

    def diagnose(name: str) -> Deferred[DeathList]:
        """Fire with an app's worker deaths, and its database faults or other symptoms."""

    def tail(name: str, lines: int, stream: str | None) -> Deferred[list[LogLine]]:
        """Fire with an app's last log lines; lines that followers get later come after these."""

    def follow(
        name: str, callback: Callable[[LogLine], None], stream: str | None = None
    ) -> Callable[[], None]:
        """Call ``callback`` with every new line of an app's log.

        :param stream: ``access`` selects the access log.
        """


class ICaches(Interface):
    """The proxy processes' response caches."""

    def status(app: str) -> CacheStatus:
        """Return an app's cache statistics."""

    async def clear(app: str, path: str) -> None:
        """Clear an app's cached responses, and wait for completion.

        :param path: only clear responses at or below this path; empty for all.
        """


class IBuilds(Interface):
    """The recorded builds of apps."""

    def present() -> list[Build]:
        """Return the running builds, and the last failed ones of apps that don't exist yet."""

    def listed(app: str) -> list[Build]:
        """Return an app's builds, newest first."""

    def follow(app: str, name: str, report: Callable[[bytes], None]) -> bytes:
        """Return a build's output so far: one :class:`~ood.model.deployment.release.Step` a line,
        and finally the build.

        :param report: called with each new line of a running build, then with empty bytes.
        :raises NotFoundError: there is no such build.
        """

    def leave(app: str, report: Callable[[bytes], None]) -> None:
        """Stop calling ``report``."""

    def is_running(app: str, name: str) -> bool:
        """Whether a build is still running."""

    def dismiss(app: str, name: str) -> None:
        """Cancel a build, or forget one that has ended.

        :raises NotFoundError: there is no such build.
        """


class IAudits(Interface):
    """Scans the packages of this machine's apps for vulnerabilities, and keeps the results."""

    def check(name: str) -> Deferred[AuditReport]:
        """Check an app now; the result says if that has failed."""

    def report(name: str) -> AuditReport:
        """Return the result of an app's last check."""

    def findings(name: str) -> Iterable[SecurityFinding]:
        """Return what an app's last check has found, from memory."""

    def attempts(name: str) -> Mapping[str, int]:
        """Return how often each security update of an app was attempted."""

    def set_attempts(name: str, attempts: Mapping[str, int]) -> None:
        """Store how often each security update of an app was attempted."""
