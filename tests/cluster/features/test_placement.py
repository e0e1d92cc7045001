"""Where a site may run, and which machine works on it."""

from __future__ import annotations

from getpass import getuser
from typing import Any

from ood.errors import ConflictError, DataLossRiskError, InvalidError, UnavailableError
from ood.model.data import env_references
from ood.model.data.persistent_files import WrittenPaths
from ood.model.deployment.release import DeployOrder
from tests.cluster.support import until
from tests.support.appmachines import AppMachine, AppsCase

REPORT = "written/a/shop"


class PlacementTests(AppsCase):
    """``shop`` runs on the machine a only."""

    async def pinned(self, *written: str) -> list[AppMachine]:
        machines = await self.begin("a", "b")
        machines[0].data.wrote = WrittenPaths(persistent=written)
        await self.shop(machines[0], machines=["a"])
        await until(lambda: REPORT in self.shared.values)
        return machines

    async def lose(self, machine: AppMachine, survivor: AppMachine) -> None:
        await machine.stop()
        await until(lambda: machine.name not in survivor.member.members.answering)

    def move(self, machine: AppMachine, **more: object) -> Any:
        return machine.controller.configure("shop", {"machines": ["b"], **more})

    async def test_other_machine_never_builds_or_starts_it(self) -> None:
        _, two = await self.pinned()
        for work in (self.deploy(two), two.controller.start("shop")):
            error = await self.fails(ConflictError, work)
            self.assertEqual(error.message, "shop runs on a, not on b")

    async def test_command_is_refused_by_the_name_of_the_machine_that_is_away(self) -> None:
        one, two = await self.pinned()
        await self.lose(one, two)
        error = self.assertRaises(
            UnavailableError, two.controller.machines.deployment_machine, "shop"
        )
        self.assertEqual(error.message, "shop runs on a, which can't be reached now")

    async def test_exactly_one_machine_updates_it_automatically(self) -> None:
        machines = await self.pinned()
        for wanted, expected in ((["a"], "a"), (None, "a"), (["b"], "b")):
            await machines[0].controller.configure("shop", {"machines": wanted})
            updating = [m.name for m in machines if m.controller.machines.updates_here("shop")]
            self.assertEqual(updating, [expected])

    async def test_unknown_machine_is_refused(self) -> None:
        one, _ = await self.pinned()
        await self.fails(InvalidError, one.controller.configure("shop", {"machines": ["a", "x"]}))

    async def test_latest_release_runs_elsewhere_after_its_machine_has_failed(self) -> None:
        one, two = await self.pinned()
        await self.deploy(one)
        await self.lose(one, two)
        await self.move(two)
        self.assertEqual(two.program().history, [self.release()])

    async def test_machine_that_was_away_fetches_the_spare_archive(self) -> None:
        one, two = await self.pinned()
        await self.lose(two, one)
        await self.deploy(one)
        self.restarted(two)
        await until(two.files.archive("shop", self.release()).exists)

    async def test_data_on_a_failed_machine_is_left_only_on_request(self) -> None:
        one, two = await self.pinned("notes.db")
        await self.lose(one, two)
        error = await self.fails(DataLossRiskError, self.move(two))
        self.assertIn("shop has data on a (notes.db)", error.message)
        twice, warning = (await self.move(two, overwrite=True))["warnings"]
        self.assertIn("if a is only disconnected, shop also keeps running there", twice)
        self.assertIn("ood config -a shop -s machines a --overwrite", warning)

    async def test_files_outside_its_directories_are_left_only_on_request(self) -> None:
        one, _ = await self.pinned()
        self.patch(env_references, "SYSTEM_DIRECTORIES", ())
        uploads = self.site.with_name("uploads").resolve()
        uploads.mkdir()
        await one.controller.configure("shop", {"allowWrite": [str(uploads)]})
        await self.move(one)
        await one.controller.configure("shop", {"machines": ["a"]})
        (uploads / "1.png").write_text("")
        error = await self.fails(DataLossRiskError, self.move(one))
        self.assertIn(f"shop has data on a ({uploads})", error.message)

    async def test_files_that_a_restore_would_not_reach_are_named(self) -> None:
        one, two = await self.begin("a", "b")
        await self.shop(one)
        self.assertEqual(await one.controller.machines.files_elsewhere("shop"), [])
        two.data.wrote = WrittenPaths(persistent=("notes.db",))
        (gap,) = await one.controller.machines.files_elsewhere("shop")
        self.assertIn("its files on b (notes.db)", gap.text)

    async def test_release_command_names_the_files_that_it_does_not_reach(self) -> None:
        one, two = await self.begin("a", "b")
        await self.shop(one)
        two.data.wrote, steps = WrittenPaths(persistent=("notes.db",)), []
        (self.site / "Procfile").write_text("release: true\n")
        await one.controller.deploy("shop", DeployOrder(), steps.append)
        self.assertIn("doesn't reach its files on b (notes.db)", str(steps).replace("\\'", "'"))

    async def test_failed_machine_without_a_report_may_have_data(self) -> None:
        one, two = await self.pinned()
        await self.lose(one, two)
        await self.shared.put({REPORT: None})
        error = await self.fails(DataLossRiskError, self.move(two))
        self.assertIn("shop may have data on a", error.message)

    async def test_own_directory_has_to_exist_on_a_new_machine(self) -> None:
        one, _ = await self.begin("a", "b")
        values = {"cwd": str(self.site), "script": "server.js", "user": getuser()}
        await one.controller.init("shop", values)
        elsewhere = self.site.rename(self.site.with_name("elsewhere"))
        self.assertIn(
            "b doesn't have", (await self.fails(DataLossRiskError, self.move(one))).message
        )
        elsewhere.rename(self.site)
        self.assertIn("is not copied", (await self.move(one))["warnings"][0])

    async def test_machine_with_data_is_dropped_only_on_request(self) -> None:
        one, two = await self.begin("a", "b")
        await self.shop(one)
        two.data.wrote = WrittenPaths(persistent=("uploads",))
        error = await self.fails(DataLossRiskError, self.move(one, machines=["a"]))
        self.assertIn("ood move shop a", error.hint)
        (warning,) = (await self.move(one, machines=["a"], overwrite=True))["warnings"]
        self.assertIn("shop has data on b (uploads)", warning)

    async def test_backup_of_another_machine_does_not_replace_own_files(self) -> None:
        one, _ = await self.begin("a", "b")
        await self.shop(one)
        check = one.controller.machines.check_restored_files
        await check("shop", "b")
        one.data.wrote = WrittenPaths(scattered=("images/1.png",))
        await check("shop", "a")
        with self.assertRaises(DataLossRiskError):
            await check("shop", "b")
