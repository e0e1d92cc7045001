"""Interfaces of apps' databases, data and snapshots."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from twisted.internet.interfaces import IReactorTime
from zope.interface import Attribute, Interface

from ood.model.data.database_faults import LaggingSequence, ResourceUsage, ServerResource
from ood.model.data.database_origins import DatabaseOrigin, RestoredDatabase
from ood.model.data.snapshots import DataGap, ReplacementResult, Snapshot, SnapshotOccasion
from ood.model.logins import (
    ClientProgram,
    ConnectionUsage,
    Database,
    DumpFile,
    Login,
    ServerProfile,
)
from ood.model.monitoring.findings import Finding
from ood.model.monitoring.problems import Trouble
from ood.model.monitoring.sessions import SessionSample

if TYPE_CHECKING:
    from ood.interfaces.backups import IPieceUploader
    from ood.model.document import App


class IDatabaseEngine(Interface):
    """A kind of database server.

    Passwords never appear in command lines, logs or errors.
    """

    name = Attribute("Its name in commands and settings, such as ``postgres``.")
    title = Attribute("Its name in sentences, such as ``PostgreSQL``.")
    packages = Attribute("Debian packages; the first available one is used.")
    schemes = Attribute("Its URL schemes, such as ``postgres``; the preferred one first.")
    port = Attribute("Its default port.")
    file = Attribute("File name of a dump.")

    def start(logins: Sequence[Login]) -> None:
        """Start the servers of these databases that ood runs itself; returns at once."""

    def leave() -> Awaitable[None]:
        """Leave the servers running while ood is replaced."""

    def end() -> Awaitable[None]:
        """Stop the servers."""

    def login(name: str) -> Awaitable[Login]:
        """Return a login for a new database on this machine.

        :param name: prefix of its name.
        :raises OodError: the server isn't installed, or isn't running.
        """

    def create(login: Login) -> Awaitable[None]:
        """Create an empty database, and the user that owns it."""

    def drop(login: Login) -> Awaitable[None]:
        """Remove the database and its user, if they exist."""

    def check(login: Login) -> Awaitable[None]:
        """Check that the database accepts a login.

        :raises OodError: the login fails.
        """

    def shell(login: Login) -> ClientProgram:
        """Return the command of an interactive client."""

    def dumping(login: Login) -> ClientProgram:
        """Return the command that writes a dump to its standard output."""

    def dump(login: Login, directory: Path) -> Awaitable[Sequence[str] | None]:
        """Write a consistent dump of the database into an empty directory.

        :return: what the dump can't contain, as sentences, if anything.
        """

    def load(login: Login, directory: Path) -> Awaitable[Sequence[str] | None]:
        """Replace the whole content of the database by a dump, which newer servers can read, too.

        After a failure the database has its previous content.

        :return: how the result differs from the dump, as sentences, if at all. The load counts as
            incomplete unless each is an :class:`~ood.model.data.snapshots.AdaptationRemark`.
        """

    def counts(login: Login) -> Awaitable[Mapping[str, int]]:
        """Return the number of rows by table, or of keys."""


class IStagingEngine(IDatabaseEngine):
    """A database engine that loads a dump beside the live database, then switches to it.

    The state is kept in the server or on disk and found by the login alone, so that the next run of
    ood can finish or discard a load.
    """

    transactional = Attribute(
        "Whether a failed ``load`` changes nothing even where it can't stage."
    )

    def can_stage(login: Login) -> bool:
        """Whether ood may create a database beside this one; otherwise only ``load`` works."""

    def stage(login: Login, directory: Path) -> Awaitable[Sequence[str]]:
        """Load a dump beside the database and check it; return remarks as ``load`` does.

        The database itself is neither changed nor locked, and may be damaged. An earlier staged
        load is discarded, and so is this one if it fails.

        :raises OodError: the dump can't be loaded exactly; the message names the cause.
        """

    def switch(login: Login, *, keep_old: bool) -> Awaitable[str]:
        """Put the staged content in the database's place, ending its connections.

        It can be repeated after any failure or interruption, and does nothing once it is complete.

        :param keep_old: whether the previous content stays in the server, because no dump has it.
        :return: the name under which it stays, and what it lacks; empty if it doesn't stay.
        """

    def unstage(login: Login) -> Awaitable[None]:
        """Discard a staged load whose switch hasn't begun, if there is one."""

    def compare(login: Login, directory: Path) -> Awaitable[None]:
        """Check that a database has exactly the content of a dump that :meth:`dump` wrote.

        :raises OodError: they differ; the message names the table or object.
        """


class IRetainingEngine(IStagingEngine):
    """A database engine that keeps the previous content readable after loading a dump.

    It can also read the staged content before the switch.

    The app is then paused for the switch only.
    """

    def staged_counts(login: Login) -> Awaitable[Mapping[str, int]]:
        """Return the row counts of the staged content, as ``counts`` will after the switch."""

    def retained_name(login: Login) -> Awaitable[str]:
        """Return the name under which the next switch with ``keep_old`` keeps the present content.

        :return: empty if a dump of that database would lack something.
        """

    def retained(login: Login, name: str) -> Awaitable[Login]:
        """Return a login with which ``dump`` reads the previous content.

        :raises OodError: the server doesn't answer.
        """

    def drop_retained(login: Login, name: str) -> Awaitable[None]:
        """Remove the previous content, if it still exists."""


class ILimitingEngine(Interface):
    """A database engine that limits the connections of each app."""

    def connections(login: Login) -> Awaitable[tuple[int, int]]:
        """Return the number of connections that an app uses, and its limit; 0 if there is none."""


class IConnectionCountingEngine(Interface):
    """A database engine that can tell how many more connections a server would accept."""

    def count_connections(login: Login) -> Awaitable[tuple[int, int]]:
        """Return how many connections an app has, and how many more all limits would allow."""


class IMeasuringEngine(Interface):
    """A database engine that can tell how large a database is."""

    def size(login: Login) -> Awaitable[int]:
        """Return the bytes that a database takes in its server, with its indexes."""


class IFingerprintingEngine(Interface):
    """A database engine that can prove that a database is unchanged, without reading it."""

    def fingerprint(login: Login) -> Awaitable[str]:
        """Return a value that never recurs after a change; empty if there is none."""


class ICountingEngine(Interface):
    """A database engine that can count rows without reading whole tables."""

    def counts_up_to(login: Login, limit: int) -> Awaitable[Mapping[str, int]]:
        """Count up to ``limit`` rows in each table, locking one table at a time."""


class IDescribingEngine(Interface):
    """A database engine that can tell the types of a database's columns."""

    def column_types(login: Login) -> Awaitable[Mapping[tuple[str, str], str]]:
        """Return the types by table and column; tables are named as in ``counts``."""


class IExtensibleEngine(Interface):
    """A database engine with extensions that only an administrator can create."""

    def admin_extensions(login: Login) -> Awaitable[Mapping[str, str]]:
        """Return the schemas of the administrator's extensions by name, required ones first."""

    def create_extensions(
        login: Login, names: Sequence[str], schemas: Mapping[str, str]
    ) -> Awaitable[None]:
        """Install and create the missing extensions; ``schemas`` overrides where they go."""

    def allow_extensions(login: Login, directory: Path, names: Sequence[str]) -> Awaitable[None]:
        """Provide those of the extensions that a dump needs, and that its load wouldn't create."""


class ICloneEngine(IDatabaseEngine):
    """A database engine whose server has only the databases of clones."""

    def set_up(profile: ServerProfile) -> Awaitable[None]:
        """Create and start the server if necessary, and apply a profile."""


class ISharedEngine(Interface):
    """A database engine with one server for all apps, so that clones need a separate instance."""

    def profile(original: Login | None) -> Awaitable[ServerProfile]:
        """Describe the server for a clone of this database; None stands for a new one."""

    def instance(directory: Path) -> ICloneEngine:
        """Return the instance in a directory, which may not exist yet."""


class ITrialEngine(Interface):
    """A database engine that loads dumps into a temporary server, which needs an open port.

    The app's user has to be able to connect to that server.
    """

    ports_changed = Attribute("A function that it calls when such a server starts or ends.")

    def trial_ports(login: Login) -> Collection[int]:
        """Return the ports of a database's temporary servers."""


class IActivityEngine(Interface):
    """A database engine that can tell whether an app uses its database."""

    def activity(login: Login) -> Awaitable[int]:
        """Return a counter of the server that the app's work raises, and ood's queries don't."""


class ISessionSamplingEngine(Interface):
    """A database engine that can tell what an app's sessions are doing."""

    def sample_sessions(login: Login, count: int, pause: float) -> Awaitable[list[SessionSample]]:
        """Take ``count`` samples, ``pause`` seconds apart, through one connection."""

    def sql_to_end(session: int, seen: int) -> str:
        """Return SQL that ends the app's session that had this ID at the Unix time ``seen``."""


class ISequenceEngine(Interface):
    """A database engine whose sequences can fall behind their tables."""

    def lagging_sequences(login: Login) -> Awaitable[Sequence[LaggingSequence]]:
        """Compare each sequence that fills a unique column with the values in that column."""

    def sql_to_advance(lagging: LaggingSequence) -> str:
        """Return SQL that moves a sequence past those values."""

    def advance(login: Login, lagging: LaggingSequence) -> Awaitable[None]:
        """Run that SQL."""


class IResourceEngine(Interface):
    """A database engine that can tell who uses what a server's users share."""

    def resource_usage(login: Login, resource: ServerResource) -> Awaitable[ResourceUsage | None]:
        """Measure a login's server; None if it has no such limit, or ood doesn't administer it."""


class IPasswordRotationEngine(Interface):
    """A database engine that can change the passwords of the databases that it has created."""

    def set_password(login: Login) -> Awaitable[None]:
        """Make the password in ``login`` the only one of its user, whatever it was before."""


class IDatabaseEngineMaker(Interface):
    """Creates a database engine; each plugin provides one."""

    name = Attribute("The engine's name.")

    def make(reactor: Any, clock: IReactorTime, directory: Path) -> IDatabaseEngine:
        """Return the engine.

        :param directory: directory for servers that ood runs itself; may not exist yet.
        """


class IDatabases(Interface):
    """The databases of all apps."""

    def of(app: str) -> Sequence[Login]:
        """Return an app's databases on this machine, in a stable order."""

    def engines(app: str) -> Sequence[str]:
        """Return the engines of an app's databases on all machines of the cluster."""

    def engine(name: str) -> IDatabaseEngine:
        """Return the engine with that name; to work on a database, use :meth:`engine_of`."""

    def engine_of(login: Login) -> IDatabaseEngine:
        """Return the engine that administers a database's server."""

    def placeholders(app: str) -> Mapping[str, str]:
        """Return the values of placeholders such as ``{postgres.url}`` in an app's variables."""

    def provide(
        app: str, engine: str, saved_name: str = "", clone_of: str | None = None
    ) -> Awaitable[Login]:
        """Return an app's database, which is created if necessary.

        :param saved_name: that of the database whose dump it gets. Where databases have numbers,
            as in Redis, a new one gets the same, because the dump's keys keep it.
        :param clone_of: the app's original, if it is a clone.
        """

    def remarks(app: str, login: Login) -> Sequence[str]:
        """Return what the user has to know about an app's new database."""

    def sharing(app: str, login: Login) -> Sequence[str]:
        """Return the other apps that have an app's database, too, because one gave its URL."""

    def withheld_passwords(original: str) -> Collection[str]:
        """Return the passwords to keep from clones without secrets: the app's, and its original's.

        Of unrelated apps only the random ones that ood has generated: a developer could test
        guesses by what is overwritten.
        """

    def misplaced(app: str) -> Sequence[Login]:
        """Return a clone's databases on production's servers, or another app's on the clones'."""

    def scratch(engine: str) -> Awaitable[Login]:
        """Create an empty temporary database for a check.

        It is removed by :meth:`discard`, or when ood starts again.
        """

    def discard(login: Login) -> Awaitable[None]:
        """Remove a temporary database."""

    def remove(app: str, engine: str | None = None) -> Awaitable[None]:
        """Remove an app's databases, or that of one engine; external ones are only forgotten."""

    def keep(app: str, login: Login) -> Awaitable[None]:
        """Record that an app uses an existing database."""

    def note_origin(login: Login, origin: DatabaseOrigin) -> None:
        """Record which saved database an app's new one stands for, as long as an app has it."""

    def restored_from(origin: DatabaseOrigin) -> RestoredDatabase | None:
        """Return the database that stands for a saved one, if a restore has brought it back."""


class IDatabaseAdmin(Interface):
    """Administration of the apps' databases, for the API."""

    def databases() -> list[Database]:
        """Return the databases of all apps, including deleted ones."""

    def connections() -> Awaitable[list[ConnectionUsage]]:
        """Return the connections of the apps that have a limit, where the server answers."""

    def add(app: str, engine: str | None, url: str | None) -> Awaitable[Database]:
        """Give an app a database, and variables with its login.

        :param engine: engine of a new database.
        :param url: URL of an existing database.
        """

    def remove(app: str, engine: str, *, overwrite: bool = False) -> Awaitable[ReplacementResult]:
        """Snapshot and remove an app's database; an external one is only forgotten.

        :raises DataLossRiskError: no snapshot can be taken, or other apps use it; unless
            ``overwrite``.
        """

    def program(app: str, engine: str, *, dumps: bool) -> Awaitable[ClientProgram]:
        """Return the command of a database's client, or of the program that ``dumps`` it."""

    def size(app: str, engine: str) -> Awaitable[int]:
        """Return the size of a database in bytes."""

    def advance_sequences(app: str, engine: str, script: str) -> Awaitable[None]:
        """Move the sequences that lag, and that a remedy's ``script`` moves; nothing else runs."""

    def dump(app: str, engine: str, path: Path) -> Awaitable[DumpFile]:
        """Dump a database into a new file, as ``ood database dump`` does."""

    def load(
        app: str, engine: str, path: str, *, overwrite: bool = False
    ) -> Awaitable[ReplacementResult]:
        """Replace the content of a database by a dump, which may be compressed.

        :raises DataLossRiskError: there may be no way back; unless ``overwrite``.
        """


class ISnapshotBase(Interface):
    """The operations common to archives and snapshots: finding snapshots and freeing space."""

    def occasion(reason: str, *, apps: Sequence[str] = (), kind: str = ...) -> SnapshotOccasion:
        """Return a new name and label for the snapshots that one command takes."""

    def list_snapshots(app: str) -> list[Snapshot]:
        """Return an app's snapshots, newest first."""

    def make_room(size: int = 0) -> Awaitable[bool]:
        """Remove old snapshots of any app, oldest first; return whether there were any to remove.

        Those that are in use, manual, or needed for a printed undo stay.

        :param size: bytes that are needed in the state directory. If that is unknown (0), the free
            space is doubled, so that few retries are needed.
        """


class IUnreportedRestores(Interface):
    """Keeps the outcome of a restore from a backup until somebody has been told of it."""

    def begin(
        apps: Sequence[str], command: str, is_followed: Callable[[], bool], *, is_atomic: bool
    ) -> None:
        """Record a restore before it changes anything; there is only one at a time.

        :param command: repeats it.
        :param is_followed: whether its caller is still connected.
        :param is_atomic: false if it replaces data without :meth:`IAppArchives.load`.
        """

    def note_restored(app: str, snapshot: str = "") -> None:
        """Record that an app gets the restored data, and the snapshot with its previous data."""

    def end(*, is_reported: bool) -> None:
        """Record the end of the restore, and forget it if its caller gets the result."""

    def troubles() -> Iterable[Trouble]:
        """Say which data is live after the unreported restores, and how to get the other."""


class IAppArchives(ISnapshotBase):
    """Saves a complete app (settings, files and databases) to a directory, and restores it.

    Backups, snapshots before an update, and moves to other machines all use this.
    """

    unreported: IUnreportedRestores = Attribute("The restores whose callers may miss the result.")

    def save(
        app: str, directory: Path, pieces: IPieceUploader | None = None, *, whole: bool = False
    ) -> Awaitable[Sequence[DataGap]]:
        """Write a consistent archive of an app into an empty directory; return what it lacks.

        The app keeps running. Unreadable files cause an error that names them.

        :param pieces: takes what needs no consistent copy, and dumps that are too large.
        :param whole: ignore ``backupExclude``, and save nothing that surrounds the app.
        :raises PartlySavedError: the archive is usable, but lacks the app's own directory.
        :raises BackupInterruptedError: it has given way to a command.
        """

    def interrupt_save(app: str) -> None:
        """Abort :meth:`save` if it is copying the app or dumping its databases."""

    def fingerprint(app: str, scratch: Path) -> Awaitable[str]:
        """Return a value that changes with anything that :meth:`save` saves; empty if uncertain.

        :param scratch: an empty, private directory.
        """

    def add_stored(directory: Path, fetched: Path, only: Sequence[str] = ()) -> Awaitable[None]:
        """Complete a saved app with the files from :meth:`IPieceUploader.store_files`.

        :param fetched: contains these, and is removed.
        :param only: the paths in the saved app that are needed; empty for all.
        """

    def saved_paths(app: str, path: str) -> Awaitable[Sequence[str]]:
        """Return the paths in a saved app that :meth:`load_path` needs, if they exist."""

    def saved_file(app: str, path: str, directory: Path) -> Awaitable[Path]:
        """Return what :meth:`load_path` would restore; raises NotFoundError if there is nothing."""

    def opened_snapshot(app: str, snapshot: str) -> AbstractContextManager[Path]:
        """Yield a snapshot as a saved app, which must not be changed, and keep it meanwhile."""

    def load_path(app: str, path: str, directory: Path) -> Awaitable[ReplacementResult]:
        """Replace one file or directory with that of a saved app, and keep the previous one."""

    def gaps(app: str) -> Awaitable[Sequence[DataGap]]:
        """Return what an archive would lack, except link targets, which only saving finds."""

    def restore_obstacles(app: str) -> Awaitable[Sequence[DataGap]]:
        """Return the external databases that a restore couldn't load, or the app find again."""

    def directories(app: str) -> Sequence[str]:
        """Return the directories that an archive contains."""

    def apps_sharing_data(app: str) -> Awaitable[Mapping[str, str]]:
        """Return the other apps that use data which moves with an app, each with that data."""

    def save_service_files(directory: Path) -> Awaitable[Sequence[DataGap]]:
        """Save the files that the service's own settings name; return those that can't be."""

    def restore_service_files(directory: Path) -> Awaitable[Sequence[str]]:
        """Restore the service's saved files that are missing; describe those that differ."""

    def require_servers(app: str, directory: Path) -> Awaitable[None]:
        """Check that the databases of a saved app have their servers; reads only ``site.json``.

        :raises MissingPackagesError: one isn't installed.
        """

    def load(
        app: str,
        directory: Path,
        *,
        spent: bool = False,
        occasion: SnapshotOccasion | None = None,
        overwrite: bool = False,
        moving: bool = False,
    ) -> Awaitable[ReplacementResult]:
        """Replace an app's data with a saved app's after a snapshot, or create the app from it.

        The operation is atomic, even if ood is killed meanwhile.

        :param spent: whether the saved files aren't needed afterwards, so that they can be moved
            instead of copied.
        :param moving: whether the app ran on another machine until it was saved.
        :raises DataLossRiskError: it would replace what isn't the app's, or what can't be copied,
            and ``overwrite`` is false.
        """

    def load_databases(
        app: str, directory: Path, *, overwrite: bool
    ) -> Awaitable[ReplacementResult | str]:
        """Like :meth:`load`, but only the dumps; ``directory`` must have no trees, and is spent.

        :return: the path for :meth:`load_path` instead, if the only database is an SQLite file.
        """

    def load_files(app: str, directory: Path, *, overwrite: bool) -> Awaitable[ReplacementResult]:
        """Like :meth:`load`, but keep the live databases, also SQLite's; ``directory`` is spent."""

    def change_saved_settings(directory: Path, change: Callable[[App], App]) -> App:
        """Change the settings of a saved app that is about to be loaded; return the old ones."""

    def unload(app: str, occasion: str) -> Awaitable[None]:
        """Undo the load made on the named occasion, if any, without taking a snapshot."""

    def check(directory: Path) -> Awaitable[None]:
        """Load a saved app into a temporary place, and compare its databases' content.

        This comes before :meth:`add_stored`, which checks the files that it adds.

        :raises OodError: it can't be restored.
        """

    def rehearse(app: str, directory: Path) -> Awaitable[None]:
        """Check that another machine's app can be loaded here, and run slow builds in advance."""

    def settled(app: str) -> Awaitable[None]:
        """Wait until no operation on an app is in progress, including an interrupted one."""

    def has_traces(app: str) -> bool:
        """Whether this machine has files or databases of an app, even a deleted one."""

    def discard(app: str) -> Awaitable[None]:
        """Remove all data of an app that isn't in the document."""


class IAppSnapshots(ISnapshotBase):
    """Takes, lists and restores local snapshots of apps' data, to undo changes."""

    def copying_ahead(app: str) -> AbstractAsyncContextManager[None]:
        """Copy an app's files in the background, so that :meth:`take` only adds the difference.

        It never fails. By the end of the block, files that no snapshot has are discarded.
        """

    def take(
        app: str,
        occasion: SnapshotOccasion,
        deleted: App | None = None,
        *,
        whole: bool = True,
        wait: bool = True,
    ) -> Awaitable[Snapshot]:
        """Take a snapshot; old ones give way if the disk is full.

        :param deleted: the last settings of an app that no longer exists.
        :param whole: if False, the app's ``backupExclude`` applies, and a file or database that
            can't be read is a gap, not a failure.
        :param wait: if False, dumps may finish in the background once their point in time is
            fixed, unless one has ever blocked the app. Otherwise, earlier dumps finish first.
        :raises NoRoomError: the disk is too full.
        """

    def wait_for_dumps(app: str) -> Awaitable[None]:
        """Wait until none of an app's snapshots is in progress."""

    def conclude(app: str, occasion: SnapshotOccasion) -> Awaitable[None]:
        """Give an occasion's snapshot its final kind and reason, and remove expired snapshots."""

    def mark_next_doubtful(app: str) -> None:
        """Flag the next snapshot as following a failed migration that had no snapshot."""

    def snapshot_database(app: str, engine: str) -> Awaitable[ReplacementResult]:
        """Create a snapshot of one database before it is removed; :meth:`pause` the app first."""

    def forget(app: str, snapshot: str) -> Awaitable[None]:
        """Remove a snapshot, even one in progress.

        :raises OodError: there is no such snapshot, or it is in use.
        """

    def roll_back(
        name: str, snapshots: Sequence[tuple[str, str]], *, overwrite: bool = False
    ) -> Awaitable[ReplacementResult]:
        """Restore an app and its components, all or none, as :meth:`IAppArchives.load` does.

        :param snapshots: each app, with the name of its snapshot.
        :raises NotFoundError: there is no such snapshot.
        """

    def load_dump(
        app: str, engine: str, directory: Path, *, overwrite: bool = False
    ) -> Awaitable[ReplacementResult]:
        """Replace the content of one database, as :meth:`IAppArchives.load` does.

        :param directory: contains the dump, as the engine names it.
        """

    def pause(app: str) -> Awaitable[None]:
        """Stop an app and let its visitors wait.

        If ood ends before :meth:`release`, the next one resumes the app.
        """

    def suspend(app: str) -> Awaitable[None]:
        """Stop an app and let its visitors wait; the caller resumes it, also after a crash."""

    def last_snapshot(
        app: str, occasion: SnapshotOccasion, settings: App
    ) -> AbstractAsyncContextManager[Snapshot]:
        """Take a snapshot of a suspended app, and exclude other work on its data in the block.

        :param settings: those from before it was suspended.
        """

    def release(app: str) -> Awaitable[None]:
        """Resume an app after :meth:`pause`."""

    def resumed(app: str) -> Awaitable[None]:
        """Wait until no replacement keeps an app paused; try again one that has failed.

        :raises ConflictError: its data is still half replaced.
        """

    def trouble(app: str) -> tuple[Finding, ...]:
        """Return why a failed replacement keeps an app paused, or its undo snapshot is pending."""

    def record_settings(name: str, app: App) -> None:
        """Record the settings of an app that is deleted while its data stays.

        :raises OodError: the disk is full, so its successor wouldn't find that data.
        """

    def releases_in_use(name: str) -> Sequence[str]:
        """Return the releases that a pending undo snapshot still has to copy."""

    def is_switching(name: str) -> bool:
        """Whether an app is being switched to restored content, which is complete as it is."""

    def former_settings(name: str) -> App | None:
        """Return the last known settings of an app that was deleted or has moved away."""

    def former_web_app(name: str) -> App | None:
        """Return the same for the last such app that had visitors, and so access rules."""

    def has_traces(app: str) -> bool:
        """Whether this machine has files or databases of an app, even a deleted one."""

    def sharing(app: str, login: Login) -> Awaitable[Sequence[str]]:
        """Return the other apps that use an app's database, also by their ``.env`` files."""

    def tenants(name: str) -> list[str]:
        """Return the other apps whose ``cwd`` is in the data directory or a release of an app."""

    def mounts(name: str) -> list[str]:
        """Return the mount points in an app's data directory and releases."""

    def users(name: str) -> Awaitable[Mapping[str, str]]:
        """Return the other programs that name or link to an app's files, each with one path."""

    def purge(app: str) -> Awaitable[None]:
        """Remove all snapshots of a deleted app, and the user that was created for it."""
