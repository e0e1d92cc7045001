"""Saving and restoring sites with databases in a real PostgreSQL."""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path

from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.trial.unittest import TestCase

from ood.data.databases import Databases
from ood.errors import OodError
from tests.data.support import NEW, Machine
from tests.support.databases import NO_POSTGRES, postgres, psql


class PostgresSitesTests(TestCase):
    """All machines and steps share one server, since starting one takes a second."""

    skip = NO_POSTGRES or None
    timeout = 120

    async def test_rows_are_restored_here_and_elsewhere(self) -> None:
        """Rows are restored, both in place and into a new database on another machine."""
        top = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.addCleanup(shutil.rmtree, top)
        top.chmod(0o711)
        engine = postgres(self)

        def machine(name: str) -> Machine:
            databases = Databases(top / f"{name}.json", top, lambda: {"postgres": lambda: engine})
            return Machine(top / name, databases)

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

        (kept,) = first.sites.copies("shop")
        await first.sites.take_back("shop", [("shop", kept.name)])
        self.assertEqual(await engine.counts(login), {"more": 0, "notes": 2})
        (top / "saved/databases/0" / engine.file).write_bytes(b"SELECT 1;")
        await self.assertFailure(
            Deferred.fromCoroutine(second.sites.check(top / "saved")), OodError
        )
