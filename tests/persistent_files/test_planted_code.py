"""Nothing that a confined site wrote changes which code its next release loads."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from msgspec.structs import replace

from tests.persistent_files import test_handover
from tests.persistent_files.test_read_only_releases import USER, SealingCase

SHIPPED = (
    "lib/index.js", "util.js", "config/default.json", "public/app.js", "photos/a.png",
    "views/index.ejs",
)  # fmt: skip
PLANTED = (
    "lib.js", "lib.json", "lib/a", "lib/new.cjs", "lib/package.json", "lib/node_modules/dep.js",
    ".npmrc", ".env.local", ".yarn/plugins/a.cjs", "next.config.mjs", "config/local.js",
    "public/app.mjs", "lib.js-wal",
)  # fmt: skip
DATA = (
    "uploads/index.js", "uploads/package.json", "uploads/node_modules/a.js", "photos/a.js",
    "public/upload.js", "util/a.js", "util.json", "lib/site.db", ".secret", "config/local.json",
    "views.json",
)  # fmt: skip


def put(directory: Path, *paths: str, text: str = "written") -> None:
    """Write files that belong to the site."""
    test_handover.put(directory, *paths, text=text)
    for path in paths:
        shutil.chown(directory / path, USER)


class PlantedTests(SealingCase):
    def test_code_and_package_settings_are_set_aside_and_data_is_kept(self) -> None:
        put(self.update(*SHIPPED), *PLANTED, *DATA)
        self.update(*SHIPPED)
        self.assert_lacks(*PLANTED)
        self.assert_has(*DATA)
        aside = next(self.data.glob(".set-aside/*"))
        self.assertEqual({(aside / path).read_text() for path in PLANTED}, {"written"})
        self.assertIn("compromised", self.notes)
        self.assertEqual({*PLANTED} & {*self.app.shared}, set())

    def test_node_finds_the_real_module_again(self) -> None:
        if shutil.which("node") is None:
            self.skipTest("node is missing")
        command = ["node", "-p", "path.relative('.', require.resolve('./lib'))"]
        for expected in (b"lib.js\n", b"lib/index.js\n"):
            number = self.build(*SHIPPED)
            put(self.path(number), "package.json", text="{}")
            release = self.switch(number)
            if number == 1:
                put(release, "lib.js")
            self.assertEqual(subprocess.check_output(command, cwd=release), expected)

    def test_unconfined_site_keeps_its_scripts(self) -> None:
        self.app = replace(self.app, confine=False)
        put(self.update(), "settings.js", ".env")
        self.update()
        self.assert_has("settings.js", ".env")

    def test_changed_package_settings_give_way_to_those_of_the_release(self) -> None:
        put(self.update(".npmrc"), ".npmrc")
        self.update(".npmrc")
        self.assert_has(".npmrc", text="version 2")
        self.assert_set_aside({".npmrc": "written"})

    def test_file_written_during_the_switch_is_set_aside(self) -> None:
        self.update()
        self.update("api/index.js", workers=lambda old, _: put(old, "lib.js", "api"))
        self.assert_lacks("lib.js")
        self.assert_set_aside({"lib.js": "written", "api": "written"})

    def test_data_does_not_hide_code_of_a_later_release(self) -> None:
        put(self.update(), "api.json", "jobs/index.js", "jobs/a.txt")
        self.update("api/index.js", "jobs/index.ts")
        self.assert_lacks("api.json", "jobs/index.js")
        self.assert_has("jobs/a.txt")
        self.assertIn("jobs/index.js", self.notes)
        self.assert_set_aside({"api.json": "written"})
        self.assertTrue((self.data / "jobs/index.js").exists())

    def test_link_like_those_of_ood_is_not_repeated(self) -> None:
        (self.update() / "lib.js").symlink_to("../../data/lib.js")
        put(self.data, "lib.js")
        self.update()
        self.assert_lacks("lib.js")
        self.switch(1)
        self.assert_lacks("lib.js")

    def test_rollback_does_not_bring_it_back(self) -> None:
        put(self.update(), "lib.js")
        self.update()
        self.switch(1)
        self.assert_lacks("lib.js")

    def test_release_command_gets_only_data_and_declared_code(self) -> None:
        self.app = replace(self.app, shared=("settings.js",))
        put(self.update(), "settings.js", "api.json", "uploads/a.js")
        new = self.path(self.build("api/index.js"))

        async def linked() -> set[str]:
            async with self.keeper.attached("shop", self.app, self.app, new.name, ""):
                return {path.name for path in new.iterdir() if path.is_symlink()}

        self.assertEqual(self.done(linked()), {"settings.js", "uploads"})

    def test_declared_paths_stay(self) -> None:
        first = self.update()
        put(first, "settings.js", "lib/plugins/a.js")
        self.app = replace(self.app, shared=("settings.js", "lib/plugins", "late.js"))
        self.update(workers=lambda old, _: put(old, "late.js"))
        self.assert_has("settings.js", "lib/plugins/a.js", "late.js")

    def test_file_from_before_confinement_can_be_declared(self) -> None:
        self.app = replace(self.app, confine=False)
        put(self.update(), "settings.js")
        self.update()
        self.confine(wanted=True)
        self.keeps = True
        for asked in (["settings.js"], []):
            self.update()
            self.assertEqual(self.dropped, asked)
            self.assert_has("settings.js")
