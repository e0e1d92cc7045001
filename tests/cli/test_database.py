"""``ood database``, and the database prompt of ``ood init``."""

from __future__ import annotations

import json
import os
from itertools import product
from pathlib import Path
from typing import Any
from unittest import mock

from treq.testing import StubTreq
from zope.interface import implementer

from ood.api.site import Api
from ood.common import userfiles
from ood.errors import DataLossRiskError, MissingPackagesError, OodError
from ood.interfaces.data import IDatabaseAdmin
from ood.model.data.snapshots import ReplacementResult
from ood.model.logins import ClientProgram, Database, DumpFile
from ood.testing.cluster import HERE, OTHER
from tests.cli.support import TOKEN, PackageCase, piped
from tests.support.apt import APT_INSTALL


@implementer(IDatabaseAdmin)
class MemoryDatabaseAdmin:
    """An in-memory database admin.

    :ivar failures: errors for the next calls of ``add`` to raise.
    """

    def __init__(self) -> None:
        self.kept: list[Database] = []
        self.is_unsafe = False
        self.script = "cat /proc/self/fd/3"
        self.urls: list[str] = []
        self.failures: list[OodError] = []

    def databases(self) -> list[Database]:
        return self.kept

    async def connections(self) -> list[object]:
        return []

    async def add(self, app: str, engine: str | None, url: str | None) -> Database:
        if self.failures:
            raise self.failures.pop()
        self.urls += [] if url is None else [url]
        made = {"engine": engine or "postgres", "title": "PostgreSQL", "database": "shop"}
        told = ("DATABASE_URL",)
        self.kept.append(
            Database(app=app, host="127.0.0.1", port=5432, user="shop", variables=told, **made)
        )
        return self.kept[-1]

    async def remove(self, app: str, engine: str, *, overwrite: bool = False) -> ReplacementResult:
        self.kept = [one for one in self.kept if (one.app, one.engine) != (app, engine)]
        return ReplacementResult()

    async def program(self, app: str, engine: str, *, dumps: bool) -> ClientProgram:
        return ClientProgram(arguments=("sh", "-c", self.script), secret=f"{engine} {dumps}")

    async def size(self, app: str, engine: str) -> int:
        raise NotImplementedError

    async def dump(self, app: str, engine: str, path: Path) -> DumpFile:
        raise NotImplementedError

    async def load(
        self, app: str, engine: str, path: str, *, overwrite: bool = False
    ) -> ReplacementResult:
        assert userfiles.read_file(path, -1) == b"a dump"
        if self.is_unsafe and not overwrite:
            raise DataLossRiskError("there is no way back")
        return ReplacementResult(undo="ood rollback shop.example --snapshot 1")


class AdminCase(PackageCase):
    def setUp(self) -> None:
        super().setUp()
        self.admin = MemoryDatabaseAdmin()
        self.stub = StubTreq(Api(self.controller, TOKEN, databases=self.admin).root)


class ClusterTests(AdminCase):
    def test_sites_whose_database_goes_with_a_machine_are_named(self) -> None:
        api = Api(self.controller, TOKEN, databases=self.admin, cluster=self.cluster)
        self.stub = StubTreq(api.root)
        self.cluster.machines = (HERE, OTHER, type(OTHER)(name="server3", address="10.0.0.3"))
        place = {
            "engine": "postgres",
            "title": "",
            "database": "",
            "host": "",
            "port": 1,
            "user": "",
        }
        self.admin.kept = [
            Database(app="a", **place),
            Database(app="b", machine="server3", **place),
        ]
        removed = " ".join(self.ood("cluster", "remove", "server3").out.split())
        self.assertIn("ood restore b --machine server3", removed)
        self.assertNotIn("restore a", removed)
        self.assertIn("\na: the database is here", self.ood("cluster", "leave").out)


class DatabaseTests(AdminCase):
    def test_missing_package_is_installed_and_the_request_retried(self) -> None:
        """The first package that apt knows is installed, and the request is retried."""
        self.program("apt-cache", 'test "$2" = redis-server')
        self.program("apt-get")
        self.program("systemctl")
        names = ("valkey-server", "redis-server")
        self.admin.failures.append(MissingPackagesError("Redis", names))
        added = self.ood("database", "add", "shop.example", "redis")
        self.assertEqual(added.status, 0, added.err)
        self.assertIn("DATABASE_URL", added.out)
        self.assertIn(f"{APT_INSTALL} redis-server", self.called.read_text().splitlines())

    def test_url_can_be_read_from_stdin(self) -> None:
        """The URL can be read from stdin, which hides it from other users."""
        url = "postgres://me:secret@db.example/shop"
        with mock.patch("sys.stdin", piped(f"{url}\n")):
            self.ood("database", "add", "shop.example", "--url", "-")
        self.assertEqual(self.admin.urls, [url])
        self.assertEqual(self.ood("database", "add", "shop.example").status, 2)

    def add_from(self, content: bytes) -> Any:
        path = Path(self.mktemp())
        path.write_bytes(content)
        return self.ood("database", "add", "shop.example", "--url-file", str(path))

    def test_url_is_found_in_files_as_people_have_them(self) -> None:
        url = "postgres://me:secret@db.example/shop?sslmode=require"
        texts = (
            f"\n  {url} \r\n",
            f"# production\n'{url}'",
            f'DATABASE_URL="{url}"',
            f"export SHOP_DB='{url}' # ours\r\nSITE=https://shop.example\r\n",
            f"REDIS_URL=redis://localhost\nDATABASE_URL={url}\n",
        )
        for text, encoding in product(texts, ("utf-8", "utf-8-sig", "utf-16")):
            self.assertEqual(self.add_from(text.encode(encoding)).status, 0, text)
            self.assertEqual(self.admin.urls.pop(), url)

    def test_file_without_exactly_one_url_is_refused_and_not_shown(self) -> None:
        texts = {
            "A=mysql://a:secret@a/a\nB=redis://:secret@b": "several URLs, in A and B",
            "mysql://a:secret@a/a\nmysql://b:secret@b/b": "several URLs",
            "PASSWORD=secret": "no URL",
            "": "no URL",
        }
        for text, cause in texts.items():
            error = self.add_from(text.encode()).err
            self.assertIn(cause, error)
            self.assertNotIn("secret", error)

    def test_failed_dump_leaves_all_files_alone(self) -> None:
        self.ood("database", "add", "shop.example", "postgres")
        directory = Path(self.mktemp())
        directory.mkdir()
        files = {"shop.dump": "yesterday's", "shop.dump.new": "unrelated"}
        for name, text in files.items():
            (directory / name).write_text(text)
        for self.admin.script in ("echo half; exit 1", "true"):
            failed = self.ood("database", "dump", "shop.example", str(directory / "shop.dump"))
            self.assertEqual((failed.status, failed.out), (1, ""))
            self.assertEqual({path.name: path.read_text() for path in directory.iterdir()}, files)

    def test_write_error_that_the_client_overlooks_fails_the_dump(self) -> None:
        self.ood("database", "add", "shop.example", "postgres")
        self.admin.script = "echo rows || true"
        failed = self.ood("database", "dump", "shop.example", "/dev/full")
        self.assertEqual(failed.status, 1)
        self.assertIn("No space left", failed.err)

    def test_load_without_a_way_back_needs_its_own_flag(self) -> None:
        self.ood("database", "add", "shop.example", "postgres")
        self.admin.is_unsafe = True
        path = Path(self.mktemp())
        path.write_text("a dump")
        loading = ("database", "load", "shop.example", str(path), "--yes")
        self.assertIn("--overwrite", self.ood(*loading).err)
        self.assertIn("To undo that: ood rollback", self.ood(*loading, "--overwrite").out)

    def test_dump_and_load(self) -> None:
        """``dump`` passes the secret by descriptor. ``load`` needs --yes and accepts stdin."""
        self.patch_environment("PATH", "/usr/bin:/bin")
        path = Path(self.mktemp())
        self.assertIn("has no database", self.ood("database", "dump", "shop.example", "x").err)
        self.ood("database", "add", "shop.example", "postgres")
        dumped = self.ood("database", "dump", "shop.example", str(path))
        self.assertEqual((dumped.status, path.read_text()), (0, "postgres True"), dumped.err)
        path.write_text("a dump")
        self.assertIn("--yes", self.ood("database", "load", "shop.example", str(path)).err)
        loaded = self.ood("database", "load", "shop.example", str(path), "--yes")
        self.assertEqual(loaded.status, 0, loaded.err)
        with mock.patch("sys.stdin", piped("a dump")):
            self.assertEqual(self.ood("database", "load", "shop.example", "-", "--yes").status, 0)
        self.ood("database", "remove", "shop.example", "--yes")
        self.assertEqual(self.admin.kept, [])

    def test_file_that_is_a_pipe_is_used_and_not_replaced(self) -> None:
        """A FILE that is a pipe, as with ``<(zcat dump.gz)``, is used as one and not replaced."""
        self.patch_environment("PATH", "/usr/bin:/bin")
        self.ood("database", "add", "shop.example", "postgres")
        fifo = Path(self.mktemp())
        os.mkfifo(fifo)
        with open(os.open(fifo, os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
            dumped = self.ood("database", "dump", "shop.example", str(fifo))
            self.assertEqual((dumped.status, reader.read()), (0, b"postgres True"), dumped.err)
        self.assertTrue(fifo.is_fifo())
        reading, writing = os.pipe()
        self.addCleanup(os.close, reading)
        os.write(writing, b"a dump")
        os.close(writing)
        loaded = self.ood("database", "load", "shop.example", f"/dev/fd/{reading}", "--yes")
        self.assertEqual(loaded.status, 0, loaded.err)


class InitTests(AdminCase):
    """``ood init`` for an existing directory whose app needs PostgreSQL."""

    def setUp(self) -> None:
        super().setUp()
        self.site = Path(self.mktemp()).absolute()
        self.site.mkdir()
        (self.site / "server.js").touch()
        (self.site / "package.json").write_text(json.dumps({"dependencies": {"pg": "8"}}))

    def init(self, *options: str) -> str:
        result = self.ood("init", "wiki", "--cwd", str(self.site), "--yes", *options)
        self.assertEqual(result.status, 0, result.err)
        return result.out

    def test_command_to_add_a_database_is_printed_without_a_terminal(self) -> None:
        """Without a terminal there is no prompt, and the command to add a database is printed."""
        self.assertIn("ood database add wiki postgres", self.init())
        self.assertEqual(self.admin.kept, [])
        self.assertIn("PostgreSQL", self.init("--database", "postgres"))
        self.assertEqual(len(self.admin.kept), 1)

    def test_user_is_prompted_once_on_a_terminal(self) -> None:
        with (
            mock.patch("ood.cli.data.database.is_interactive", return_value=True),
            mock.patch("click.prompt", return_value="1") as asked,
        ):
            self.init()
        self.assertEqual(asked.call_count, 1)
        self.assertEqual([one.engine for one in self.admin.kept], ["postgres"])

    def test_no_database_is_offered_if_one_is_set_or_declined(self) -> None:
        """No database is offered if DATABASE_URL is set or ``--database none`` is given."""
        self.assertNotIn("ood database", self.init("--env", "DATABASE_URL=mine"))
        self.ood("delete", "wiki")
        self.assertNotIn("ood database", self.init("--database", "none"))
        self.assertEqual(self.admin.kept, [])
