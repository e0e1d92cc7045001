"""Saving, restoring and verifying sites, on real files."""

from __future__ import annotations

import errno
import json
import os
import shutil
import tempfile
from collections.abc import Callable, Coroutine, Iterable, Mapping
from pathlib import Path
from threading import Event
from typing import Any

import msgspec
from msgspec.structs import replace
from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from ood.databases.redis.engine import RedisEngine
from ood.deploy.releases.steps import Progress
from ood.errors import DataLossRiskError, InvalidError, UnavailableError
from ood.events.consent import with_nothing_to_lose
from ood.interfaces.data import IAppArchives
from ood.model.apps.types import PROXY, WORKER
from ood.model.conflicts import check_change
from ood.model.data.persistent_files import STAGING
from ood.model.deployment.release import DeployOrder
from ood.model.document import App
from ood.model.http.rules import Route
from ood.model.http.upstreams import UPSTREAMS
from ood.model.schema.checks import read_document
from ood.persistent_files import records
from ood.snapshots.copying import tree_jobs
from ood.snapshots.copying.tree_copier import NoRoomError
from ood.snapshots.replaceable_directory import ReplaceableDirectory
from ood.snapshots.restoring import planner
from ood.snapshots.restoring.data_replacer import HELD
from ood.snapshots.restoring.recovery import RETRY_SECONDS
from ood.snapshots.restoring.restore_checks import DamagedSavedAppError
from ood.snapshots.saved_app import SavedAppDirectory
from ood.system import live_copy
from ood.system.accounts import find_account
from tests.snapshots.support import NEW, OLD, LineDatabases, LineEngine, Machine
from tests.support.forks import fork_helpers


class SiteDataCase(SynchronousTestCase):
    def setUp(self) -> None:
        fork_helpers(self)
        self.top = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.addCleanup(shutil.rmtree, self.top)
        self.top.chmod(0o711)
        self.machine = Machine(self.top / "home")
        self.machine.make()
        self.saved = self.top / "saved"

    def save(self) -> None:
        self.done(self.machine.sites.save("shop", self.saved))

    def done(self, work: Coroutine[Any, Any, Any]) -> Any:
        return self.successResultOf(Deferred.fromCoroutine(work))

    def refused(self, work: Coroutine[Any, Any, Any], kind: type[Exception]) -> str:
        """Assert that ``work`` fails; return the error's text."""
        return str(self.failureResultOf(Deferred.fromCoroutine(work), kind).value)

    async def keep(self) -> None:
        sites = self.machine.sites
        await sites.take("shop", sites.occasion("the update"))

    def ruin(self) -> None:
        """Deploy a new release that changes code, files and databases."""
        machine, data = self.machine, self.machine.apps / "shop/data"
        machine.make(release=NEW)
        machine.write(data / "new.txt", "new")


class LoadTests(SiteDataCase):
    def test_site_data_interface_is_provided(self) -> None:
        verifyObject(IAppArchives, self.machine.sites)

    def test_restore_replaces_everything_and_keeps_the_old_state(self) -> None:
        """Code, files and databases are restored; the replaced state is kept and can return."""
        old = self.machine.state()
        self.save()
        self.ruin()
        new = self.machine.state()
        self.assertNotEqual(old["rows"], new["rows"])
        self.done(self.machine.sites.load("shop", self.saved))
        self.assertEqual(self.machine.state(), old)
        (kept,) = self.machine.sites.list_snapshots("shop")
        self.done(self.machine.sites.roll_back("shop", [("shop", kept.name)]))
        self.assertEqual(self.machine.state(), new)

    def test_restoring_on_another_machine_creates_the_site_there(self) -> None:
        """Restoring on another machine creates the site there, with a free port."""
        self.machine.certificates.kept["shop.localhost"] = b"PEM"
        self.save()
        other = Machine(self.top / "other")
        other.make("neighbour")
        restore, there = other.certificates.restore, []

        async def restored(copied: Mapping[str, bytes]) -> None:
            there.append("shop" in other.store.document.apps)
            await restore(copied)

        self.patch(other.certificates, "restore", restored)
        self.done(other.sites.load("shop", self.saved))
        self.assertEqual(there, [False, True], "a CA's before it is wanted, and files' after that")
        self.assertEqual(other.state(), self.machine.state())
        self.assertNotEqual(other.store.document.apps["shop"].port, 3001)
        self.assertEqual(other.certificates.kept, self.machine.certificates.kept)

    def test_another_machine_learns_which_shared_files_a_release_was_linked_to(self) -> None:
        """Without that record, its next update takes a renamed file for its successor."""
        record = f"shop/manifests/{OLD}.handover"
        records.write(
            self.machine.apps / record, records.HandoverRecord(linked={"log.txt": (1, 2)})
        )
        self.save()
        other = Machine(self.top / "other")
        self.done(other.sites.load("shop", self.saved))
        restored = records.read(other.apps / record, records.HandoverRecord)
        self.assertEqual(restored and restored.linked, {"log.txt": (1, 2)})

    def test_spent_files_are_moved_and_live_ones_never_shared(self) -> None:
        """Saved files that aren't needed afterwards are moved; live ones are never shared."""
        package = f"releases/{OLD}/node_modules/left/index.js"
        self.save()
        self.assertEqual((self.machine.apps / "shop" / package).stat().st_nlink, 1)
        inode = (self.saved / "data/notes.txt").stat().st_ino
        other = Machine(self.top / "other")
        self.done(other.sites.load("shop", self.saved, spent=True))
        self.assertEqual((other.apps / "shop/data/notes.txt").stat().st_ino, inode)
        self.assertEqual(other.state(), self.machine.state())

    def test_backup_that_lacks_the_sites_directory_needs_a_confirmation(self) -> None:
        self.save()
        saved = SavedAppDirectory(self.saved)
        app = msgspec.structs.replace(
            saved.read_settings("shop"), release=None, cwd=str(self.top / "gone")
        )
        saved.write(saved.read_info(), app)
        text = self.refused(
            self.machine.sites.load("shop", self.saved, spent=True), DataLossRiskError
        )
        self.assertIn(f"lacks its directory {app.cwd}", text)

    def test_backup_of_a_moved_sites_proxy_does_not_replace_the_site_unasked(self) -> None:
        before, old = self.machine.state(), Machine(self.top / "old")
        proxy = App(type=PROXY, port=3001, upstreams=UPSTREAMS.parse("127.0.0.1:9"))
        old.store.update(lambda document: document.with_app("shop", proxy))
        self.done(old.sites.save("shop", self.saved))
        text = self.refused(
            self.machine.sites.load("shop", self.saved, spent=True), DataLossRiskError
        )
        self.assertIn("would become that proxy", text)
        self.assertEqual(self.machine.state(), before)
        old.sites.record_settings("shop", self.machine.store.document.app("shop"))
        (note,) = self.done(old.sites.load("shop", self.saved, spent=True)).notes
        self.assertIn("and no files or databases", note)

    def test_directory_from_a_private_home_stays_closed_on_another_machine(self) -> None:
        home = self.top / "ann"
        self.machine.write(home / "site/.env", "PASSWORD=1")
        self.machine.give(home)
        self.machine.make(release=None, source=None, cwd=str(home / "site"))
        for home_mode, mode in ((0o700, 0o750), (0o711, 0o755)):
            home.chmod(home_mode)
            (home / "site").chmod(0o755)
            self.save()
            shutil.rmtree(home)
            self.done(Machine(self.top / f"other-{mode}").sites.load("shop", self.saved))
            self.assertEqual((home / "site").stat().st_mode & 0o777, mode)
            shutil.rmtree(self.saved)

    def test_restore_names_the_saved_settings_that_the_site_does_not_get(self) -> None:
        self.machine.make(release=NEW, env={"KEY": "secret", "A": "1"}, deny=("192.0.2.0/24",))
        self.save()
        self.machine.make(release=None, env={"A": "1"}, port=3005)
        with with_nothing_to_lose():  # it lacks the backup's access rule
            (note,) = self.done(self.machine.sites.load("shop", self.saved, spent=True)).notes
        self.assertIn("different values for deny, env.KEY (", note)
        self.assertNotIn("secret", note)

    def test_restored_database_gets_its_variables_back_unless_others_lead_to_it(self) -> None:
        self.machine.make(env={"URL": "{lines.url}"})
        self.save()
        for env in ({}, {"DSN": "{lines.url}"}, {"URL": "elsewhere"}):
            self.machine.make(release=NEW, env=env)
            self.done(self.machine.sites.load("shop", self.saved))
            app = self.machine.store.document.app("shop")
            self.assertEqual(app.env, env or {"URL": "{lines.url}"})

    def test_release_from_before_the_project_moved_runs_where_it_did(self) -> None:
        self.save()
        self.machine.make(release=NEW, directory="apps/web")
        (note,) = self.done(self.machine.sites.load("shop", self.saved)).notes
        self.assertEqual(self.machine.store.document.app("shop").directory, "")
        self.assertIn("ood deploy shop --directory apps/web", note)

    def test_portless_program_stays_portless(self) -> None:
        """A portless program stays portless, even next to other portless programs."""
        self.machine.make(release=NEW, port=0, type=WORKER)
        self.save()
        other = Machine(self.top / "other")
        other.make("neighbour", port=0, type=WORKER)
        self.done(other.sites.load("shop", self.saved))
        self.assertEqual(other.store.document.apps["shop"].port, 0)

    def test_routes_to_another_site_are_restored(self) -> None:
        self.machine.make("stock", port=3002)
        old = self.machine.make(release=NEW, routes={"/stock": Route("stock")})
        self.save()
        other = Machine(self.top / "other")
        other.make("stock")
        self.done(other.sites.load("shop", self.saved))
        self.assertEqual(other.store.document.apps["shop"].routes, old.routes)

    def test_apps_that_need_each_other_are_restored_one_by_one(self) -> None:
        self.machine.make("api", port=3002, forward_auth={"/": "shop/verify"})
        self.machine.make(release=NEW, routes={"/api": Route("api")})
        for order in (("api", "shop"), ("shop", "api")):
            other = Machine(self.top / order[0])
            for name in order:
                saved = self.top / f"{order[0]}-{name}"
                self.done(self.machine.sites.save(name, saved))
                self.done(other.sites.load(name, saved))
                stored = read_document(msgspec.json.encode(other.store.document))
                check_change(stored, stored.with_app("unrelated", App()), root=False)
            self.assertEqual(stored.apps["api"].request_targets, ["shop"])

    def test_new_app_does_not_take_the_domain_of_another(self) -> None:
        self.machine.make(release=NEW, domains=("a.example",))
        self.save()
        other = Machine(self.top / "other")
        other.make("stock", domains=("a.example",))
        self.assertIn("a.example", self.refused(other.sites.load("shop", self.saved), InvalidError))

    def test_native_code_is_rebuilt_on_another_architecture(self) -> None:
        """On another architecture, native code is rebuilt from the sources and the lock file."""
        release = self.machine.apps / f"shop/releases/{OLD}"
        self.machine.write(release / "package-lock.json", "{}")
        self.machine.write(release / "node_modules/left/build/native.node", "\x7fELF")
        self.save()
        other = Machine(self.top / "other")
        orders = []
        build = other.releases.build

        def built(name: str, app: App, order: DeployOrder, told: Progress) -> Deferred[str]:
            orders.append(sorted(os.listdir(str(order.source))))
            return build(name, app, order, told)

        self.patch(other.releases, "build", built)
        self.patch(planner, "platform", lambda: "riscv64, musl")
        self.done(other.sites.load("shop", self.saved))
        self.assertEqual(orders, [["package-lock.json", "server.js"]])
        app = other.store.document.apps["shop"]
        self.assertNotEqual(app.release, OLD)
        self.assertEqual((other.apps / "shop/data/notes.txt").read_text(), OLD)

    def test_artifact_keeps_its_packages_on_another_architecture(self) -> None:
        module = f"shop/releases/{OLD}/node_modules/left/build/native.node"
        self.machine.write(self.machine.apps / module, "\x7fELF")
        record = self.machine.apps / f"shop/releases/{OLD}.json"
        record.write_text(json.dumps(json.loads(record.read_text()) | {"prebuilt": True}))
        self.save()
        other = Machine(self.top / "other")
        self.patch(planner, "platform", lambda: "riscv64, musl")
        self.assertIn("SOURCE --prebuilt", str(self.done(other.sites.load("shop", self.saved))))
        self.assertTrue((other.apps / module).exists())

    def test_database_is_down(self) -> None:
        """If a database can't be restored, nothing is changed."""
        self.save()
        self.ruin()
        before = self.machine.state()
        self.machine.databases.engine("lines").broken = True
        failed = Deferred.fromCoroutine(self.machine.sites.load("shop", self.saved))
        self.failureResultOf(failed, UnavailableError)
        self.assertEqual(self.machine.state(), before)

    def test_server_that_cannot_take_a_dump_does_not_block_the_rest(self) -> None:
        """A server that can't take a dump doesn't keep the rest of the site from being restored."""
        databases: Any = self.machine.databases
        lines, (own,) = databases.engine("lines"), databases.of("shop")
        cache = replace(own, engine="redis", external=True)
        redis = RedisEngine(None, self.machine.clock, self.top / "redis")
        self.patch(redis, "counts", lines.counts)
        self.patch(redis, "dump", lines.dump)
        self.patch(redis, "check", lines.check)
        self.patch(redis, "server", lambda _: succeed(""))
        self.patch(databases, "of", lambda _: [own, cache])
        self.patch(databases, "engine", {"lines": lines, "redis": redis}.get)
        old = self.machine.state()
        self.save()
        self.ruin()
        self.done(self.machine.sites.load("shop", self.saved))
        self.assertEqual(self.machine.state(), old)

    def test_restore_interrupted_by_an_io_error_is_retried(self) -> None:
        """A restore interrupted by an I/O error is retried while visitors are held."""
        old = self.machine.state()
        self.save()
        self.ruin()
        tries, replace = [], ReplaceableDirectory.replace

        def broken_twice(place: ReplaceableDirectory, spared: Iterable[str]) -> None:
            tries.append(place)
            if len(tries) <= 2:
                raise OSError(errno.EIO, "Input/output error")
            replace(place, spared)

        self.patch(ReplaceableDirectory, "replace", broken_twice)
        failed = Deferred.fromCoroutine(self.machine.sites.load("shop", self.saved))
        self.failureResultOf(failed, UnavailableError)
        shop = self.machine.store.document.apps["shop"]
        self.assertEqual((shop.running, shop.maintenance), (False, HELD))
        self.machine.clock.pump(RETRY_SECONDS)
        self.assertEqual(self.machine.state(), old)

    def test_restore_interrupts_a_running_backup(self) -> None:
        """A restore interrupts a running backup, which can be repeated later."""
        old = self.machine.state()
        self.save()
        self.ruin()
        sites, loads = self.machine.sites, []

        def in_thread(work: Callable[..., object], *arguments: object) -> Deferred[Any]:
            self.machine.in_thread = maybeDeferred
            loads.append(Deferred.fromCoroutine(sites.load("shop", self.saved)))
            return maybeDeferred(work, *arguments)

        self.machine.in_thread = in_thread
        backup = Deferred.fromCoroutine(sites.save("shop", self.top / "backup"))
        self.failureResultOf(backup, UnavailableError)
        self.successResultOf(loads[0])
        self.assertEqual(self.machine.state(), old)

    def test_stopping_does_not_wait_for_a_database_dump(self) -> None:
        engine: Any = self.machine.databases.engine("lines")
        self.patch(engine, "dump", lambda *_: Deferred())
        backup = Deferred.fromCoroutine(self.machine.sites.save("shop", self.saved))
        self.assertNoResult(backup)
        self.successResultOf(self.machine.sites.stopService())
        self.failureResultOf(backup)

    def test_stopping_does_not_wait_for_replaced_files_to_be_deleted(self) -> None:
        """Stopping does not wait for replaced files to be deleted; the next start deletes them."""
        old = self.machine.state()
        self.save()
        self.ruin()
        remove = tree_jobs.remove_tree

        def stopped(directory: str, interrupt: Event) -> None:
            _ = self.machine.sites.stopService()
            remove(directory, interrupt)

        patched = self.patch(tree_jobs, "remove_tree", stopped)
        self.done(self.machine.sites.load("shop", self.saved))
        patched.restore()
        self.assertIn(STAGING, os.listdir(self.machine.apps / "shop/data"))
        self.assertEqual(Machine(self.machine.home).state(), old)

    def test_symlink_targets_on_another_disk_are_listed_but_not_copied(self) -> None:
        """Symlink targets on another disk are listed rather than copied."""
        disk, data = self.top / "disk", self.machine.apps / "shop/data"
        self.machine.write(disk / "photos/1.png", "")
        (data / "photos").symlink_to(disk / "photos")
        (data / "notes").symlink_to("../data/notes.txt")
        (data / "zone").symlink_to("/etc/localtime")
        uid = find_account(self.machine.store.document.app("shop").user, None).uid
        yarn = self.machine.apps / f"shop/cache-{uid}/managers/yarn@1/yarn.js"
        self.machine.write(yarn, "")
        (data / "yarn").symlink_to(yarn)  # ood downloads it again
        self.save()
        found = SavedAppDirectory(self.saved).read_info().outside
        self.assertEqual(found, (str(disk / "photos"),))

    def test_link_in_latin1(self) -> None:
        """The name of such a target needn't be UTF-8."""
        target = self.top / "disk" / os.fsdecode(b"caf\xe9.png")
        self.machine.write(target, "")
        (self.machine.apps / "shop/data/photo").symlink_to(target)
        self.save()
        found = SavedAppDirectory(self.saved).read_info().outside
        self.assertEqual(found, (f"{self.top}/disk/caf\\xe9.png",))

    def test_no_room_for_sqlite(self) -> None:
        """The copy of an SQLite database leaves room on the disk, as that of any other file."""
        data = self.machine.apps / "shop/data"
        self.machine.note(data / "notes.db", "x" * 200_000)
        self.patch(live_copy, "SPACE_CHECK_BYTES", 0)
        self.patch(live_copy, "unreserved_bytes", lambda _: 100_000)
        self.failureResultOf(Deferred.fromCoroutine(self.keep()), NoRoomError)

    def test_no_room_for_dump(self) -> None:
        """A dump is cancelled when it reaches the space that is reserved for sites."""
        statvfs, full = os.statvfs, os.statvfs_result((4096, 4096, 1000, 1, 1, 0, 0, 0, 0, 255))

        def endless(_: object, directory: Path) -> Deferred[None]:
            self.patch(os, "statvfs", lambda path: full if path == directory else statvfs(path))
            return Deferred()

        self.patch(self.machine.databases.engine("lines"), "dump", endless)
        keeping = Deferred.fromCoroutine(self.keep())
        self.machine.clock.pump([1, 1])
        self.failureResultOf(keeping, NoRoomError)
        self.assertEqual(os.listdir(self.top / "home/copies/shop"), [])

    def test_check_finds_missing_rows(self) -> None:
        """With an engine that can't compare content, the check goes by the numbers of rows."""
        self.machine = Machine(
            self.machine.home, LineDatabases(self.top / "home/databases", LineEngine)
        )
        self.save()
        self.done(self.machine.sites.check(self.saved))
        dump = SavedAppDirectory(self.saved).dump(0) / "dump"
        dump.write_text("")
        self.failureResultOf(
            Deferred.fromCoroutine(self.machine.sites.check(self.saved)), DamagedSavedAppError
        )
        self.assertEqual(os.listdir(self.top / "home/databases"), ["shop"])
