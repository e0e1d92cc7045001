"""Saving and restoring sites with databases in a real PostgreSQL."""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path
from typing import Any

from msgspec.structs import replace
from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import TestCase

from ood.databases import clients
from ood.databases.logins import url_of
from ood.databases.postgres import dump_program
from ood.databases.service import Databases
from ood.detect.databases.facts import DatabaseFacts, DatabaseNeed
from ood.errors import ConflictError, DataLossRiskError, OodError
from ood.model.logins import Login
from ood.snapshots.restoring import database_loads
from ood.system.process import RootProcess
from tests.snapshots.support import NEW, OLD, Machine
from tests.support.databases import NO_POSTGRES, postgres, psql


class PostgresSitesTests(TestCase):
    """All machines of a test share one server, since starting one takes a second."""

    skip = NO_POSTGRES or None
    timeout = 120

    def setUp(self) -> None:
        self.top = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.addCleanup(shutil.rmtree, self.top)
        self.top.chmod(0o711)
        self.engine = postgres(self)

    def machine(self, name: str) -> Machine:
        databases = Databases(
            self.top / f"{name}.json",
            self.top,
            lambda: {"postgres": lambda: self.engine},
            lambda: machine.store.document.apps,
        )
        machine = Machine(self.top / name, databases)
        return machine

    async def with_url(self, *names: str) -> tuple[Machine, Login]:
        """Return a machine whose apps all have one database by its URL."""
        machine, login = self.machine("only"), await self.engine.login("shop")
        await self.engine.create(login)
        await psql(login, "CREATE TABLE notes AS SELECT 'saved' AS text")
        for number, name in enumerate(names):
            machine.make(name, port=3001 + number)
            await machine.databases.keep(name, replace(login, external=True))
            await machine.sites.save(name, self.top / name)
        await psql(login, "UPDATE notes SET text = 'today'")
        return machine, login

    async def test_shared_database_is_restored_once_while_all_its_apps_are_paused(self) -> None:
        names = ("shop", "api")
        machine, login = await self.with_url(*names)
        running, load = [], self.engine.load

        async def watched(login: Login, directory: Path) -> None:
            running.append([machine.store.document.app(name).running for name in names])
            await load(login, directory)

        self.patch(self.engine, "load", watched)
        occasion = machine.sites.occasion("the restore", apps=names)
        for name in names:
            await machine.sites.load(name, self.top / name, occasion=occasion)
        self.assertEqual(await psql(login, "TABLE notes"), "saved\n")
        undone = await machine.sites.roll_back("shop", [(name, occasion.name) for name in names])
        self.assertEqual((await psql(login, "TABLE notes"), undone.notes), ("today\n", ()))
        self.assertEqual(running, [[False, False]] * 2)
        self.assertTrue(all(app.running for app in machine.store.document.apps.values()))

    async def test_failed_move_empties_only_a_database_that_it_has_filled(self) -> None:
        _, login = await self.with_url("shop")
        other = self.machine("other")

        async def move_and_fail() -> None:
            occasion = other.sites.occasion("the move")
            await other.sites.load("shop", self.top / "shop", occasion=occasion, moving=True)
            self.assertTrue(await self.engine.counts(login))
            await other.sites.unload("shop", occasion.name)

        await move_and_fail()
        self.assertEqual(await psql(login, "TABLE notes"), "today\n")
        await psql(login, "DROP TABLE notes")
        await move_and_fail()
        self.assertEqual(await self.engine.counts(login), {})

    async def test_move_back_and_its_undo_leave_a_database_elsewhere_alone(self) -> None:
        self.patch(database_loads, "LOCAL_HOSTS", frozenset())
        machine, login = await self.with_url("shop")
        occasion = machine.sites.occasion("the move")
        moved = await machine.sites.load("shop", self.top / "shop", occasion=occasion, moving=True)
        self.assertEqual((await psql(login, "TABLE notes"), moved.gaps), ("today\n", ()))
        await psql(login, "UPDATE notes SET text = 'later'")
        await machine.sites.unload("shop", occasion.name)
        self.assertEqual(await psql(login, "TABLE notes"), "later\n")

    async def test_move_back_does_not_overwrite_a_database_that_the_site_has_given_up(self) -> None:
        machine, _ = await self.with_url("shop")
        other = self.machine("other")
        other.make("shop")
        await other.databases.provide("shop", "postgres")
        await other.sites.save("shop", self.top / "leaving")
        checked = Deferred.fromCoroutine(machine.sites.rehearse("shop", self.top / "leaving"))
        error = await self.assertFailure(checked, ConflictError)
        self.assertIn("ood database remove shop postgres", error.hint)

    async def test_move_notices_another_server_at_the_same_address(self) -> None:
        self.patch(database_loads, "LOCAL_HOSTS", frozenset())
        await self.with_url("shop")
        other = self.machine("other")
        await other.sites.rehearse("shop", self.top / "shop")
        self.patch(self.engine, "server", lambda _: succeed("another"))
        checked = Deferred.fromCoroutine(other.sites.rehearse("shop", self.top / "shop"))
        self.assertIn("has tables", (await self.assertFailure(checked, ConflictError)).message)

    async def test_database_of_another_app_in_an_env_file_is_shared_and_not_restored(self) -> None:
        machine, login = await self.with_url("shop")
        machine.make("admin", port=3002)
        variables = f"DATABASE_URL={url_of('postgres', login)}\n"
        machine.write(machine.apps / "admin/releases" / OLD / ".env", variables)
        self.assertEqual(await machine.sites.sharing("shop", login), ["admin"])
        self.assertEqual(await machine.sites.save("admin", self.top / "admin"), ())
        (gap,) = (await machine.sites.load("admin", self.top / "admin")).gaps
        self.assertIn("saved only with shop", gap.text)
        both = machine.sites.occasion("the restore", apps=("shop", "admin"))
        restored = await machine.sites.load("admin", self.top / "admin", occasion=both)
        self.assertEqual(restored.gaps, ())

    async def with_borrower(self) -> tuple[Machine, Login]:
        """Return a machine where ``admin`` has the database of ``shop`` in its ``.env``."""
        machine = self.machine("only")
        machine.make("shop")
        machine.make("admin", port=3002)
        login = await machine.databases.provide("shop", "postgres")
        variables = f"DATABASE_URL={url_of('postgres', login)}\n"
        machine.write(machine.apps / "admin/releases" / OLD / ".env", variables)
        for name in ("shop", "admin"):
            await machine.sites.save(name, self.top / name)
        return machine, login

    async def test_app_with_the_database_in_an_env_file_is_asked_about_and_paused(self) -> None:
        machine, _ = await self.with_borrower()
        asked = Deferred.fromCoroutine(machine.sites.load("shop", self.top / "shop"))
        self.assertIn("with admin", (await self.assertFailure(asked, DataLossRiskError)).message)
        running, switch = [], self.engine.switch

        def watched(login: Login, *, keep_old: bool) -> Any:
            running.append(machine.store.document.app("admin").running)
            return switch(login, keep_old=keep_old)

        self.patch(self.engine, "switch", watched)
        restored = await machine.sites.load("shop", self.top / "shop", overwrite=True)
        self.assertEqual((running, restored.gaps), ([False], ()))
        self.assertTrue(machine.store.document.app("admin").running)

    async def test_copy_before_an_update_names_the_database_of_another_app(self) -> None:
        machine, _ = await self.with_borrower()
        for apps, lacking in ((("admin",), 1), (("shop", "admin"), 0)):
            copy = await machine.sites.take("admin", machine.sites.occasion("it", apps=apps))
            self.assertEqual(["only with shop" in gap.text for gap in copy.gaps], [True] * lacking)

    async def test_undone_removal_names_the_app_with_the_old_password(self) -> None:
        machine, _ = await self.with_borrower()
        kept = await machine.sites.snapshot_database("shop", "postgres")
        await machine.databases.remove("shop", "postgres")
        (gap,) = (await machine.sites.roll_back("shop", [("shop", kept.copy)])).gaps
        self.assertEqual(gap.app, "admin")
        self.assertIn("new password", gap.text)

    async def test_restore_of_both_on_a_new_machine_names_the_old_password(self) -> None:
        machine, _ = await self.with_borrower()
        await machine.databases.remove("shop")
        for names in (("shop", "admin"), ("admin", "shop")):
            new = self.machine(f"{names[0]}-first")
            both = new.sites.occasion("the restore", apps=names)
            done = [await new.sites.load(name, self.top / name, occasion=both) for name in names]
            (gap,) = {gap for restored in done for gap in restored.gaps}
            self.assertEqual(gap.app, "admin")
            await new.databases.remove("shop")

    async def test_database_of_a_stranger_does_not_hide_an_unsaved_one(self) -> None:
        machine, _ = await self.with_url("shop")
        needs = (DatabaseNeed("mariadb", "package.json"),)
        machine.facts = replace(machine.facts, databases=DatabaseFacts(needs=needs))
        for name, site, expected in (("wiki", None, 1), ("front", "shop", 0)):
            machine.make(name, port=3002 + expected, part_of=site)
            self.assertEqual(len(await machine.sites.gaps(name)), expected, name)

    async def test_load_that_is_cut_off_at_its_commit_is_undone(self) -> None:
        machine, login = await self.with_url("shop")
        (self.top / "dump").mkdir()
        # ANALYZE follows the commit. It waits here, so that the loader can be ended meanwhile.
        (self.top / "dump" / self.engine.file).write_text(
            "CREATE FUNCTION slow(int) RETURNS int IMMUTABLE LANGUAGE sql AS $$ SELECT 1 FROM "
            "pg_catalog.pg_sleep((current_query() LIKE 'ANALYZE%')::int * 600) $$;"
            "CREATE TABLE other AS SELECT 1 AS id; CREATE INDEX ON other (slow(id));"
        )
        processes, spawn = [], clients.spawn

        def noted(
            reactor: Any, process: RootProcess, command: Any, *more: Any, **named: Any
        ) -> None:
            if dump_program.__name__ in " ".join(command.argv):
                processes.append(process)
            spawn(reactor, process, command, *more, **named)

        self.patch(clients, "spawn", noted)
        loading = Deferred.fromCoroutine(
            machine.sites.load_dump("shop", "postgres", self.top / "dump")
        )
        sleeping = "FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
        while not await psql(login, f"SELECT pid {sleeping}"):
            self.assertNoResult(loading)
        processes[-1].transport.signalProcess("KILL")
        await psql(login, f"SELECT pg_terminate_backend(pid) {sleeping}")
        await self.assertFailure(loading, OodError)
        self.assertEqual(await psql(login, "TABLE notes"), "today\n")

    async def test_rows_are_restored_here_and_elsewhere(self) -> None:
        """Rows are restored, both in place and into a new database on another machine."""
        top, engine, machine = self.top, self.engine, self.machine
        first = machine("first")
        first.make()
        login = await first.databases.provide("shop", "postgres")
        await psql(login, "CREATE TABLE notes (text text); INSERT INTO notes VALUES ('one')")
        await first.sites.save("shop", top / "saved")
        await first.sites.check(top / "saved")
        await psql(login, "INSERT INTO notes VALUES ('two'); CREATE TABLE more (text text)")
        first.make(release=NEW)
        await first.sites.load("shop", top / "saved")
        self.assertEqual(await engine.counts(login), {"notes": 1})

        second = machine("second")
        await second.sites.load("shop", top / "saved")
        (other,) = second.databases.of("shop")
        self.assertNotEqual(other.database, login.database)
        self.assertEqual(await engine.counts(other), {"notes": 1})

        # An external database may be newer than its dump, so it is not overwritten.
        external = replace(login, external=True)
        third, fourth = machine("third"), machine("fourth")
        third.make()
        await third.databases.keep("shop", external)
        await third.sites.save("shop", top / "external")
        await psql(login, "INSERT INTO notes VALUES ('newer')")
        await fourth.sites.load("shop", top / "external")
        self.assertEqual(fourth.databases.of("shop"), [external])
        self.assertEqual(await engine.counts(login), {"notes": 2})

        (kept,) = first.sites.list_snapshots("shop")
        await first.sites.roll_back("shop", [("shop", kept.name)])
        self.assertEqual(await engine.counts(login), {"more": 0, "notes": 2})
        (top / "saved/databases/0" / engine.file).write_bytes(b"SELECT 1;")
        await self.assertFailure(
            Deferred.fromCoroutine(second.sites.check(top / "saved")), OodError
        )
