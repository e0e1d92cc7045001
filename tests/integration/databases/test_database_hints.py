"""The hints for a site that can't use its database work on real servers."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
from pathlib import Path

from ood.databases.postgres.server import program_path
from ood.databases.server_process import create_server_directory
from ood.plugins.ood_databases import SYSTEMD
from tests.integration.commands.test_hints import SERVER, HintCase
from tests.integration.databases.test_databases import THIS_MACHINES
from tests.support.databases import (
    NO_MARIADB,
    NO_POSTGRES,
    CopiedPostgres,
    clock,
    server_directory,
    server_user,
)
from tests.support.hints import follows
from tests.support.mariadb import system_server
from tests.support.ood import wait_until
from tests.support.ports import free_port

PASSWORD = "PASSWORD"
"""What the hints leave for the user to fill in."""


def querying(*command: str) -> dict[str, str]:
    """Return a site that throws the error of a client program, as a driver would."""
    line = shlex.join(command).replace("'$DATABASE_URL'", "$DATABASE_URL")
    run = f"const done = require('child_process').spawnSync({line!r}, {{shell: true}});"
    return {"server.js": f"{run}if (done.status) throw new Error(done.stderr);{SERVER}"}


class ServerCase(HintCase):
    def administer(self, *command: str) -> None:
        subprocess.run([self.programs / "sudo", *command], check=True, capture_output=True)


class PostgresTests(ServerCase):
    """A server that ood doesn't manage."""

    if NO_POSTGRES:
        skip = NO_POSTGRES

    def setUp(self) -> None:
        super().setUp()
        directory = server_directory(self)
        server = CopiedPostgres(None, clock, directory, server_user())
        create_server_directory(directory, server.user)
        (directory / "port").write_text(str(free_port()))
        quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        quiet |= {"user": server_user(), "cwd": directory}
        subprocess.run(server.init_command(), check=True, **quiet)
        rules = "local all all trust\nhost all all 127.0.0.1/32 scram-sha-256\n"
        (server.data / "pg_hba.conf").write_text(rules)
        process = subprocess.Popen(server.command(), **quiet)
        self.addCleanup(process.wait)
        self.addCleanup(process.send_signal, server.stop)
        wait_until(
            lambda: subprocess.run(server.ping_command(), check=False, **quiet).returncode == 0,
            "PostgreSQL answers",
        )
        self.url = f"postgres://shop:{PASSWORD}@127.0.0.1:{server.port}/orders"
        self.sudo(
            f"export PGHOST={server.sockets} PGPORT={server.port} PGUSER={server.role}"
            f" PGDATABASE=postgres PATH={Path(program_path('psql')).parent}\n"
            f"shift 2; printf '{PASSWORD}\\n{PASSWORD}\\n' | \"$@\""
        )

    def add_site(self, statement: str) -> None:
        site = querying(program_path("psql"), "-X", "$DATABASE_URL", "-c", statement)
        self.add("shop", site, "--env", f"DATABASE_URL={self.url}")

    def psql(self, database: str, statement: str) -> None:
        self.administer("-u", "postgres", "psql", "-d", database, "-c", statement)

    @follows(
        "give that user the password", "if the user doesn't exist", "create it: sudo -u postgres"
    )
    def test_hints_create_the_user_and_then_the_database(self) -> None:
        self.add_site("SELECT 1")
        hint = self.hint("shop", "database-login")
        self.follow(hint, after="if the user doesn't exist")
        self.cure("shop", "no-database")
        self.service.ood("stop", "shop")
        self.psql("postgres", "ALTER USER shop PASSWORD 'another'")
        self.follow(hint)
        self.service.ood("start", "shop")

    @follows("let that user own the")
    def test_hints_hand_over_the_database_and_a_table(self) -> None:
        self.psql("postgres", f"CREATE USER shop PASSWORD '{PASSWORD}'")
        self.psql("postgres", "CREATE DATABASE orders")
        self.add_site("CREATE TABLE IF NOT EXISTS carts (id serial)")
        self.cure("shop", "database-rights")
        self.service.ood("delete", "shop")
        self.psql("orders", "CREATE TABLE items (id serial)")
        self.add_site("INSERT INTO items DEFAULT VALUES")
        self.cure("shop", "database-rights")


class MariadbTests(ServerCase):
    """A server that ood doesn't manage."""

    if NO_MARIADB:
        skip = NO_MARIADB

    @follows("check the password", "create it: sudo mysql")
    def test_hints_create_the_user_and_then_the_database(self) -> None:
        server, client = system_server(), str(shutil.which("mariadb"))
        become = f"{shutil.which('setpriv')} --reuid={server.role}" if server_user() else ""
        connection = f"--no-defaults --socket={server.socket} --user={server.role}"
        self.sudo(f'shift; exec {become} {client} {connection} "$@"')
        port = (server.socket.parent.parent / "port").read_text()
        login = ("--host=127.0.0.1", f"--port={port}", "--user=hinted", f"--password={PASSWORD}")
        site = querying(client, "--no-defaults", *login, "hinted", "-e", "SELECT 1")
        self.add("shop", site, "--env", "DB_USER=hinted", "--env", "DB_NAME=hinted")
        self.addCleanup(
            self.administer, "mysql", "-e", "DROP USER hinted@localhost; DROP DATABASE hinted"
        )
        self.follow(self.hint("shop", "database-login"))
        self.cure("shop", "no-database")


class NewDatabaseTests(HintCase):
    """Sites that get a database of ood's own."""

    if NO_POSTGRES or (os.geteuid() == 0 and SYSTEMD.is_dir()):
        skip = NO_POSTGRES or THIS_MACHINES

    def add_site(self, name: str, error: str, package: str = "{}", then: str = "SELECT 1") -> None:
        """Add a site that throws a driver's error unless it has a database."""
        check = f"if (!process.env.DATABASE_URL) throw new Error({error!r});"
        server = querying(program_path("psql"), "-X", "$DATABASE_URL", "-c", then)["server.js"]
        self.add(name, {"package.json": package, "server.js": check + server})
        self.addCleanup(self.service.run, "delete", name, "--purge", "--yes")

    @follows(
        "{}: ood database add {app}",
        "to apply an SQL file",
    )
    def test_hints_add_a_database_and_its_tables(self) -> None:
        self.add_site("needy", "client password must be a string", '{"dependencies": {"pg": "8"}}')
        self.follow(self.hint("needy", "no-database"))
        self.add_site("refused", "connect ECONNREFUSED 127.0.0.1:5432")
        self.cure("refused", "refused")
        self.add_site("nameless", 'database "root" does not exist', then="SELECT * FROM notes")
        self.follow(self.hint("nameless", "no-database").replace("ood restart", "ood stop"))
        (schema := self.service.directory / "schema.sql").write_text("CREATE TABLE notes ()")
        hint = self.hint("nameless", "no-tables").replace("FILE", str(schema))
        self.follow(hint, after="to apply an SQL file")
        self.service.ood("start", "nameless")

    @follows("create it: echo 'CREATE SCHEMA")
    def test_hint_creates_a_missing_schema(self) -> None:
        self.add_site("area", "no database", then="CREATE TABLE IF NOT EXISTS shop.notes ()")
        self.service.ood("database", "add", "area", "postgres")
        self.cure("area", "database-schema")
