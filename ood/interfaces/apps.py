"""Interfaces of apps, and of their logs, releases and data."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from signal import Signals
from typing import TYPE_CHECKING, TypeVar

from twisted.internet.defer import Deferred
from zope.interface import Attribute, Interface

from ood.interfaces.backends import BackendConnection
from ood.model.apps.run_protocol import RunRequest, RunResult
from ood.model.data.persistent_files import WrittenPaths
from ood.model.death import DeathList
from ood.model.deployment.release import DeployOrder, Release
from ood.model.deployment.verification import Verification
from ood.model.monitoring.routes import RouteTraffic
from ood.model.monitoring.traffic import AppTraffic
from ood.model.plan import Plan
from ood.model.status import AppStatus, LogLine, StatsHistory
from ood.model.values.node_versions import NodeChoice, Version

if TYPE_CHECKING:
    from ood.model.data.persistent_files import DroppedFiles
    from ood.model.http.private_files import Withheld
    from ood.model.values.revisions import ResolvedRef
from ood.model.document import App, Document

T = TypeVar("T")


class IApp(Interface):
    """The running state of an app of any type, with methods to control its workers."""

    def settled() -> Deferred[None]:
        """Fire when the app has reached the state that the document specifies: online or stopped.

        Fails with :class:`~ood.errors.WorkerError` as soon as a worker that was started since the
        last change can't start; it includes the last log lines.
        """

    def retry() -> None:
        """Immediately start workers that are waiting for a restart, or were left stopped."""

    def run_now() -> None:
        """Run a job now; does nothing for other types."""

    def send_signal(signal: Signals) -> Awaitable[None]:
        """Send a signal to each worker's program, bypassing any launchers.

        Fails with :class:`~ood.errors.ConflictError` if the signal would end it, because it has no
        handler, and if there is no worker.
        """

    def restart(
        candidate: App | None = None, verification: Verification = Verification.SKIP, /
    ) -> Deferred[None]:
        """Replace every worker of a running app, each after its successor is ready.

        Fails with :class:`~ood.errors.WorkerError` if a new one doesn't start; the old ones then go
        on.

        :param candidate: configuration for the new workers instead of the document's. After a
            success it is used until the next document; the caller commits it to the store. After a
            failure it is dropped.
        :param verification: when new workers have to serve the home page first.
        """

    def connect() -> BackendConnection | None:
        """Open a connection to one of its workers; None if there is none."""

    def status() -> AppStatus:
        """Return the app's current status."""

    def deaths() -> DeathList:
        """Return the most recent deaths of the app's workers."""


class IApps(Interface):
    """The registry of all apps on this machine."""

    def converge(document: Document) -> None:
        """Apply ``document`` to all apps; returns at once."""

    def find(name: str) -> IApp:
        """Return the app with this name.

        :raises NotFoundError: there is no such app.
        """


class ICommand(Interface):
    """A one-off command that runs as an app."""

    def interrupt() -> None:
        """Do what Ctrl-C does."""

    def end(error: str) -> None:
        """End its processes; ``error`` becomes part of its result."""

    def ended() -> Deferred[RunResult]:
        """Fire when no process is left."""


LaunchCommand = Callable[[RunRequest, Sequence[int]], ICommand]
"""Starts a command with these descriptors as its 0, 1, 2 and so on. The app's user becomes their
owner, and the caller closes them.
"""


class IRunningCommands(Interface):
    """The one-off commands that run as apps on this machine."""

    def prepare(app: str) -> Deferred[LaunchCommand]:
        """Fire when an app's Node.js and data are in place; fail if it doesn't run here."""

    def apps() -> Sequence[str]:
        """Return the apps with commands that an upgrade of ood has to wait for."""

    def end_all(because: str) -> Deferred[bool]:
        """End the commands of all apps; fire with whether there were any."""

    def releases(app: str) -> Sequence[str]:
        """Return the releases in which an app's commands and jobs run."""

    def end(app: str, because: str) -> Deferred[None]:
        """End an app's commands, and tell their users why; fire when no process is left."""


class IStatsHistory(Interface):
    """Statistics of apps over hours and days."""

    def history(app: str, hours: int) -> Deferred[StatsHistory]:
        """Return the history of ``app`` for the last ``hours``; it may be empty.

        Fails with :class:`~ood.errors.UnavailableError` if it can't be read.
        """

    def routes(app: str, seconds: int) -> Deferred[RouteTraffic]:
        """Return an app's requests in the last ``seconds`` by route, client and crawler. Fails as
        :meth:`history` does.
        """

    def traffic(app: str | None) -> Deferred[list[AppTraffic]]:
        """Return the requests of today and of the week: of all apps, or of one with its failing
        paths. Fails as :meth:`history` does.
        """


class ILogs(Interface):
    """The apps' logs."""

    def tail(app: str, lines: int, stream: str | None = None) -> Deferred[list[LogLine]]:
        """Fire with the last ``lines`` lines; ``stream`` selects one of out, err, ood."""

    def follow(app: str, callback: Callable[[LogLine], None]) -> Callable[[], None]:
        """Call ``callback`` with every new line; return a function that unsubscribes."""

    def purge(app: str) -> Deferred[None]:
        """Remove all lines of an app."""


class IReleaseDraft(Interface):
    """A release that is being built, with a method for each stage, called in this order."""

    digest = Attribute("Identifies its sources; set by ``fetch``.")
    outline = Attribute("Its record, with only its name and source; set by ``fetch``.")
    commit = Attribute("The git commit of its sources, or None; set by ``fetch``.")
    build_migrates = Attribute("Whether the build may change the app's data; set by ``provision``.")
    migrates = Attribute("Whether ``migrate`` has anything to run; set by ``validate``.")
    is_pending = Attribute("Whether that may have a migration to apply; known after ``plan``.")
    is_pending_in_build = Attribute("The same for the build.")
    new_migrations = Attribute("The files that the current release lacks; known after ``plan``.")

    def fetch() -> Awaitable[None]:
        """Fetch the source code.

        :raises NothingNewError: the app already has these sources.
        """

    def plan() -> Awaitable[Plan]:
        """Analyse the sources, and decide. This changes nothing, and runs none of their code."""

    def provision() -> Awaitable[None]:
        """Provide Node, databases and variables."""

    def expected() -> Release:
        """Return the release's record before its build, as if it were served like the last one."""

    def build() -> Awaitable[Release]:
        """Install and build; return the release's record as far as it is known."""

    def validate() -> Awaitable[None]:
        """Compare the planned release command with the app's database."""

    def migrate() -> Awaitable[None]:
        """Run the release command."""

    def record_losses() -> None:
        """Note in the release's record that one of its commands has lost data."""

    def finish() -> Awaitable[Release]:
        """Remove build tools, make the release read-only, and record it."""


class IReleases(Interface):
    """The apps' releases on disk; the document says which one is active."""

    directory = Attribute("The directory with all apps' files.")

    def placed(name: str, app: App) -> App:
        """Return ``app`` with its real working directory as ``cwd``."""

    def resolve(name: str, app: App) -> Awaitable[ResolvedRef]:
        """Ask an app's source what its ref stands for, with the permissions of a deployment."""

    def withheld(name: str, app: App) -> Awaitable[Withheld]:
        """Read what an app's release, or else its own directory, withholds from visitors."""

    def with_draft(
        name: str,
        app: App,
        order: DeployOrder,
        report: Callable[[str, str], None],
        stages: Callable[[IReleaseDraft], Awaitable[T]],
    ) -> Deferred[T]:
        """Begin a release, and fire with the result of ``stages``.

        Unless they finish it, only files that the next build can reuse are left. If they fail with
        reused files before a migration, they are repeated once without.

        :param report: called with each step and an empty line when it begins, then with each line
            of output.
        """

    def build(
        name: str, app: App, order: DeployOrder, report: Callable[[str, str], None]
    ) -> Deferred[str]:
        """Create a release for restored data, without its release command; fire with its name."""

    def plan(name: str, app: App) -> Plan:
        """Return the plan that is stored with an app's current release, if any."""

    def listed(name: str, current: str | None) -> list[Release]:
        """Return the complete releases of an app, newest first."""

    def remove(name: str, release: str, *, later: bool = False) -> Deferred[None]:
        """Remove a release.

        :param later: whether its space is freed in the background, so that nobody waits for that.
        """

    def prune(name: str, current: str | None, spared: Collection[str] = ()) -> Deferred[None]:
        """Remove the oldest releases, never the current one or those in ``spared``."""

    def purge(name: str) -> Deferred[None]:
        """Remove all of an app's files."""

    def repair(name: str, app: App) -> Deferred[None]:
        """Provide the package manager that a restored release of an earlier ood only links to."""

    def abandon(name: str) -> Deferred[None]:
        """Clean up after a failed creation of an app, keeping files that a retry can reuse."""


class INodeVersions(Interface):
    """Installs versions of Node for apps; none is downloaded twice."""

    def choose(
        app: App, report: Callable[[str], None] = ..., *, installs: bool = False
    ) -> Deferred[NodeChoice | None]:
        """Fire with the version for ``app``, once it is installed; None means the machine's own.

        :param app: with its real working directory.
        :param report: called with progress if it takes long.
        :param installs: whether npm is needed, too.
        """

    def newest(app: App) -> Deferred[NodeChoice | None]:
        """Fire with the newest version of the app's major, once it is installed."""

    def patch_for(app: App) -> Deferred[str]:
        """Fire with the version that :meth:`newest` would install, if the app's own lacks a patch
        release or a security release; otherwise with an empty string.
        """

    def machine() -> Deferred[Version | None]:
        """Fire with the version of the machine's own Node; None if there is none."""

    def number(version: str) -> str:
        """Replace ``system`` with the version of the machine's own Node, if that is known."""

    def shortcoming(version: str) -> str:
        """Return why a version isn't safe for an app; empty if nothing is known."""

    def present() -> Sequence[str]:
        """Return the installed versions, without the machine's own."""

    def prune(used: Collection[str]) -> Deferred[None]:
        """Remove versions that are neither in ``used`` nor in use by a process."""


class IAppData(Interface):
    """An app's user, and its data directory, which outlive its releases."""

    def sharing_inventory(name: str) -> AbstractContextManager[None]:
        """Let the steps within the block, such as a deployment's, share their listings."""

    def make_user(name: str, user: str | None = None) -> Deferred[str]:
        """Return the system user for the app ``name``; create it if necessary.

        :param user: its name, as on other machines; None: derived from the app's.
        """

    def remove_user(name: str, user: str) -> Deferred[None]:
        """Remove ``user`` if it was created for the app."""

    def settle(name: str, app: App) -> Deferred[None]:
        """Create the app's user again if ood had created it, and make it own the app's files.

        Files from a backup belong to users of another machine.
        """

    def has_other_owner(name: str, app: App) -> bool:
        """Whether the app's files have yet to be given to its user."""

    def lend(name: str, app: App) -> Awaitable[int | None]:
        """Make the app's user own the app's files, but keep their group.

        Workers of the previous user can thus read them until they are replaced.  Fires with that
        user's ID, or None if the owner hasn't changed.
        """

    def take_back(name: str, user: int) -> Awaitable[None]:
        """Undo :meth:`lend`."""

    def seal(name: str, app: App) -> Awaitable[bool]:
        """Make the release's code read-only for the app, or writable, as ``confine`` says.

        Workers may be running. Fires with whether anything has changed.

        :raises ConflictError: they have a file of the code open for writing.
        """

    def prepare(name: str, app: App) -> Deferred[None]:
        """Create the app's data directory, owned by the app's user."""

    def written(name: str, app: App) -> Deferred[WrittenPaths]:
        """Return the files that the app wrote into its active release."""

    def prepare_build(name: str, app: App, following: App, release: Release) -> Awaitable[None]:
        """Add the app's env files and root's edits to the fetched sources of its next release.

        :param following: the app's settings with ``release``.
        """

    def dropped(
        name: str, app: App, following: App, release: Release | None, *, is_built: bool
    ) -> Deferred[Sequence[DroppedFiles]]:
        """Return the files that can't follow the app to a release, or else to ``cwd``."""

    def dropped_after_start(
        name: str, app: App, following: App
    ) -> Deferred[Sequence[DroppedFiles]]:
        """Return the written files that still can't follow, once a worker of the release is up."""

    def carry_once(name: str, app: App, following: App, keys: Sequence[str]) -> Awaitable[None]:
        """Have :meth:`share` pass dropped files on to one release, which asks about them again."""

    def forget_found(name: str, app: App, keys: Sequence[str]) -> Awaitable[None]:
        """Forget that ood has put paths into ``shared``, so that an administrator can."""

    def give_up(name: str, app: App, keys: Sequence[str]) -> Awaitable[None]:
        """Remember that :meth:`dropped` files may be set aside, also by later switches."""

    def adopt(
        name: str, app: App, following: App, release: Release | None
    ) -> Deferred[Sequence[str]]:
        """Count the data in ``cwd``, or from the last source, as written by the app.

        Fires with the paths to add to ``shared``, besides those that :meth:`written` then finds.
        """

    def copy_to_own_directory(name: str, app: App) -> Awaitable[None]:
        """Give ``cwd`` the data of a stopped app's release, except for :meth:`dropped` files."""

    def share(name: str, app: App, before: App | None) -> Deferred[None]:
        """Make the app's files available to a new release.

        Both releases have them until :meth:`gather` is done.

        :param app: the app with the new release; ``before`` has the current one, if any.
        """

    def link_shared(name: str, app: App) -> Awaitable[None]:
        """Give the data directory of a restored app its links to the paths in ``shared``."""

    def share_again(name: str, app: App, before: App) -> Awaitable[None]:
        """Also share the files that the workers of ``before`` wrote after :meth:`share`."""

    def catch_up(name: str, app: App) -> Awaitable[None]:
        """Collect late writes without waiting for workers; keep the notes for :meth:`gather`."""

    def attached(
        name: str, app: App, before: App, release: str, directory: str
    ) -> AbstractAsyncContextManager[None]:
        """Let a release that is being built reach the app's persistent files during a block.

        If the block fails, the release must be removed. Call :meth:`gather` afterwards.

        :param app: the app with its current release; ``before`` lacks the paths just found.
            Without one, the files are copied from ``cwd``, so its workers must have ended.
        :param directory: the app's directory in ``release``.
        """

    def gather(name: str, app: App, before: App | None = None) -> Deferred[Sequence[str]]:
        """Bring into the current release the files written in another since :meth:`share`.

        Call it after a switch, successful or not.  It waits for the workers of a failed release,
        and continues in the background while those of a replaced one drain.  Fires with notes for
        the admin: files that were set aside or left behind since the last call, or an error.

        :param before: the app before the switch.
        """

    def ungathered(name: str) -> Sequence[str]:
        """Return the releases that :meth:`gather` isn't done with: workers may still run there."""
