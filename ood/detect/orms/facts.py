"""An ORM or migration tool, as one package has set it up."""

from __future__ import annotations

import msgspec

from ood.model.plan import INFERRED

SEQUELIZE_DIFF = "ood-sequelize-diff"
"""In a command, stands for ood's script that compares Sequelize's models with the tables."""


class DetectedValue(msgspec.Struct, frozen=True):
    """A value found in a project's files, and where it was found.

    :ivar evidence: ``file:line``, relative to the root of the sources.
    """

    value: str
    evidence: str
    basis: str = INFERRED


class OrmCommand(msgspec.Struct, frozen=True):
    """A shell command of an ORM, such as the one that applies its migrations.

    It runs in the ORM's directory, with ``node_modules/.bin`` in ``PATH``.

    :ivar evidence: relative to the root of the sources.
    :ivar basis: declared if the project is laid out for the tool's documented deployment.
    :ivar title: stands for a script of ood's, which needs ``OOD_DATABASE_URL``.
    :ivar pending: whether it loads a compiled file, whose path is only certain after the build.
    :ivar diff: a command that only prints the SQL with which the tables would match the schema.
    """

    line: str
    evidence: str
    basis: str = INFERRED
    title: str = ""
    pending: bool = False
    diff: str = ""


class TextEdit(msgspec.Struct, frozen=True):
    """Replaces the bytes from ``start`` to ``end``; ``name`` and ``summary`` are for the plan."""

    name: str
    summary: str
    evidence: str
    start: int
    end: int
    text: str


class PushConfiguration(msgspec.Struct, frozen=True):
    """An ORM's configuration or schema, and the edits with which its push can run unattended.

    :ivar path: relative to the root of the sources.
    """

    path: str
    text: str
    edits: tuple[TextEdit, ...]

    def edited(self) -> str:
        code = self.text.encode(errors="replace")
        for edit in sorted(self.edits, key=lambda edit: -edit.start):
            code = code[: edit.start] + edit.text.encode(errors="replace") + code[edit.end :]
        return code.decode(errors="replace")


class Orm(msgspec.Struct, frozen=True, kw_only=True):
    """An ORM or migration tool that a package uses, with its configuration and commands.

    Paths are relative to ``directory``, except in evidence.

    :ivar directory: that of its package, relative to the root of the sources.
    :ivar unknown_version: such as ``prisma 9``, if ood doesn't know that major version. There are
        no commands then.
    :ivar former: then the ``migrate`` or ``push`` of known versions, for apps that have used it.
    :ivar engine: postgres, mariadb, mongodb, sqlite, or the tool's name for another one.
    :ivar url_variables: those from which the tool's configuration takes the database's URL.
    :ivar required_variables: all without which that configuration doesn't load.
    :ivar postgres_variables: values that the tool needs in PostgreSQL without a superuser.
    :ivar configuration: the files that its commands load without naming them.
    :ivar is_for_development: whether those only work with ``NODE_ENV=development``.
    :ivar schema_digest: changes with the files that ``push`` applies; may be empty.
    :ivar migrations: their files.
    :ivar has_migrations: also true if they are configured, but their files aren't known.
    :ivar unmigrated: the columns of its models that they lack, as ``table.column``.
    :ivar pushes_unmigrated: whether the developer adds those with ``push``.
    :ivar migrate: applies the migrations that the tool's migrations table doesn't list yet.
    :ivar prefers_migrate: whether scripts named "migrate" are usually meant for development.
    :ivar refuses_newer_journal: whether ``migrate`` fails once a later release has migrated.
    :ivar push: makes the tables match the schema, without a migrations table.
    :ivar push_keeps_data: whether ``push`` refuses to drop data, so that updates can repeat it.
    :ivar generate: writes the client that the code imports, so it precedes the build.
    :ivar resolve: the command that settles a failed migration in the migrations table.
    :ivar syncs_at: where the server creates or migrates its tables by itself, also in production.
    """

    name: str
    directory: str = ""
    unknown_version: str = ""
    former: OrmCommand | None = None
    engine: DetectedValue | None = None
    url_variables: tuple[DetectedValue, ...] = ()
    required_variables: tuple[DetectedValue, ...] = ()
    postgres_variables: tuple[tuple[str, str], ...] = ()
    configuration: tuple[str, ...] = ()
    is_for_development: bool = False
    schema_digest: str = ""
    migrations: tuple[str, ...] = ()
    has_migrations: bool = False
    unmigrated: tuple[str, ...] = ()
    pushes_unmigrated: bool = False
    migrate: OrmCommand | None = None
    prefers_migrate: bool = False
    refuses_newer_journal: bool = False
    push: OrmCommand | None = None
    push_configuration: PushConfiguration | None = None
    push_keeps_data: bool = True
    generate: OrmCommand | None = None
    seed: OrmCommand | None = None
    resolve: str = ""
    syncs_at: str = ""
