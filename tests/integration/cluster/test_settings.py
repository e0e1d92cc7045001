"""The history of settings, and the settings that were serving, reach every member."""

from __future__ import annotations

from shutil import make_archive

from tests.integration.cluster.case import SITE, ClusterCase
from tests.support.ood import wait_until
from tests.support.sources import write_sources


class SettingsTests(ClusterCase):
    names = ("server1", "server2")

    def test_member_that_never_ran_an_app_falls_back_and_undoes(self) -> None:
        one, two = self.machines.values()
        source, code = one.directory / "shop", f"new URL(process.env.API || 'http://a'); {SITE}"
        write_sources(source, {"package.json": "{}", "server.js": code})
        one.ood("init", "shop", str(source), "--user", "nobody", "-s", "machines", "server1")
        one.ood("start", "shop")
        two.ood("scale", "shop", "2")
        one.ood("env", "shop", "API=typo")
        two.run("config", "-a", "shop", "-s", "machines", "server2", "--overwrite")

        def has_fallen_back() -> bool:
            status = two.json("status", "shop")
            workers = [(worker["machine"], worker["state"]) for worker in status["workers"]]
            return workers == [("server2", "online")] * 2 and "env.API" in str(status["trouble"])

        wait_until(has_fallen_back, "server2 runs the previous settings")
        _, typo, scale = two.json("config", "-a", "shop", "--history")["changes"]
        self.assertEqual(scale["by"]["via"], "command")
        two.ood("config", "-a", "shop", "--undo", typo["id"])
        one.ood("restart", "shop")
        one.ood("delete", "shop", "--yes")
        wait_until(lambda: not two.reach(two.home / "settings/shop").exists(), "its record is gone")

    def test_file_creates_and_restarts_an_app_on_another_member(self) -> None:
        one, two = self.machines.values()
        source, file = one.directory / "shop", one.directory / "server.yaml"
        write_sources(source, {"package.json": "{}", "server.js": SITE})
        app = f"source: {source}, user: nobody, machines: [server2]"
        for value, action in enumerate(("start", "restart")):
            file.write_text(f"apps: {{shop: {{{app}, env: {{A: {value}}}}}}}")
            self.assertIn(f"shop: {action}", one.ood("apply", str(file)))
        self.assertEqual(one.json("export")["apps"], two.json("export")["apps"])
        before = one.json("export")["apps"]
        file.write_text(f"apps: {{shop: {{{app}, instances: 2}}}}")
        self.assertIn("- env.A", one.ood("apply", str(file)))
        two.ood("apply", "--undo")
        self.assertEqual(one.json("export")["apps"], before)

    def test_changed_archive_reaches_another_member_and_is_undone(self) -> None:
        one, _ = self.machines.values()
        source, file = one.directory / "shop", one.directory / "server.yaml"
        file.write_text(
            f"apps: {{shop: {{source: {source}.tar, user: nobody, machines: [server2]}}}}"
        )
        for action in ("create", "deploy"):
            write_sources(source, {"package.json": "{}", "server.js": f"{SITE}// {action}"})
            make_archive(str(source), "tar", source)
            self.assertIn(f"shop: {action}", one.ood("apply", str(file)))
            self.assertIn("Nothing to change", one.ood("apply", str(file)))
        self.assertIn("shop: rollback", one.ood("apply", "--undo"))
