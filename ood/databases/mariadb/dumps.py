"""Writes, loads and compares dumps of a MariaDB database, with the privileges of a login."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from pwd import struct_passwd
from typing import BinaryIO

import msgspec
from msgspec.structs import replace

from ood.common.atomic import write_file
from ood.databases.clients import (
    CONNECT_SECONDS,
    COUNT_SECONDS,
    LOCK_SECONDS,
    QUERY_SECONDS,
    ClientRunner,
    DatabaseError,
    account_of,
    client_user,
    open_dump,
    unprivileged_user,
)
from ood.databases.dumps.output import DumpOutput
from ood.databases.logins import is_ordinary
from ood.databases.mariadb.core import catalog as objects
from ood.databases.mariadb.core import collations, emoji, sql, users
from ood.databases.mariadb.core.catalog import Catalog
from ood.databases.mariadb.core.emoji import ColumnLiterals
from ood.databases.mariadb.core.load_script import BINARY_LOG, UNTRUSTED
from ood.databases.mariadb.core.translation import EventPolicy, TargetDatabase
from ood.databases.mariadb.dump_program import (
    PROGRAM,
    Compare,
    DumpJob,
    DumpJobResult,
    Inspect,
    Load,
    MariadbRequest,
)
from ood.databases.mariadb.programs import client_arguments
from ood.databases.mariadb.server import LOCK_TIMEOUT, QUERY, WITHOUT_COMMANDS
from ood.model.logins import SECRET_FILE, ClientProgram, LayoutQuery, Login
from ood.system import accounts
from ood.system.programs.protocol import HelperProgramError
from ood.system.services import has_mysql
from ood.text.encoding import TextError
from ood.text.jsontext import parse_json

FILE = "mariadb.sql"
DETAILS = "mariadb.json"
"""File beside a dump with its :class:`DumpMetadata`; dumps of older versions have none."""
PRIVATE_FILE = 0o600
CONNECT_TIMEOUT = f"--connect-timeout={CONNECT_SECONDS}"
LARGEST_PACKETS = f"--max-allowed-packet={sql.PACKET_BYTES_MAX}"
DUMP_OPTIONS = (
    *("--quick", "--routines", "--triggers", "--events", "--hex-blob", "--no-tablespaces"),
    *("--skip-dump-date", "--default-character-set=utf8mb4", LARGEST_PACKETS),
)
SINGLE_TRANSACTION, HISTORY = "--single-transaction", "--loose-dump-history"
ROUTINES_FIRST = (
    'printf %s "$1" && shift && "$@" --user="$0" --routines --skip-events --skip-triggers '
    '--no-data --no-create-info --skip-lock-tables --skip-comments && exec "$@"'
)
"""Shell script that runs mariadb-dump for the routines as the user $0, and then for the rest."""
HEADER = "-- MariaDB dump of routines\n-- Host: {0.host}    Database: {0.database}\n"
"""Its $1, which tells a reader that the dump is complete only with its last comment."""
LOAD_OPTIONS = (
    *("--comments", "--show-warnings", "--quick", "--unbuffered", "--skip-reconnect"),
    f"--init-command=SET lock_wait_timeout = {LOCK_SECONDS}, lc_messages = en_US, "
    "/*M! max_error_count = 65535, */ sql_mode = "
    "REPLACE(REPLACE(@@sql_mode, 'NO_BACKSLASH_ESCAPES', ''), 'ANSI_QUOTES', '')",
)
UNCHECKED = "/*M! SET check_constraint_checks = 0 */"
"""Precedes ood's own dumps, whose rows come back even if the app had switched checks off."""


class DumpMetadata(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Facts about a database that mariadb-dump omits, stored in a file beside the dump.

    :ivar charset: its character set and collation.
    :ivar broken_views: the queries of views that aren't in the dump, by name.
    :ivar without_history: system-versioned tables of which the dump has only the current rows.
    :ivar rounded: FLOAT columns with values that have more digits than the server prints.
    :ivar garbled: columns with bytes that don't survive the way to UTF-8 and back.
    :ivar spellings: column defaults and ENUM values with emoji, which the dump has as ``?``.
    :ivar misspelled: columns that may have such emoji, but whose true values couldn't be read.
    :ivar privileges: those of an external database's user, if it is local; empty if unknown.
    """

    charset: tuple[str, str] = ("", "")
    broken_views: dict[str, str] = {}
    without_history: list[str] = []
    rounded: list[str] = []
    garbled: list[str] = []
    spellings: list[ColumnLiterals] = []
    misspelled: list[str] = []
    privileges: list[users.Privilege] = []

    @classmethod
    def of(cls, catalog: Catalog) -> DumpMetadata:
        # mariadb-dump saves the history of all tables or of none, and mysqldump of none.
        lacks_history = has_mysql() or catalog.of("transaction history")
        lost = catalog.names("SYSTEM VERSIONED") if lacks_history else []
        return cls(charset=catalog.charset, broken_views=catalog.broken_views, without_history=lost)

    @classmethod
    def read(cls, directory: Path) -> DumpMetadata:
        try:
            return msgspec.convert(parse_json((directory / DETAILS).read_bytes()), cls)
        except FileNotFoundError:
            return cls()
        except (OSError, TextError, msgspec.ValidationError) as error:
            raise DatabaseError(f"can't read {DETAILS} beside the dump: {error}") from None

    def remarks(self) -> list[str]:
        return [
            *(
                f"the view {name} is left out, because it uses a table, column or function that "
                "doesn't exist; correct or drop it"
                for name in self.broken_views
            ),
            *(
                f"the history of the table {name} is left out, because only mariadb-dump saves it, "
                "and only if all tables are versioned by TIMESTAMP(6), not by transaction"
                for name in self.without_history
            ),
            *(
                f"the values of {name} are rounded to 6 digits, as in every dump of a FLOAT "
                "column; change it to DOUBLE to keep them all"
                for name in self.rounded
            ),
            *(
                f"{name} has bytes that its character set doesn't define, and the dump replaces "
                "them; correct these values, or change the column to a binary type"
                for name in self.garbled
            ),
            *(
                f"the dump has ? for any emoji in the default or the ENUM or SET of {name}; "
                "correct its CREATE TABLE before you load it"
                for name in self.misspelled
            ),
        ]


def client_command(login: Login, name: str, *options: str) -> ClientProgram:
    """Return the command that runs the MariaDB client program ``name`` on a database."""
    connection = (f"--host={login.host}", f"--port={login.port}", f"--user={login.user}")
    secret = f"--defaults-file={SECRET_FILE}"  # must be the first option
    arguments = client_arguments(name, (secret, "--protocol=TCP", *connection, *options))
    return ClientProgram(arguments=(*arguments, login.database), secret=sql.option_file(login))


class MariadbSession:
    """Queries and dumps one MariaDB database with a login's credentials."""

    def __init__(
        self,
        clients: ClientRunner,
        login: Login,
        user: struct_passwd | None = None,
        routines: str = "",
    ) -> None:
        """Set up a session without connecting.

        :param user: the system user that runs the clients; None means the app's.
        :param routines: another user with the login's password, if only that can read routines.
        """
        self._routines = routines
        self._clients = clients
        self._login = login
        self._user = user or client_user(login)
        self._ids = None if self._user is None else (self._user.pw_uid, self._user.pw_gid)

    def _client(self, *options: str) -> ClientProgram:
        return client_command(
            self._login, "mariadb", *QUERY, *WITHOUT_COMMANDS, CONNECT_TIMEOUT, *options
        )

    async def query(self, text: str, seconds: float = QUERY_SECONDS) -> Sequence[str]:
        return await self._clients.query(self._client(LOCK_TIMEOUT), text, self._user, seconds)

    def layout_query(self) -> LayoutQuery:
        text = objects.layout_query(self._login.database)
        return LayoutQuery(arguments=self._client(LOCK_TIMEOUT).arguments, text=text)

    async def catalog(self) -> Catalog:
        return Catalog(await self.query(objects.catalog_query(self._login.database)))

    def _dumper(self, catalog: Catalog, details: DumpMetadata, *options: str) -> ClientProgram:
        """Return the command that dumps all that can be dumped, as of one moment."""
        login = self._login
        dumper = client_command(
            login,
            "mariadb-dump",
            *DUMP_OPTIONS,
            SINGLE_TRANSACTION if catalog.is_transactional else "--lock-tables",
            *([] if details.without_history else [HISTORY]),
            *(f"--ignore-table={login.database}.{view}" for view in catalog.broken_views),
            *(["--skip-routines"] if self._routines else []),
            *options,
        )
        if not self._routines or not catalog.has_routines:
            return dumper
        shell = ("/bin/sh", "-c", ROUTINES_FIRST, self._routines, HEADER.format(login))
        return replace(dumper, arguments=(*shell, *dumper.arguments))

    async def dump_command(self, *options: str) -> tuple[ClientProgram, DumpMetadata]:
        catalog = await self.catalog()
        details = await self._with_spellings(DumpMetadata.of(catalog), catalog)
        if queries := catalog.lossy_column_queries(casts=await self._casts_to_float()):
            changed = Catalog(await self.query(queries, COUNT_SECONDS))
            rounded, garbled = (
                [f"{at.name}.{at.detail}" for at in changed.of(kind)]
                for kind in ("float", "narrow")
            )
            details = replace(details, rounded=rounded, garbled=garbled)
        dumper = self._dumper(catalog, details, *options)
        return replace(dumper, user=self._user.pw_name if self._user else ""), details

    async def _casts_to_float(self) -> bool:
        """Whether the server knows that cast, which MySQL 5.7 lacks."""
        try:
            if self._login.external:
                await self.query("SELECT CAST(1 AS FLOAT);")
        except DatabaseError:
            return False
        return True

    async def _with_spellings(self, details: DumpMetadata, catalog: Catalog) -> DumpMetadata:
        found, unread = [], []
        for table, column, column_type in catalog.columns("question mark"):
            try:
                lines = await self.query(emoji.literals_query(table, column, column_type))
            except DatabaseError:  # the user of a URL may have no temporary tables
                unread.append(f"{table}.{column}")
            else:
                found.append(ColumnLiterals.of(table, column, lines))
        return replace(details, spellings=[at for at in found if at.has_emoji], misspelled=unread)

    async def dump(self, directory: Path, *options: str) -> DumpMetadata:
        return await self.dump_into(DumpOutput(directory / FILE), *options)

    async def dump_into(self, output: DumpOutput, *options: str) -> DumpMetadata:
        dumper, details = await self.dump_command(*options)
        if self._login.external and is_ordinary(self._login):
            with suppress(DatabaseError):  # MySQL 5.7 has no roles to ask for
                lines = await self.query(users.OWN_PRIVILEGES)
                details = replace(details, privileges=users.parse_privileges(lines))
        # Without a single transaction, the app's writes wait until the dump ends.
        await output.write(
            self._clients, dumper, self._user, streams=SINGLE_TRANSACTION in dumper.arguments
        )
        content = msgspec.json.encode(details)
        write_file(output.file.with_name(DETAILS), content, mode=PRIVATE_FILE, durable=False)
        return details

    async def load_job(self, names: Sequence[bytes], events: EventPolicy) -> Load:
        """Return the job that loads a dump into the login's database.

        :param names: names that the dump has for its database.
        """
        version, packet_bytes, default, *known = await self.query(sql.SERVER)
        return Load(
            client=self._client(*LOAD_OPTIONS, LARGEST_PACKETS),
            user=self._ids,
            names=list(names),
            target=TargetDatabase(
                name=self._login.database.encode(),
                version=tuple(map(int, re.findall(r"\d+", version)[:2])),
                collations=frozenset(" ".join(known).encode().split()),
                packet_bytes=int(packet_bytes),
                is_mysql="MariaDB" not in version,
                default_collation=default.encode(),
            ),
            events=events,
        )

    async def load(self, dump: BinaryIO, job: Load, details: DumpMetadata) -> list[str]:
        """Load a dump with the collation that the app's next tables will get; return remarks.

        If that would cost a row or change a value, start again with the closest collation.
        """
        done, warnings = await run_dump_job(self._clients, dump, job), []
        if done.conflict:
            warnings.append(
                f"the tables don't have this server's default collation, "
                f"{job.target.default_collation.decode()}, because {done.conflict}; all rows are "
                "loaded, but a migration may fail on a foreign key unless it names their collation"
            )
            await self.empty()
            done = await run_dump_job(self._clients, dump, job.with_closest_collations())
        if not all(details.charset):
            for collation in await self.query(collations.PREVAILING):
                await self.query(
                    objects.alter_charset(self._login.database, ("utf8mb4", collation))
                )
        return [*done.all_remarks(), *warnings]

    async def empty(self) -> None:
        kinds = (*objects.PROGRAMS, *objects.STORED)
        removals = (await self.catalog()).drop_statements(self._login.database, *kinds)
        await self.query(objects.join_statements(["SET foreign_key_checks = 0", *removals]))

    async def check_triggers(self, *, in_dump: bool = False) -> None:
        """Check that the user can replace the triggers and functions, if there are any."""
        if not (in_dump or (await self.catalog()).of("TRIGGER", "FUNCTION")):
            return
        try:
            await self.query(sql.TRIGGER_PROBE)
        except DatabaseError as error:
            if f"ERROR {UNTRUSTED} " in error.stderr:
                raise DatabaseError(*BINARY_LOG) from None

    async def compare(self, directory: Path) -> None:
        catalog, details = await self.catalog(), DumpMetadata.read(directory)
        if details == DumpMetadata():  # older versions saved no history
            details = DumpMetadata(without_history=catalog.names("SYSTEM VERSIONED"))
        dumper, only_counted = self._dumper(catalog, details), details.without_history
        job = Compare(client=dumper, user=self._ids, only_counted=only_counted)
        with open_dump(directory / FILE) as dump:
            await run_dump_job(self._clients, dump, job)


async def inspect_dump(clients: ClientRunner, dump: BinaryIO) -> DumpJobResult:
    """Validate a MariaDB dump in a child process, without loading it."""
    return await run_dump_job(clients, dump, Inspect())


async def run_dump_job(clients: ClientRunner, dump: BinaryIO, job: DumpJob) -> DumpJobResult:
    """Inspect, load or compare a MariaDB dump in a child process.

    :raises DatabaseError: it failed.
    """
    if isinstance(job, Inspect):
        account = account_of(unprivileged_user())
    elif job.user is None:
        account = account_of(None)
    else:
        account = accounts.SystemUser("", "/", *job.user, frozenset(), other=True)
    os.lseek(dump.fileno(), 0, os.SEEK_SET)
    try:
        return await clients.call(PROGRAM, MariadbRequest(job), account, stdin=dump.fileno())
    except HelperProgramError as error:
        raise DatabaseError(error.message, error.hint) from None
