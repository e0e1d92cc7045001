"""Releases, builds and deployments, and the snapshots taken before them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any

import msgspec

from ood.actions import RemedyAction
from ood.errors import Remedy
from ood.model.apps.recipes import AppliedRecipe
from ood.model.deployment.public_url import PublicUrl, public_origins, public_url
from ood.model.deployment.verdict import ReleaseVerdict
from ood.model.monitoring.actions import Actor
from ood.model.plan import BUILD, NONE, Declaration, Plan, PlanChanges
from ood.model.security.sandbox import SHARED_TEMPORARY
from ood.model.security.vulnerabilities import PackageFix
from ood.model.values.node_versions import NodeChoice
from ood.model.values.placeholders import (
    BODY_LIMIT,
    DATA,
    HOSTS,
    ORIGINS,
    PORT,
    URL,
    fill_placeholders,
    unescape,
)
from ood.model.values.revisions import ResolvedRef, Revision

if TYPE_CHECKING:  # commands that only show releases start faster without the settings
    from ood.model.document import App

OWN_DIRECTORY = "cwd"
"""Stands for the app's own directory where a release is expected; never a release's name."""

FACTS = ".facts"
"""Suffix of the file beside a release that has the result of its source analysis."""

BUFFERED_BODY_BYTES = 32 << 20
"""``{body_limit}`` without a ``bodyLimit``: enough for photos, though held in a worker's memory."""
UNLIMITED_BODY_BYTES = 1 << 40
"""``{body_limit}`` if a rule turns the limit off; programs disagree on how to spell "none"."""

PLANNING = "planning"
MIGRATING = "running the release command"
TAKING_SNAPSHOT = "taking a snapshot"
STARTING = "starting new workers"
REPLACING = "stopping old workers, then starting new ones"
HELD_BACK = "nothing new was pushed since the rollback"
VERIFYING = "verifying the home page"
SWITCHING = "switching"
REMOVING = "removing old releases"
WATCHING = "waiting for the verdict"
UNCANCELLABLE_STEPS = frozenset(
    {TAKING_SNAPSHOT, STARTING, REPLACING, VERIFYING, SWITCHING, REMOVING, WATCHING}
)
"""Steps during which a deployment continues even if the client disconnects."""

RUNNING = "running"
SUCCEEDED = "succeeded"
FAILED = "failed"
CANCELLED = "cancelled"
QUESTION = "question"
BUILD_STATES = (RUNNING, SUCCEEDED, FAILED, CANCELLED, QUESTION)
"""``question``: it ended because the user has to choose something first."""

SNAPSHOT_REQUIRED, SNAPSHOT_OPTIONAL, NO_SNAPSHOT_WANTED = "required", "optional", "none"
SNAPSHOT_CHOICES = (SNAPSHOT_REQUIRED, SNAPSHOT_OPTIONAL, NO_SNAPSHOT_WANTED)


class NothingNewError(Exception):
    """The new release would be the same as the current one, unless a message says otherwise."""

    def __init__(self, reason: str = "", anyway: Remedy | None = None) -> None:
        self.note = Remedy(f"{reason}; {anyway.text}", anyway.steps) if anyway else Remedy(reason)
        super().__init__(str(self.note))


class DeployOrder(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Parameters of a new release.

    :ivar source: an absolute path of a directory or an archive, or a git URL; by default the app's
        own ``cwd``.
    :ivar ref: branch, tag, tag pattern or commit of a git repository.
    :ivar build: whether to run the package's ``build`` script.
    :ivar script: new value of the app's setting ``script``; by default unchanged.
    :ivar answers: the user's choices: values keyed by the ``option`` of a
        :class:`~ood.errors.QuestionError`.
    :ivar if_new: do nothing if the active release has the same sources.
    :ivar security: build the sources of the active release again, with the smallest updates that
        patch known vulnerabilities in its packages.
    :ivar fresh: install and build without packages and caches of earlier builds.
    :ivar repeat: build the sources of the active release again, as for a new database.
    :ivar snapshot: ``none`` takes no snapshot. If one fails, ``required`` stops with the error
        ``snapshot_failed``, and ``optional`` goes on; by default, the app's setting
        ``snapshotRequired`` decides.
    :ivar verify: false switches to the new release even if its home page fails.
    :ivar wait: wait for the release's verdict, and fail with the error ``regression`` if it is
        worse than the previous one, or with ``no_verdict`` if its watch ends early.
    :ivar prebuilt: take a directory or archive as it is, and install and build nothing.
    :ivar commit: the hash of the git commit that a ``prebuilt`` source was built from.
    :ivar new_recipe: ``repeat`` with the catalog's current recipe for the app.
    :ivar adopt: move an app out of its checkout, into a release of the same code, with its own user
        and a sandbox.
    """

    source: str | None = None
    ref: str | None = None
    build: bool = False
    script: str | None = None
    answers: Mapping[str, str] = {}
    if_new: bool = False
    security: bool = False
    fresh: bool = False
    repeat: bool = False
    snapshot: str | None = None
    verify: bool = True
    wait: bool = False
    prebuilt: bool = False
    commit: str | None = None
    new_recipe: bool = False
    adopt: bool = False

    @property
    def is_manual_update(self) -> bool:
        """Whether changed variables count as new. A schedule might find them half edited."""
        return self.if_new and not (self.security or self.repeat or isinstance(self, PushOrder))

    @property
    def may_add_database(self) -> bool:
        return self.repeat and not (self.new_recipe or self.adopt or isinstance(self, RebuildOrder))


class AttributedOrder(DeployOrder, frozen=True, kw_only=True):
    """A deployment request with its sender, whom clients of the API can't specify.

    :ivar by: None if unknown.
    """

    by: Actor | None = None


class SecurityFixOrder(AttributedOrder, frozen=True, kw_only=True):
    """A request to deploy package updates that ood has chosen to patch vulnerabilities.

    Clients of the API can't specify fixes.
    """

    fixes: tuple[PackageFix, ...]


class RebuildOrder(AttributedOrder, frozen=True, kw_only=True):
    """A request to ``repeat`` the active release only because variables have changed."""


class PushOrder(DeployOrder, frozen=True, kw_only=True):
    """A deployment request from a push webhook or a schedule, which doesn't undo a rollback.

    :ivar commits: those that its messages name; an empty string for a message that names none.
    """

    commits: frozenset[str]


class AgedOrder(PushOrder, frozen=True, kw_only=True):
    """A scheduled update of an app with a ``minimumReleaseAge``.

    :ivar checked: the release that is old enough; None for a branch.
    :ivar cutoff: the latest time of publication for unlocked dependencies.
    """

    checked: ResolvedRef | None
    cutoff: datetime


class TaskProgress(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The progress of a long task, in bytes and files.

    :ivar task: what is being done, such as ``copying files``.
    :ivar total_bytes: may be an estimate; 0 if unknown.
    :ivar total_files: may be an estimate; 0 if unknown.
    :ivar left_ms: estimated time left, if known.
    """

    task: str
    bytes: int = 0
    total_bytes: int = 0
    files: int = 0
    total_files: int = 0
    left_ms: int | None = None


class Step(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Progress of a deployment.

    :ivar step: the current step.
    :ivar elapsed_ms: milliseconds since the deployment began.
    :ivar line: a line of a command's output, or what the step is waiting for; empty when a step
        begins.
    :ivar note: something that was detected or done, for the user; usually empty.
    :ivar command: the command with which ``note`` ends, if it is a remedy; usually absent.
    :ivar actions: those of that remedy; usually absent.
    :ivar plan: what is new in the app's plan; usually absent.
    :ivar commit: what was just checked out; usually absent.
    :ivar tasks: the long tasks in progress, oldest first; if absent, the last list still holds.
    :ivar final: true if the step can't be cancelled; otherwise absent.
    :ivar migrating: true once a migration has begun, which cancelling won't undo; otherwise absent.
    """

    step: str
    elapsed_ms: int
    line: str = ""
    note: str = ""
    command: str | msgspec.UnsetType = msgspec.UNSET
    actions: tuple[RemedyAction, ...] | msgspec.UnsetType = msgspec.UNSET
    plan: PlanChanges | msgspec.UnsetType = msgspec.UNSET
    commit: Commit | msgspec.UnsetType = msgspec.UNSET
    tasks: tuple[TaskProgress, ...] | msgspec.UnsetType = msgspec.UNSET
    final: bool | msgspec.UnsetType = msgspec.UNSET
    migrating: bool | msgspec.UnsetType = msgspec.UNSET


OnStep = Callable[[Step], None]
"""Called with the progress of a long operation."""


class Commit(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The git commit from which a release was built.

    :ivar name: its hash.
    :ivar message: the first line of its message.
    """

    name: str
    author: str
    message: str


class SchemaSetup(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A record of how a release's deployment created or migrated the app's tables.

    :ivar engines: the databases that it has dealt with.
    :ivar step: the kind of step that keeps the tables up to date; empty if there is none.
    :ivar failure: why the project's step hasn't set the tables up; empty if it has.
    :ivar lacks_schema: whether the app needs tables, has none, and has nothing that creates them.
    :ivar is_left_to_server: whether it has skipped a step, and left an empty database to a server
        that seems to create its tables.
    :ivar has_losses: whether one of its commands has removed rows, or may have cut values.
    :ivar origin: the ORM, script or file of that step; empty in releases of older versions.
    :ivar drift: identifies the statements that its ORM still asked for afterwards, as for an index
        that was added by hand. Later updates ignore them.
    :ivar doubt: a sign that its migration has failed, although the deployment went on.
    """

    engines: tuple[str, ...] = ()
    step: str = ""
    failure: str = ""
    lacks_schema: bool = False
    is_left_to_server: bool = False
    has_losses: bool = False
    origin: str = ""
    drift: tuple[str, ...] = ()
    doubt: str = ""


class BuildVariables(msgspec.Struct, frozen=True, kw_only=True):
    """The environment variables of a build, without their values.

    :ivar key: of the HMACs. It is the release's own, so that it moves with it to other servers.
    :ivar digests: an HMAC of each variable, with its placeholders, by name.
    :ivar url: the value of ``{url}``; empty if the build's output doesn't depend on it.
    """

    key: str
    digests: Mapping[str, str]
    url: str


class Release(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The record of a release: one built version of an app.

    :ivar name: also the name of its directory.
    :ivar time: RFC 3339 in UTC.
    :ivar source: where it came from.
    :ivar script: its ``script``; absent in releases of older versions.
    :ivar current: whether the app runs it.
    :ivar found: the detected configuration, by app key (``script``, ``type``, ``env``, ...);
        users' settings take precedence.
    :ivar config: the configuration in the app's own file, by the same keys.
    :ivar config_file: the name of that file; empty without one.
    :ivar notes: what was detected and done, for people: ``Next.js, standalone``.
    :ivar digest: identifies its sources; empty in releases of older versions.
    :ivar built_in: identifies the variables that its build has put into it; empty without any.
    :ivar node: the Node with which it was installed and built; absent: the machine's own.
    :ivar commit: what was checked out, or the ``commit`` of a prebuilt source.
    :ivar version: its release tag or npm version; empty for other sources.
    :ivar build: whether it was ordered with ``build``.
    :ivar fixes: security fixes that its sources lack, and that the next release inherits.
    :ivar tables: absent in releases of older versions.
    :ivar missing_databases: engines that it was the first to need, and the app didn't have.
    :ivar unused_databases: engines of the app's databases that its sources don't lead to.
    :ivar plan: what its deployment has done; empty in releases of older versions.
    :ivar build_settings: identifies the administrator's settings for its plan; empty without any.
    :ivar build_variables: what its build was given; always null for clients.
    :ivar verdict: that of its build; absent if it wasn't watched.
    :ivar prebuilt: whether it was installed and built elsewhere.
    :ivar replaced: the release that the app ran when it was deployed; empty if none or unknown.
    :ivar origin: its source without a version; empty in releases of older versions.
    :ivar carried: the keys of ``config`` that an earlier release's source has declared.
    :ivar archive_hash: the SHA-256 of its source, if that was an archive on this server.
    :ivar new_variables: those that it was the first to read, and that were not set.
    :ivar recipe: the one that it was built with; always null for clients.
    """

    name: str
    time: str
    source: str
    script: str | None = None
    current: bool = False
    found: Mapping[str, Any] = {}
    config: Mapping[str, Any] = {}
    config_file: str = ""
    notes: tuple[str, ...] = ()
    digest: str = ""
    built_in: str = ""
    node: NodeChoice | None = None
    commit: Commit | None = None
    version: str = ""
    build: bool = False
    fixes: tuple[PackageFix, ...] = ()
    tables: SchemaSetup | None = None
    missing_databases: tuple[str, ...] = ()
    unused_databases: tuple[str, ...] = ()
    plan: Plan = Plan()
    build_settings: str = ""
    verdict: ReleaseVerdict | msgspec.UnsetType = msgspec.UNSET
    build_variables: BuildVariables | None = None
    prebuilt: bool = False
    replaced: str = ""
    origin: str = ""
    carried: Mapping[str, Declaration] = {}
    archive_hash: str = ""
    new_variables: tuple[str, ...] = ()
    recipe: AppliedRecipe | None = None

    @property
    def is_built(self) -> bool:
        """Whether its deployment is known to have run a build command."""
        return self.build or any(
            entry.kind == BUILD and entry.value != NONE for entry in self.plan.entries
        )

    @property
    def label(self) -> str:
        """Its version or abbreviated commit; empty unless it comes from git or npm."""
        return Revision(version=self.version, commit=self.commit.name if self.commit else "").label

    @property
    def has_own_config(self) -> bool:
        """Whether its source has a file with settings."""
        return bool(self.config.keys() - self.carried.keys() if self.carried else self.config_file)

    def is_prepared_for(self, engine: str) -> bool:
        """Whether the app had this database when the release was built, and got its tables."""
        if self.tables is not None:
            return engine in self.tables.engines and not self.tables.failure
        return any(f"{{{engine}." in value for value in self.found.get("env", {}).values())


def releases_before(current: str, releases: Sequence[Release]) -> list[Release]:
    """Return the release that ``current`` replaced, and the older ones, in the given order.

    Any between those two had been rolled back, so no rollback returns to them unasked.
    """
    replaced = next((each.replaced for each in releases if each.name == current), "") or current
    return [each for each in releases if each.name < current and each.name <= replaced]


class Build(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The record of one attempt to build and deploy a release.

    :ivar name: identifies it among the app's builds; later ones sort after earlier ones.
    :ivar app: the app's name; the app itself exists only once its first build has succeeded.
    :ivar time: when it began, RFC 3339 in UTC.
    :ivar source: requested source; empty for the app's usual one.
    :ivar ref: requested branch, tag or commit.
    :ivar by: who started it; null if unknown.
    :ivar commit: what was checked out; null if unknown.
    :ivar step: the current or last step.
    :ivar elapsed_ms: its duration in milliseconds; while it runs, until its last message.
    :ivar release: the release that the app ran at the end; empty before, and after a failure.
    :ivar reason: why it failed, for people.
    :ivar hint: details and remedies in one line; builds by older versions have only this.
    :ivar details: further facts about the failure.
    :ivar remedies: what to do about it, the likeliest first.
    :ivar verdict: how its release compares with the previous one; null if it wasn't watched.
    """

    name: str
    app: str
    time: str
    source: str = ""
    ref: str = ""
    by: Actor | None = None
    commit: Commit | None = None
    state: str = RUNNING
    step: str = ""
    elapsed_ms: int = 0
    release: str = ""
    reason: str = ""
    hint: str = ""
    details: tuple[str, ...] = ()
    remedies: tuple[Remedy, ...] = ()
    verdict: ReleaseVerdict | None = None


def release_directory(apps: str, name: str, release: str) -> str:
    """Return the directory of a release of the app ``name``.

    :param apps: the directory with all apps' files.
    """
    return f"{apps}/{name}/releases/{release}"


def data_directory(apps: str, name: str) -> str:
    """Return the directory for data of the app ``name`` that outlives its releases."""
    return f"{apps}/{name}/data"


def cache_directory(apps: str, name: str, uid: int) -> str:
    """Return the download cache for the builds of the app ``name`` by the user ``uid``."""
    return f"{apps}/{name}/cache-{uid}"


def temporary_directory(apps: str, name: str) -> str:
    """Return the ``TMPDIR`` of the app ``name``, if it is sandboxed."""
    return f"{apps}/{name}/tmp"  # noqa: S108 - not /tmp


def private_directories(apps: str, name: str) -> dict[str, str]:
    """Return a sandboxed app's temporary directories, by the paths at which it sees them."""
    own = (temporary_directory(apps, name), f"{apps}/{name}/var-tmp", f"{apps}/{name}/shm")
    return dict(zip(SHARED_TEMPORARY, own, strict=True))


def _largest_body(app: App) -> int:
    """Return the highest ``bodyLimit`` of an app's paths, in bytes."""
    of_rules = (rule.body_limit for rule in app.rules.values() if rule.body_limit is not None)
    own = app.body_limit or BUFFERED_BODY_BYTES
    return max((own, *(limit or UNLIMITED_BODY_BYTES for limit in of_rules)))


def resolve_app(apps: str, name: str, app: App, url: PublicUrl = public_url) -> App:
    """Return ``app`` with its real working directory as ``cwd``.

    An app with a source has its data directory as its home.
    """
    if app.release is not None and len(words := app.deployed_start) > 1:
        app = msgspec.structs.replace(app, interpreter=words[0], script=words[1], args=words[2:])
    changes: dict[str, Any] = {}
    if app.release is not None:
        changes["cwd"] = "/".join(
            filter(None, (release_directory(apps, name, app.release), app.directory))
        )
    if app.frontend:
        sources = app.cwd
        if app.release is not None:
            sources = release_directory(apps, name, app.release)
        changes["frontend"] = f"{sources}/{app.frontend}"
    if app.root:
        changes["cwd"] = f"{changes.get('cwd', app.cwd)}/{app.root}"
    if app.is_program:
        hosts, data = app.hosts(name), data_directory(apps, name)
        known = {PORT: str(app.port), HOSTS: ",".join(hosts), URL: url(name, app)}
        known[BODY_LIMIT] = str(_largest_body(app))
        if app.uses_url:
            known[ORIGINS] = ",".join(public_origins(name, app, url))
        home = {} if app.is_set_up_in_place else {"HOME": data}
        if app.source is not None:
            known[DATA] = data
        args = tuple(unescape(fill_placeholders(one, known)) for one in app.args)
        env = {**home, **{key: fill_placeholders(value, known) for key, value in app.env.items()}}
        if (args, env) != (app.args, app.env):
            changes.update(args=args, env=env)
    return msgspec.structs.replace(app, **changes) if changes else app
