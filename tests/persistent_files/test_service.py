"""App data across releases, and app users, tested with real files and commands."""

from __future__ import annotations

import errno
import os
import pwd
import shutil
import signal
import sqlite3
import subprocess
import tempfile
from pathlib import Path
from unittest import mock, skipUnless

import msgspec
from twisted.internet import reactor
from twisted.internet.defer import maybeDeferred
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import TestCase
from zope.interface.verify import verifyObject

from ood.common.clock import MonotonicClock
from ood.errors import ReleaseError, WorkerError
from ood.interfaces import IAppData
from ood.model.document import App
from ood.persistent_files.core.file_changes import SIBLINGS_MAX
from ood.system.usertree import change_owner
from tests.deploy.test_releases import run
from tests.support.app_data import make_app_data


class AppDataCase(TestCase):
    """An app with two releases."""

    def setUp(self) -> None:
        self.apps = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp")) / "apps"
        self.apps.parent.chmod(0o755)
        self.addCleanup(shutil.rmtree, self.apps.parent)
        self.keeper = make_app_data(reactor, MonotonicClock(reactor), self.apps, maybeDeferred)
        self.app = App(port=3001, source="/srv/site", release="20260102-030405-0001")
        self.next = msgspec.structs.replace(self.app, release="20260102-030405-0002")
        self.data = self.apps / "shop/data"

    def release(self, app: App, *files: str) -> Path:
        directory = self.apps / "shop/releases" / str(app.release)
        for name in files:
            path = directory / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"from {app.release}")
        return directory


class DataTests(AppDataCase):
    """The data directory and the releases' links into it."""

    def test_app_data_interface_is_provided(self) -> None:
        verifyObject(IAppData, self.keeper)

    @run
    async def test_member_without_the_apps_user_has_nothing_to_gather(self) -> None:
        self.release(self.app, "server.js")
        elsewhere = msgspec.structs.replace(self.app, user="ood-elsewhere")
        self.assertEqual(await self.keeper.gather("shop", elsewhere), [])

    @run
    async def test_second_release_sees_the_files_of_the_first(self) -> None:
        """The second release sees the first one's files, and both can write there."""
        first = self.release(self.app, "server.js", "db.json", "public/logo.png")
        await self.keeper.share("shop", self.app, None)
        (first / "uploads").mkdir()
        (first / "uploads/a.png").write_text("a")
        (first / "db.json").write_text("written by the app")
        wrote = await self.keeper.written("shop", self.app)
        self.assertEqual(wrote.persistent, ("db.json", "uploads"))

        second = self.release(self.next, "server.js", "db.json", "public/logo.png")
        wanted = msgspec.structs.replace(self.next, shared=wrote.persistent)
        await self.keeper.share("shop", wanted, self.app)
        self.assertEqual((second / "db.json").read_text(), "written by the app")
        (first / "uploads/b.png").write_text("b")
        self.assertEqual(sorted(os.listdir(second / "uploads")), ["a.png", "b.png"])
        self.assertEqual(os.readlink(second / "uploads"), "../../data/uploads")
        self.assertEqual((await self.keeper.written("shop", wanted)).persistent, ("db.json",))

    @run
    async def test_beside_its_directory(self) -> None:
        """Files that a monorepo package writes outside its own directory are kept too."""
        app = msgspec.structs.replace(self.app, directory="src")
        first = self.release(app, "package.json", "src/server.js", "var/.gitignore")
        await self.keeper.share("shop", app, None)
        (first / "var/pads.db").write_text("1")
        for number in (2, 3):
            new = msgspec.structs.replace(app, release=f"20260102-030405-000{number}")
            release = self.release(new, "package.json", "src/server.js", "var/.gitignore")
            await self.keeper.share("shop", new, app)
            self.assertEqual((release / "var/pads.db").read_text(), str(number - 1))
            (release / "var/pads.db").write_text(str(number))
            self.assertEqual((first / "var/pads.db").read_text(), str(number))
            self.assertFalse((release / "package.json").is_symlink())
            app = new
        self.assertEqual((await self.keeper.written("shop", app)).persistent, ())

    @run
    async def test_alone_beside_its_directory(self) -> None:
        """A file outside the package's directory is kept even if the release shipped none there."""
        app = msgspec.structs.replace(self.app, directory="src")
        first = self.release(app, "src/server.js")
        await self.keeper.share("shop", app, None)
        (first / "key").write_text("1")
        new = msgspec.structs.replace(app, release=self.next.release)
        release = self.release(new, "src/server.js")
        await self.keeper.share("shop", new, app)
        self.assertEqual((release / "key").read_text(), "1")

    @run
    async def test_first_is_missing(self) -> None:
        """Sharing works on a machine that never had the previous release."""
        second = self.release(self.next, "server.js")
        self.assertEqual((await self.keeper.written("shop", self.app)).persistent, ())
        wanted = msgspec.structs.replace(self.next, shared=("uploads",))
        await self.keeper.share("shop", wanted, self.app)
        self.assertEqual(os.listdir(second / "uploads"), [])

    @run
    async def test_replaced_by_the_app(self) -> None:
        """A shared file is not lost when the app renames a new file over its link."""
        first = self.release(self.app, "db.json")
        shared = msgspec.structs.replace(self.app, shared=("db.json",))
        await self.keeper.share("shop", shared, None)
        (first / "new").write_text("newest")
        (first / "new").replace(first / "db.json")
        second = self.release(self.next, "db.json")
        await self.keeper.share(
            "shop", msgspec.structs.replace(self.next, shared=("db.json",)), shared
        )
        self.assertEqual((second / "db.json").read_text(), "newest")

    @run
    async def test_open_database_stays_intact_across_releases(self) -> None:
        """An open database stays intact, and both releases see each other's writes."""
        first = self.release(self.app, "server.js")
        await self.keeper.share("shop", self.app, None)
        old = sqlite3.connect(first / "site.db", isolation_level=None)
        self.addCleanup(old.close)
        old.execute("pragma journal_mode = wal")
        old.execute("create table t (x)")
        wrote = await self.keeper.written("shop", self.app)
        self.assertEqual(wrote.persistent, ("site.db",))
        second = self.release(self.next, "server.js")
        wanted = msgspec.structs.replace(self.next, shared=wrote.persistent)
        await self.keeper.share("shop", wanted, self.app)
        new = sqlite3.connect(second / "site.db", isolation_level=None)
        self.addCleanup(new.close)
        old.execute("insert into t values (1)")
        new.execute("insert into t values (2)")
        for one in (old, new):
            self.assertEqual(one.execute("select count(*) from t").fetchone(), (2,))
            self.assertEqual(one.execute("pragma integrity_check").fetchone(), ("ok",))

    @run
    async def test_not_there_yet(self) -> None:
        """A missing shared directory is created; a missing file is left to the app."""
        first = self.release(self.app, "server.js")
        shared = ("uploads", "data.db", "var/spool.d/")
        await self.keeper.share("shop", msgspec.structs.replace(self.app, shared=shared), None)
        (first / "data.db").write_text("x")
        self.assertEqual((self.data / "data.db").read_text(), "x")
        for name in ("uploads", "var/spool.d"):
            self.assertTrue((first / name).is_dir(), name)

    @run
    async def test_directory_of_shared_paths(self) -> None:
        """Shared paths keep their content when the directory above them becomes shared."""
        first = self.release(self.app, "var/db.json", "var/pictures/a.png", "var/seed.json")
        inner = ("var/db.json", "var/pictures", "var/later.db")
        await self.keeper.share("shop", msgspec.structs.replace(self.app, shared=inner), None)
        (first / "var/db.json").write_text("orders")
        second = self.release(self.next, "server.js")
        wanted = msgspec.structs.replace(self.next, shared=("var",))
        await self.keeper.share("shop", wanted, self.app)
        for release in (first, second):
            self.assertEqual((release / "var/db.json").read_text(), "orders")
            self.assertEqual(os.listdir(release / "var/pictures"), ["a.png"])
        self.assertEqual(
            sorted(os.listdir(self.data / "var")), ["db.json", "pictures", "seed.json"]
        )

    def upload_many(self, directory: Path) -> list[str]:
        """Write more files than are shared one by one; return their names."""
        names = [f"{number}.png" for number in range(SIBLINGS_MAX + 1)]
        for name in names:
            (directory / name).write_text(name)
        return names

    @run
    async def test_many_in_a_shared_directory(self) -> None:
        """Uploads needn't be brought along if their directory is shared, or they are gone."""
        first = self.release(self.app, "img/logo.svg", "old/logo.svg")
        await self.keeper.share("shop", self.app, None)
        names = self.upload_many(first / "img")
        self.upload_many(first / "old")
        (first / "old/0.png").unlink()
        second = self.release(self.next, "server.js")
        wanted = msgspec.structs.replace(self.next, shared=("img",))
        await self.keeper.share("shop", wanted, self.app)
        self.assertCountEqual(os.listdir(second / "img"), [*names, "logo.svg"])
        self.assertCountEqual(os.listdir(second / "old"), names[1:])

    @run
    async def test_many_beside_its_directory(self) -> None:
        """Uploads among the sources of another package are brought along."""
        app = msgspec.structs.replace(self.app, directory="api")
        first = self.release(app, "api/server.js", "web/logo.svg")
        await self.keeper.share("shop", app, None)
        names = self.upload_many(first / "web")
        new = msgspec.structs.replace(app, release=self.next.release)
        second = self.release(new, "api/server.js", "web/logo.svg")
        await self.keeper.share("shop", new, app)
        self.assertCountEqual(os.listdir(second / "web"), [*names, "logo.svg"])

    @run
    async def test_names_that_are_no_text(self) -> None:
        """Sources and written files may have any name, although settings hold only text."""
        app = msgspec.structs.replace(self.app, directory="api")
        self.release(app, "api/server.js", "api/caf\udce9.txt")
        await self.keeper.share("shop", app, None)
        names = ("api/men\udcfc.pdf", "api/two\nlines/a.png", "K\udcf6ln.db")
        self.release(app, *names)
        wrote = await self.keeper.written("shop", app)
        self.assertEqual(wrote.persistent, ())
        new = msgspec.structs.replace(app, release=self.next.release)
        second = self.release(new, "api/server.js")
        await self.keeper.share("shop", new, app)
        self.assertEqual([name for name in names if not (second / name).is_file()], [])
        self.assertFalse((second / "api/caf\udce9.txt").exists())

    @run
    async def test_links_lead_nowhere(self) -> None:
        """A symlink in a shared path can't make ood change files outside the app."""
        outside = self.apps.parent / "outside"
        outside.mkdir()
        (outside / "secret").write_text("s")
        first = self.release(self.app, "server.js")
        (first / "var").symlink_to(outside)
        shared = msgspec.structs.replace(self.app, shared=("var/secret",))
        with self.assertRaises(ReleaseError):
            await self.keeper.share("shop", shared, None)
        self.assertEqual(os.listdir(outside), ["secret"])
        self.assertFalse((outside / "secret").is_symlink())


@skipUnless(os.geteuid() == 0, "only root can create users")
class UserTests(AppDataCase):
    """System users for apps."""

    @run
    async def test_made_and_removed(self) -> None:
        """The app's user can't log in, owns the data, is reused, and goes with its app."""
        app = f"t{os.getpid()}.example"
        user = await self.keeper.make_user(app)
        self.addCleanup(lambda: self.keeper.remove_user(app, user))
        entry = pwd.getpwnam(user)
        self.assertEqual(user, f"ood-t{os.getpid()}")
        self.assertIn(entry.pw_shell, ("/usr/sbin/nologin", "/sbin/nologin", "/bin/false"))
        self.assertEqual(await self.keeper.make_user(app), user)
        await self.keeper.prepare(app, msgspec.structs.replace(self.app, user=user))
        self.assertEqual(Path(entry.pw_dir).stat().st_uid, entry.pw_uid)

        other = await self.keeper.make_user(f"t{os.getpid()}.test")
        self.assertEqual(other, f"ood-t{os.getpid()}-test")
        await self.keeper.remove_user(app, other)  # belongs to another app
        self.assertTrue(pwd.getpwnam(other))
        left = subprocess.Popen(["sleep", "999"], user=other, env={})
        self.addCleanup(left.kill)
        ended = deferToThread(left.wait)
        await self.keeper.remove_user(f"t{os.getpid()}.test", other)
        self.assertEqual(await ended, -signal.SIGKILL)
        await self.keeper.remove_user(app, user)
        for name in (user, other):
            self.assertRaises(KeyError, pwd.getpwnam, name)

    @run
    async def test_restored_app_gets_its_user_and_file_ownership_back(self) -> None:
        """A restored app gets its missing user recreated and its files chowned."""
        name, user = f"r{os.getpid()}", f"ood-r{os.getpid()}"
        app = msgspec.structs.replace(self.app, user=user)
        self.addCleanup(lambda: self.keeper.remove_user(name, user))
        release = self.apps / name / "releases" / str(app.release)
        for directory in (release, self.apps / name / "data"):
            directory.mkdir(parents=True)
            (directory / "db.json").touch()
            for path in (directory, directory / "db.json"):
                os.chown(path, 12345, 12345)
        await self.keeper.settle(name, app)
        uid = pwd.getpwnam(user).pw_uid
        for path in (release, release / "db.json", self.apps / name / "data/db.json"):
            self.assertEqual(path.stat().st_uid, uid, path)
        await self.keeper.settle(name, msgspec.structs.replace(app, user="nobody-has-this"))

    @run
    async def test_new_user_owns_the_files_and_the_old_group_is_kept(self) -> None:
        """During a change of user, the new user owns the files and the old one's group is kept."""
        app = msgspec.structs.replace(self.app, user="nobody")
        release, nobody = self.release(app, "server.js"), pwd.getpwnam("nobody")
        for path in (release, release / "server.js"):
            os.chown(path, 12345, 12346)

        def owner() -> tuple[int, int]:
            (found,) = {
                (one.stat().st_uid, one.stat().st_gid) for one in (release, *release.iterdir())
            }
            return found

        self.assertEqual(await self.keeper.lend("shop", app), 12345)
        self.assertEqual(owner(), (nobody.pw_uid, 12346))
        await self.keeper.take_back("shop", 12345)
        self.assertEqual(owner(), (12345, 12346))
        await self.keeper.settle("shop", app)
        self.assertEqual(owner(), (nobody.pw_uid, nobody.pw_gid))
        self.assertIsNone(await self.keeper.lend("shop", app))

    def test_changing_while_given(self) -> None:
        """A change of owner tolerates vanishing files, and an interrupted one is resumed."""
        release = self.release(self.app, "a/1.tmp", "a/2.tmp", "b/db.json", "c/db.json")
        chown = os.chown

        def over_quota(path: str, uid: int, gid: int) -> None:
            real = Path(path).resolve()
            if real.name == "db.json":
                raise OSError(errno.EDQUOT, "over quota")
            chown(path, uid, gid)

        def vanishing(path: str, uid: int, gid: int) -> None:
            if Path(path).resolve().suffix == ".tmp":
                for temporary in release.glob("a/*.tmp"):
                    temporary.unlink()
            chown(path, uid, gid)

        with mock.patch.object(os, "chown", over_quota), self.assertRaises(OSError):
            change_owner(release, 12345)
        for temporary in release.glob("a/*.tmp"):
            chown(temporary, 0, 0)
        with mock.patch.object(os, "chown", vanishing):
            change_owner(release, 12345)
        self.assertEqual({path.stat().st_uid for path in (release, *release.rglob("*"))}, {12345})

    @run
    async def test_failure_to_create_the_user_is_reported_with_a_hint(self) -> None:
        keeper = make_app_data(reactor, MonotonicClock(reactor), Path("/no:colon"), maybeDeferred)
        with self.assertRaises(WorkerError) as caught:
            await keeper.make_user(f"u{os.getpid()}.example")
        self.assertIn("--user USER", caught.exception.hint)
