"""App commands across several machines, and distribution of releases."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

from msgspec import structs
from twisted.internet.defer import Deferred

from ood.cluster.features.dependencies import FeatureDependencies
from ood.cluster.features.provisioner import AppProvisioner
from ood.cluster.features.releases import SharedReleases
from ood.deploy.core import releases as core
from ood.errors import ConflictError, UnavailableError, WorkerError
from ood.model.data.persistent_files import WrittenPaths
from ood.model.deployment.release import DeployOrder, Step
from ood.model.document import App
from ood.model.status import AppStatus
from ood.testing.appdata import MemoryAppData
from ood.testing.nodes import MemoryNodeVersions
from tests.cluster.support import until
from tests.support.appmachines import AppMachine, AppsCase


def running(*machines: AppMachine) -> set[str | None]:
    """Return the releases that the machines' workers are running."""
    runs = [machine.program().runs for machine in machines]
    return {None if one is None else one.release for one in runs}


def copies(machine: AppMachine) -> list[str]:
    """Return the releases that are on a machine."""
    names = machine.files.entries("shop")
    return sorted(name.removesuffix(".json") for name in names if name.endswith(".json"))


class DeployTests(AppsCase):
    """A release is built on one machine and runs on all or none."""

    async def test_deploy_returns_once_every_machine_runs_the_release(self) -> None:
        machines = await self.begin("a", "b", "c")
        first = await self.shop(machines[0])
        self.assertEqual(running(*machines), {first})
        await self.deploy(machines[0])
        self.assertEqual(running(*machines), {self.release()})
        for machine in machines:
            self.assertEqual(machine.program().history, [first, self.release()])
            text = machine.files.directory("shop", self.release()) / "server.js"
            self.assertEqual(text.read_text(), "// 2")
        await machines[1].controller.rollback("shop", None)
        self.assertEqual((running(*machines), self.release()), ({first}, first))

    async def test_app_that_writes_to_its_directory_is_pinned_to_its_machine(self) -> None:
        """An app that writes to its own directory on first run is pinned to that machine."""
        one, two = await self.begin("a", "b")
        one.data.wrote = WrittenPaths(persistent=("notes.db",))
        first = await self.shop(one)
        self.assertEqual(self.store.document.apps["shop"].machines, ("a",))
        await until(lambda: (running(one), running(two)) == ({first}, {None}))
        self.store.update(
            lambda now: now.with_app("shop", structs.replace(now.apps["shop"], machines=()))
        )
        await self.deploy(one)
        self.assertEqual(running(one, two), {self.release()})

    async def test_failure_on_one_machine_rolls_back_the_earlier_ones(self) -> None:
        """A failure on one machine rolls back the earlier ones and never reaches the document."""
        machines = one, two, three = await self.begin("a", "b", "c")
        first = await self.shop(one)
        named = []
        self.store.subscribe(lambda document: named.append(document.apps["shop"].release))
        two.program().broken = True
        error = await self.fails(WorkerError, self.deploy(one))
        self.assertEqual(error.message, "b: shop exited with status 1")
        self.assertEqual(running(*machines), {first})
        self.assertEqual(len(one.program().history), 3)
        self.assertEqual(three.program().history, [first])
        self.assertEqual({*named}, set())
        await until(lambda: all(copies(machine) == [first] for machine in machines))

    async def test_offline_machine_catches_up_when_it_returns(self) -> None:
        """An offline machine is reported, and catches up when it returns."""
        one, two = await self.begin("a", "b")
        first = await self.shop(one)
        await two.stop()
        await until(lambda: "b" not in one.member.members.answering)
        status: Any = await self.deploy(one)
        self.assertIn("b doesn't respond", status.trouble[0])
        self.assertEqual(copies(two), [first])
        again = self.restarted(two)
        await until(lambda: running(again) == {self.release()})
        self.assertEqual(again.program().history, [self.release()])

    async def test_old_releases_are_pruned_everywhere(self) -> None:
        """Old releases are pruned everywhere; an offline machine prunes when it returns."""
        self.patch(core, "RELEASES_KEPT", 2)
        one, two = await self.begin("a", "b")
        await self.shop(one)
        second: Any = await self.deploy(one)
        await two.stop()
        await until(lambda: "b" not in one.member.members.answering)
        third: Any = await self.deploy(one, "// 3")
        kept = [second.release, third.release]
        self.assertEqual(copies(one), kept)
        self.assertEqual(len(copies(two)), 2)
        again = self.restarted(two)
        await until(lambda: copies(again) == kept)

    async def test_others_roll_back_if_the_deploying_machine_dies(self) -> None:
        """If the deploying machine dies before committing, the others roll back."""
        one, two, three = await self.begin("a", "b", "c")
        first = await self.shop(one)
        three.program().held = Deferred()
        deploying = self.deploy(one).addErrback(lambda _: None)
        await until(lambda: three.program().waiting)
        self.assertNotEqual(running(two), {first})
        await one.stop()
        await until(lambda: running(two) == {first})
        three.program().held.callback(None)
        await until(lambda: len(three.program().history) == 3)
        self.assertEqual(running(two, three), {first})
        await deploying

    async def test_machine_that_missed_its_turn_starts_the_committed_release(self) -> None:
        """A short cut can come between the copying of a release and the start of its workers."""
        one, two = await self.begin("a", "b")
        first = await self.shop(one)
        one.program().held = Deferred()
        deploying = self.deploy(one)
        await until(lambda: one.program().waiting)
        (new,) = set(copies(two)) - {first}
        self.store.update(
            lambda now: now.with_app("shop", structs.replace(now.apps["shop"], release=new))
        )
        await until(lambda: running(two) == {new})
        one.program().held.callback(None)
        await deploying

    async def test_one_at_a_time(self) -> None:
        """Two machines can't deploy the same app concurrently."""
        one, two = await self.begin("a", "b")
        await self.shop(one)
        two.program().held = Deferred()
        deploying = self.deploy(one)
        await until(lambda: len(one.program().history) == 2)
        error = await self.fails(ConflictError, two.controller.rollback("shop", None))
        self.assertIn("already being deployed", error.message)
        two.program().held.callback(None)
        await deploying


class AwayTests(AppsCase):
    """Machines catch up on commands they missed while offline."""

    async def begin_two(self) -> tuple[AppMachine, AppMachine]:
        """Return two machines with the same app, the second of which has been stopped."""
        one, two = await self.begin("a", "b")
        await self.shop(one)
        await two.stop()
        await until(lambda: "b" not in one.member.members.answering)
        return one, two

    async def test_missed_restart_is_carried_out_once(self) -> None:
        one, two = await self.begin_two()
        await one.controller.restart("shop")
        again = self.restarted(two)
        await until(lambda: again.program().history == [self.release()] * 2)
        await until(lambda: not [key for key in self.shared.values if key.startswith("later/")])

    async def test_missed_purge_removes_the_files_of_the_app(self) -> None:
        one, two = await self.begin_two()
        await one.controller.delete("shop", purge=True)
        files = two.home / "apps" / "shop"
        self.assertTrue(files.exists())
        self.restarted(two)
        await until(lambda: not files.exists())

    async def test_name_is_not_free_until_every_machine_has_purged_its_data(self) -> None:
        one, two = await self.begin_two()
        await one.controller.delete("shop", purge=True)
        for attempt in (self.shop(one), one.controller.machines.prepare_restore("shop")):
            error = await self.fails(ConflictError, attempt)
            self.assertIn("b still has the data of the deleted app shop", error.message)
        self.restarted(two)
        await until(lambda: not [key for key in self.shared.values if key.startswith("later/")])
        await self.shop(one)

    async def test_missed_cache_clear_and_signal_are_carried_out(self) -> None:
        one, two = await self.begin_two()
        await one.controller.configure("shop", {"cache": True})
        await one.controller.clear_cache("shop", "/news")
        self.shared.quorum = False  # the command then waits in memory
        await one.controller.send_signal("shop", "SIGHUP")
        self.shared.quorum = True
        again = self.restarted(two)
        await until(lambda: not [key for key in self.shared.values if key.startswith("queued/")])
        self.assertEqual(again.caches.cleared, [("shop", "")])
        self.assertEqual(again.program().signals, ["SIGHUP"])

    async def test_commands_for_a_removed_machine_are_dropped(self) -> None:
        one, _ = await self.begin_two()
        await one.controller.restart("shop")
        self.assertIn("later/b/restart/shop", self.shared.values)
        await one.member.channel.roster.remove("b")
        await until(lambda: "later/b/restart/shop" not in self.shared.values)

    async def test_machine_without_a_majority_refuses_to_build(self) -> None:
        """A machine without a majority refuses to build a release it could not commit."""
        one, _ = await self.begin_two()
        self.shared.quorum = False
        error = await self.fails(UnavailableError, self.deploy(one))
        self.assertIn("no quorum", error.message)
        self.assertEqual(copies(one), [self.release()])


class PlaceTests(AppsCase):
    """App placement, and what each machine receives."""

    async def test_signal_reaches_the_workers_on_all_machines(self) -> None:
        both = await self.begin("a", "b")
        await self.shop(both[0])
        await both[1].controller.send_signal("shop", "SIGUSR2")
        self.assertEqual([one.program().signals for one in both], [["SIGUSR2"]] * 2)

    async def test_clearing_the_cache_on_one_machine_clears_it_on_all(self) -> None:
        both = await self.begin("a", "b")
        await self.shop(both[0])
        self.assertIn(
            "has no cache", (await self.fails(ConflictError, self.clear(both[0]))).message
        )
        await both[0].controller.configure("shop", {"cache": True})
        await self.clear(both[0])
        self.assertEqual([one.caches.cleared for one in both], [[("shop", "/news")]] * 2)

    async def test_restart_clears_the_cache_of_a_machine_that_does_not_run_the_app(self) -> None:
        one, other = await self.begin("a", "b")
        await self.shop(one)
        await one.controller.configure("shop", {"cache": True, "machines": ["a"]})
        await one.controller.restart("shop")
        self.assertIn(("shop", ""), other.caches.cleared)

    def clear(self, machine: AppMachine) -> Deferred[AppStatus]:
        return machine.controller.clear_cache("shop", "/news")

    async def test_app_without_a_release_runs_where_its_files_are(self) -> None:
        one, two = await self.begin("a", "b")
        values = {"cwd": str(self.site), "script": "server.js", "user": "nobody"}
        await two.controller.init("own", values)
        self.assertEqual(self.store.document.apps["own"].machines, ("b",))
        await two.controller.start("own")
        error = await self.fails(
            ConflictError, one.controller.deploy("own", DeployOrder(), lambda _: None)
        )
        self.assertIn("own runs on b, not on a", error.message)
        self.assertIsNotNone(two.program("own").runs)
        self.assertIsNone(one.program("own").runs)
        await two.controller.init("proxied", {"type": "proxy", "upstreams": ["127.0.0.1:1"]})
        self.assertEqual(self.store.document.apps["proxied"].machines, ())

    async def test_data_of_one(self) -> None:
        """An app that uses SQLite is pinned to one machine unless configured otherwise."""
        (self.site / "package.json").write_text('{"dependencies": {"sqlite3": "*"}}')
        (self.site / "node_modules/sqlite3").mkdir(parents=True)
        one, two = await self.begin("a", "b")
        await self.shop(one)
        self.assertEqual(self.store.document.apps["shop"].machines, ("a",))
        self.assertEqual(copies(two), [])
        await one.controller.configure("shop", {"machines": None})
        await until(lambda: running(one, two) == {self.release()})

    async def test_written_path_is_kept_across_releases_on_all_machines(self) -> None:
        """A path that the app wrote to on one machine is kept across releases on all machines."""
        one, two = await self.begin("a", "b")
        await self.shop(one)
        two.data.wrote = WrittenPaths(persistent=("uploads",))
        await self.deploy(one)
        self.assertEqual(self.store.document.apps["shop"].shared, ("uploads",))
        for machine in (one, two):
            self.assertEqual(machine.data.shared[self.release()], ("uploads",))

    async def test_machine_that_joins_later_fetches_the_release(self) -> None:
        """A machine that joins later fetches the release and reports trouble until it has it."""
        (one,) = await self.begin("a")
        first = await self.shop(one)
        self.assertFalse(one.files.archive("shop", first).exists())
        late = AppMachine(self.make("b"), self.store, self.shared)
        self.assertIsNone(late.program().runs)
        await one.member.channel.roster.add(late.member.machine, late.member.identity.pin)
        late.member.start()
        await until(lambda: late.controller.machines.trouble("shop"))
        await until(lambda: running(one, late) == {first})
        self.assertFalse(late.controller.machines.trouble("shop"))

    async def test_missing_users_are_created_only_if_ood_created_them_elsewhere(self) -> None:
        data = MemoryAppData()
        parts = SimpleNamespace(data=data, nodes=MemoryNodeVersions())
        releases = SimpleNamespace(has=lambda _name, _release: False)
        needs = AppProvisioner(cast(FeatureDependencies, parts), cast(SharedReleases, releases))
        for user in ("ood-nobody-has-this", "nobody-has-this"):
            app = App(user=user, release="20260102-030405-0001")
            await self.fails(WorkerError, needs.provision("shop", app))
            self.assertEqual(data.users, {"shop": "ood-nobody-has-this"})

    async def test_failover_fetches_the_release_without_waiting_for_packages(self) -> None:
        fetched: list[str] = []

        async def fetch(name: str, *_: object) -> None:
            fetched.append(name)

        parts: Any = SimpleNamespace(
            data=MemoryAppData(), nodes=MemoryNodeVersions(), has=lambda *_: False, fetch=fetch
        )
        app = App(release="20260102-030405-0001", system_packages=("dpkg",))
        done = Deferred.fromCoroutine(AppProvisioner(parts, parts).take_over("shop", app))
        self.assertEqual(fetched, ["shop"])
        await done

    async def test_corrupt_archive_is_fetched_from_another_machine(self) -> None:
        """A corrupt release archive is detected, and fetched from another machine."""
        one, two = await self.begin("a", "b")
        first = await self.shop(one)
        archives = [machine.files.archive("shop", first) for machine in (one, two)]
        whole = archives[0].read_bytes()
        for archive in archives:
            archive.write_bytes(whole[:-9] + b"damaged!!")
        late = AppMachine(self.make("c"), self.store, self.shared)
        await one.member.channel.roster.add(late.member.machine, late.member.identity.pin)
        late.member.start()
        await until(lambda: "its copy is damaged" in str(late.controller.machines.trouble("shop")))
        self.assertEqual((copies(late), running(late)), ([], {None}))
        archives[1].write_bytes(whole)
        await one.controller.start("shop")
        self.assertEqual(running(late), {first})

    async def test_machine_that_cannot_run_a_release_gets_no_copy(self) -> None:
        """A machine that can't run a release is named in the output and gets no copy."""
        one, two = await self.begin("a", "b")
        first = await self.shop(one)
        obstacle = "it has programs for another processor"

        def unfit(_name: str, release: str) -> str:
            return "" if release == first else obstacle

        self.patch(two.releases.others, "obstacle", unfit)
        told: list[Step] = []
        self.write("// 2")
        await one.controller.deploy("shop", DeployOrder(), told.append)
        self.assertIn(f"shop will not run on b: {obstacle}", [step.note for step in told])
        self.assertIn(obstacle, map(str, two.controller.machines.trouble("shop")))
        self.assertEqual((running(one), running(two)), ({self.release()}, {None}))
        self.assertEqual(copies(two), [first])

    async def test_purging_an_app_removes_it_from_every_machine(self) -> None:
        """Purging an app removes it from every machine and from the shared values."""
        one, two = await self.begin("a", "b")
        await self.shop(one)
        await two.controller.delete("shop", purge=True)
        for machine in (one, two):
            self.assertFalse((machine.home / "apps" / "shop").exists())
        self.assertEqual([key for key in self.shared.values if "shop" in key], [])
