"""A standby's files and Redis, with real rsync and Redis; the tests choose the leader."""

import os
import shutil
from types import SimpleNamespace

from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThread

from ood.cluster.features.dependencies import ClusterContext
from ood.cluster.features.standby.replica import ReplicaContext
from ood.cluster.features.standby.replicas import mirror
from ood.cluster.features.standby.replicas.files import FileReplica
from ood.cluster.features.standby.replicas.redis import RedisReplica
from ood.cluster.features.unsynced.keeping import list_batches
from ood.cluster.features.unsynced.merging import merge_batch
from ood.common.userfiles import acting_as
from ood.databases.service import Databases
from ood.deploy.releases.files import ReleaseFiles
from ood.errors import OodError, UnavailableError
from ood.model.deployment.release import Release
from ood.model.document import App
from ood.persistent_files.service import AppData
from ood.system.accounts import find_account
from tests.cluster.support import ChannelCase, until
from tests.support.databases import NO_REDIS, redis, redis_cli, server_directory

USER = "daemon"
FIRST, SECOND = "20260101-000000-aaaa", "20260102-000000-bbbb"


class Side:
    """One member's replica, with the services that it uses."""

    def __init__(self, case, member, peer):
        top, self.apps = server_directory(case), case.apps
        self.home, self.releases = top / "apps/shop", ReleaseFiles(top / "apps")
        self.releases.make_parents("shop")
        self.engine = redis(case, top / "redis")
        self.databases = Databases(top / "logins", top, lambda: {"redis": lambda: self.engine})
        self.data = AppData(
            reactor, reactor, top / "apps", deferToThread, lambda _: (), configured=dict
        )
        case.addCleanup(self.data.stopService)
        self.context = ReplicaContext(
            cluster=ClusterContext(member.members, case.shared, member.channel.routes),
            deps=SimpleNamespace(
                reactor=reactor,
                clock=reactor,
                home=SimpleNamespace(apps=top / "apps"),
                store=SimpleNamespace(document=SimpleNamespace(apps=case.apps)),
                controller=SimpleNamespace(machines=SimpleNamespace(cluster=self)),
                data=self.data,
                databases=self.databases,
            ),
            app="shop",
            id="1",
            peer=peer,
            directory=top,
            leads=lambda: self in case.leaders,
            follows=lambda: self not in case.leaders,
        )
        case.addCleanup(lambda: Deferred.fromCoroutine(self.replica.close()))

    async def take_over(self, name, app):
        """Provision nothing, as when no member has a release's archive."""

    def path(self, name):
        app = self.apps["shop"]
        return self.home / "releases" / app.release / app.directory / name

    def write(self, name, text=""):
        with acting_as(find_account(USER, None).identity):
            self.path(name).parent.mkdir(parents=True, exist_ok=True)
            self.path(name).write_text(text or name)

    def uploads(self):
        return {path.name for path in self.path("uploads").iterdir()}

    def unsynced(self):
        return [path for path in self.home.glob("unsynced/**/*") if path.is_file()]

    def unpack(self, release):
        self.apps["shop"] = replace(self.apps["shop"], release=release)
        self.releases.make("shop", release, find_account(USER, None))
        for name in ("server.js", "node_modules/a/index.js", "settings.json"):
            self.write(name, release)
        with acting_as(find_account(USER, None).identity):
            self.path("node_modules/command").symlink_to("a/index.js")
        self.releases.write("shop", Release(name=release, time="", source=""))

    async def deploy(self, release):
        before = self.apps["shop"] if self.apps["shop"].release else None
        self.unpack(release)
        await self.data.share("shop", self.apps["shop"], before)
        await self.data.seal("shop", self.apps["shop"])
        await self.data.gather("shop", self.apps["shop"], before)

    async def redis(self, command):
        return await redis_cli(self.engine, self.databases.stored("shop")[0], command)


class ReplicaCase(ChannelCase):
    skip = NO_REDIS or ("this needs root" if os.geteuid() else None)

    async def sides(self, **settings):
        self.apps = {"shop": App(script="server.js", user=USER, confine=True, **settings)}
        one, two = await self.start("one", "two")
        await until(lambda: one.members.answering == two.members.answering == {"one", "two"})
        return Side(self, one, "two"), Side(self, two, "one")

    async def elect(self, leader, standby=None):
        self.leaders = {leader}
        await leader.replica.lead()
        if standby:
            await standby.replica.follow()
            await self.catch_up(leader.replica)


class FileTests(ReplicaCase):
    async def catch_up(self, replica):
        await replica.flush()

    async def begin(self, **settings):
        one, two = await self.sides(shared=("uploads/",), **settings)
        one.replica, two.replica = FileReplica(one.context), FileReplica(two.context)
        await one.deploy(FIRST)
        one.write("uploads/first")
        await self.elect(one, two)
        return one, two

    async def test_standby_gets_changes_deletions_and_read_only_code(self):
        one, two = await self.begin()
        inodes = set()
        for text in "abcd":
            one.write("settings.json", text)
            one.write(f"uploads/{text}")
            await one.replica.flush()
            self.assertEqual(two.path("settings.json").read_text(), text)
            self.assertEqual(two.uploads(), {"first", text})
            self.assertEqual(two.path("node_modules/a/index.js").owner(), "root")
            self.assertEqual(two.path("uploads/first").owner(), USER)
            one.path(f"uploads/{text}").unlink()
            inodes.add(two.path("server.js").stat().st_ino)
        self.assertLessEqual(len(inodes), 2, "the code was copied again")

    async def test_release_with_symbolic_links_is_copied_without_an_error(self):
        one, two = await self.begin()
        for side in (one, two):
            side.unpack(SECOND)
            await side.data.share("shop", self.apps["shop"], None)
            await side.data.seal("shop", self.apps["shop"])
        await one.replica.flush()
        self.assertEqual(two.path("node_modules/command").read_text(), SECOND)

    async def test_update_does_not_copy_uploads_again(self, directory=""):
        one, two = await self.begin(directory=directory)
        inode = two.path("uploads/first").stat().st_ino
        await one.deploy(SECOND)
        await one.replica.flush()
        self.assertEqual(two.path("server.js").read_text(), SECOND)
        self.assertEqual(two.path("uploads/first").stat().st_ino, inode)

    async def test_update_of_an_app_in_a_subdirectory_does_not_either(self):
        await self.test_update_does_not_copy_uploads_again("apps/web")

    async def test_standby_that_missed_an_update_moves_its_files_to_the_new_release(self):
        _, two = await self.begin()
        two.unpack(SECOND)
        await self.elect(two)
        self.assertEqual(two.uploads(), {"first"})

    async def test_code_that_a_restore_has_replaced_reaches_a_read_only_copy(self):
        one, two = await self.begin()
        await one.replica.flush()
        one.path("server.js").write_text("restored")
        await one.replica.flush()
        self.assertEqual(two.path("server.js").read_text(), "restored")

    async def test_returning_leader_keeps_only_what_was_never_copied(self):
        one, two = await self.begin()
        await one.replica.flush()
        one.write("uploads/late")
        await self.elect(two)
        two.path("uploads/first").unlink()
        two.write("uploads/new")
        await self.elect(two, one)
        self.assertEqual(one.uploads(), {"new"})
        self.assertEqual([path.read_text() for path in one.unsynced()], ["uploads/late"])

    async def merged_after_failover(self, *names, meanwhile):
        one, two = await self.begin()
        await one.replica.flush()
        for name in names:
            one.write(name)
        await self.elect(two)
        await meanwhile(two)
        await self.elect(two, one)
        await self.elect(one, two)
        (batch,) = list_batches(one.home)
        result = merge_batch(one.home, self.apps["shop"], batch)
        await one.replica.flush()
        return one, (result.added, result.conflicts)

    async def test_merged_files_reach_a_later_release_and_belong_to_the_app(self):
        one, counts = await self.merged_after_failover(
            "uploads/new/late", meanwhile=lambda two: two.deploy(SECOND)
        )
        self.assertEqual((counts, one.unsynced()), ((1, 0), []))
        for name in ("uploads/new", "uploads/new/late"):
            self.assertEqual(one.path(name).owner(), USER)

    async def test_merge_replaces_no_file_follows_no_link_and_adds_no_journal(self):
        outside = server_directory(self)

        async def write(two):
            two.write("uploads/both", "newer")
            two.write("uploads/same")
            two.path("uploads/link").symlink_to(outside)

        names = ("uploads/both", "uploads/same", "uploads/link/a", "uploads/a.db-wal")
        one, counts = await self.merged_after_failover(*names, meanwhile=write)
        self.assertEqual((counts, os.listdir(outside)), ((0, 3), []))
        self.assertEqual(one.path("uploads/both").read_text(), "newer")
        self.assertEqual({path.name for path in one.unsynced()}, {"both", "a", "a.db-wal"})

    async def test_deposed_leader_cannot_send(self):
        one, two = await self.begin()
        self.leaders = {one, two}
        one.write("uploads/late")
        await self.fails(UnavailableError, one.replica.flush())
        self.assertEqual(two.uploads(), {"first"})

    async def test_file_that_the_app_cannot_read_is_reported_and_holds_up_no_other(self):
        one, two = await self.begin()
        one.path("uploads/secret").touch(0o600)
        one.write("uploads/second")
        await self.fails(OodError, one.replica.flush())
        self.assertIn("uploads/secret", one.replica.lag())
        self.assertEqual(two.uploads(), {"first", "second"})

    async def test_takeover_finishes_a_copy_that_was_half_in_place(self):
        one, two = await self.begin()
        await one.deploy(SECOND)
        one.write("uploads/second")
        patch = self.patch(mirror, "exchange", lambda *_: False)
        await self.fails(OodError, one.replica.flush())
        patch.restore()
        await self.elect(two)
        self.assertEqual({*os.listdir(two.home / "data/uploads")}, {"first", "second"})

    async def test_removal_deletes_only_files_that_the_other_member_has(self):
        one, _ = await self.begin()
        await one.replica.flush()
        one.write("uploads/late")
        await one.replica.close()
        await one.replica.dissolve(keep=False)
        self.assertEqual(one.releases.entries("shop"), [])
        self.assertEqual([path.name for path in one.unsynced()], ["late"])


class RedisTests(ReplicaCase):
    async def catch_up(self, replica):
        await until(lambda: not replica.lag())

    async def begin(self):
        one, two = await self.sides()
        login = await one.databases.provide("shop", "redis")
        for side in (one, two):
            side.replica = RedisReplica(side.context, login)
        await one.redis("SET state precious")
        return one, two

    async def test_keys_follow_the_leader_there_and_back(self):
        one, two = await self.begin()
        for count, (leader, standby) in enumerate([(one, two), (two, one), (one, two)], 1):
            await self.elect(leader, standby)
            self.assertEqual(await leader.redis("INCR count"), [str(count)])
            self.assertIn("READONLY", (await standby.redis("INCR count"))[0])
            await leader.replica.flush()
        self.assertEqual(one.unsynced() + two.unsynced(), [])

    async def test_keys_are_saved_before_they_give_way_to_a_leader_that_was_not_in_sync(self):
        one, two = await self.begin()
        await self.elect(two)
        await two.redis("SET state other")
        await self.elect(two, one)
        (dump,) = one.unsynced()
        self.assertIn(b"precious", dump.read_bytes())

    async def test_queue_that_drains_while_the_standby_is_away_is_no_loss(self):
        one, two = await self.begin()
        await self.elect(one, two)
        await two.replica.close()
        await self.fails(OodError, one.replica.flush())
        await one.redis("DEL state")
        two.replica = RedisReplica(two.context, two.databases.stored("shop")[0])
        await two.replica.follow()
        await self.catch_up(one.replica)
        self.assertEqual(two.unsynced(), [])

    async def test_keys_are_saved_if_the_leader_restarts_without_its_own(self):
        one, two = await self.begin()
        await self.elect(one, two)
        await one.engine.end()
        shutil.rmtree(next(one.context.directory.glob("redis/*/data/appendonlydir")))
        await one.engine.check(one.databases.stored("shop")[0])
        await until(lambda: [path for path in two.unsynced() if path.suffix == ".rdb"])
        self.assertIn(b"precious", two.unsynced()[0].read_bytes())
