"""Builds take over packages and caches of earlier ones, and get what a fresh one would."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any

from msgspec import structs
from twisted.internet import reactor
from twisted.internet.task import deferLater

from ood.deploy.core.reuse import install_inputs
from ood.deploy.releases import unsynced_caches
from ood.deploy.store import ONCE_MORE
from ood.errors import ReleaseError
from ood.system import readonly
from tests.deploy.test_releases import ReleasesCase, run
from tests.support.registry import Registry

SITE_USER = "www-data"
"""A user with a group of its own, on every Debian."""
PACKAGE = "node_modules/dep/index.js"
CACHING = "mkdir -p $1; cat $1/a.pack >found 2>/dev/null; pwd >$1/a.pack"
PACKED_TIME = 1704067200
"""The time of every file in a reproducible archive."""


class ReuseCase(ReleasesCase):
    """A confined site with one package, whose build runs ``build.sh``."""

    if os.geteuid() != 0:
        skip = "only root can seal a release"

    def setUp(self) -> None:
        super().setUp()
        self.registry = Registry()
        self.addCleanup(self.registry.close)
        env = {"npm_config_registry": self.registry.url}
        self.app = structs.replace(self.app, user=SITE_USER, confine=True, env=env)
        self.write("site/build.sh", "")

    def depend(self, version: str = "1.0.0", install: str = "", **scripts: str) -> None:
        """:param install: the package's install script; ``scripts`` are the site's."""
        own = {"scripts": {"postinstall": install}} if install else {}
        files = {"index.js": f"// {version}", "same.js": "// always"}
        self.registry.publish({"name": "dep", "version": version, **own}, files)
        entry = {"version": version, "hasInstallScript": bool(install)}
        root: dict[str, Any] = {"dependencies": {"dep": version}}
        lock = {"lockfileVersion": 3, "packages": {"": root, "node_modules/dep": entry}}
        self.write("site/package-lock.json", json.dumps(lock))
        manifest = {**root, "scripts": {"build": "sh build.sh", **scripts}}
        self.write("site/package.json", json.dumps(manifest))

    async def updated(self, **order: Any) -> Path:
        self.progress.clear()
        release = await self.made(**{"build": True, **order})
        self.app = structs.replace(self.app, release=release.name)
        return release

    def count(self, step: str) -> int:
        return sum(text.startswith(step) and not line for text, line in self.progress)

    def assert_installed(self, times: int) -> None:
        self.assertEqual(self.count("installing dependencies"), times, self.progress)


class PackagesTests(ReuseCase):
    @run
    async def test_unchanged_files_are_neither_installed_nor_stored_again(self) -> None:
        self.depend()
        first = await self.updated()
        self.write("site/lib.js", "// new")
        second = await self.updated()
        self.assert_installed(0)
        for path in (PACKAGE, "server.js"):
            self.assertTrue((first / path).samefile(second / path), path)
        self.depend("1.0.1")
        third = await self.updated()
        self.assertEqual((third / PACKAGE).read_text(), "// 1.0.1")
        self.assertEqual((second / PACKAGE).read_text(), "// 1.0.0")
        same = "node_modules/dep/same.js"
        self.assertTrue((first / same).samefile(third / same))

    @run
    async def test_caches_of_an_unfinished_build_are_not_trusted_after_a_boot(self) -> None:
        self.depend()
        self.write("site/build.sh", 'cd "$XDG_CACHE_HOME"; touch damaged known_hosts; false')
        with self.assertRaises(ReleaseError):
            await self.updated()
        self.write("site/build.sh", 'cd "$XDG_CACHE_HOME"; [ ! -e damaged -a -e known_hosts ]')
        for boot, installations in (("second", 1), ("third", 0)):
            self.patch(unsynced_caches, "current_boot_id", lambda boot=boot: boot)
            await self.updated()
            self.assert_installed(installations)

    @run
    async def test_replaced_packages_are_removed_after_the_deployment(self) -> None:
        self.patch(readonly, "REMOVED_FILES_MAX", 1)
        self.depend()
        home = (await self.updated(build=False)).parents[1]
        while any(home.glob(f"{readonly.STAGING_PREFIX}*")):
            await deferLater(reactor, 0.01)

    @run
    async def test_what_affects_installing_installs_anew(self) -> None:
        self.depend()
        await self.updated(build=False)
        self.write("site/prisma/schema.prisma", "model A {}")
        await self.updated(build=False)
        self.assert_installed(1)
        self.app = structs.replace(self.app, env={**self.app.env, "npm_config_omit": "optional"})
        await self.updated(build=False)
        self.assert_installed(1)
        await self.updated(build=False, if_new=True, fresh=True)
        self.assert_installed(1)

    @run
    async def test_new_database_reaches_the_build_without_another_installation(self) -> None:
        self.depend()
        self.write("site/build.sh", 'echo "$DATABASE_URL" >url')
        await self.updated()
        url = "postgres://shop@127.0.0.1/shop"
        self.app = structs.replace(self.app, env={**self.app.env, "DATABASE_URL": url})
        release = await self.updated(repeat=True)
        self.assert_installed(0)
        self.assertEqual((release / "url").read_text(), f"{url}\n")

    @run
    async def test_installation_that_gets_the_new_database_is_repeated(self) -> None:
        self.depend(install='echo "$DATABASE_URL" >url')
        self.app = structs.replace(self.app, install_env=("DATABASE_URL",))
        await self.updated(build=False)
        url = "postgres://shop@127.0.0.1/shop"
        self.app = structs.replace(self.app, env={**self.app.env, "DATABASE_URL": url})
        release = await self.updated(repeat=True)
        self.assertEqual((release / "node_modules/dep/url").read_text(), f"{url}\n")

    @run
    async def test_rebuild_keeps_packages_that_no_lock_file_pins(self) -> None:
        self.depend()
        Path(self.app.cwd, "package-lock.json").unlink()
        await self.updated(build=False)
        await self.updated(repeat=True)
        self.assert_installed(0)
        await self.updated(build=False)
        self.assert_installed(1)

    @run
    async def test_variable_that_is_set_after_a_rollback_installs_anew(self) -> None:
        self.depend(install='echo "$npm_config_flavour" >flavour')
        before = self.app
        await self.updated(build=False)
        self.app = structs.replace(before, env={**before.env, "npm_config_flavour": "new"})
        release = await self.updated(build=False)
        self.assertEqual((release / "node_modules/dep/flavour").read_text(), "new\n")

    @run
    async def test_build_that_goes_on_after_a_refused_patch_is_repeated(self) -> None:
        self.depend()
        await self.updated()
        self.write("site/build.sh", f"printf ' patched' >>{PACKAGE}\necho built")
        self.assertEqual((await self.updated() / PACKAGE).read_text(), "// 1.0.0 patched")

    @run
    async def test_unconfined_site_gets_files_of_its_own_and_none_that_it_wrote(self) -> None:
        self.app = structs.replace(self.app, confine=False)
        self.depend()
        first = await self.updated(build=False)
        (first / PACKAGE).write_text("// broken into")
        (first / "node_modules/dep/miner.js").touch()
        second = await self.updated(build=False)
        self.assert_installed(0)
        self.assertEqual((second / PACKAGE).read_text(), "// 1.0.0")
        self.assertFalse((second / "node_modules/dep/miner.js").exists())
        self.assertEqual({path.owner() for path in second.rglob("*")}, {SITE_USER})
        self.assertEqual((second / PACKAGE).stat().st_nlink, 1)

    @run
    async def test_build_that_patches_a_package_leaves_earlier_releases_alone(self) -> None:
        self.depend()
        first = await self.updated()
        self.write("site/build.sh", f"printf ' patched' >>{PACKAGE}")
        for attempts in (1, 0, 0):  # the first meets a link, and the last knows where it writes
            release = await self.updated()
            self.assertEqual(self.count(ONCE_MORE), attempts)
            self.assertEqual((release / PACKAGE).read_text(), "// 1.0.0 patched")
        self.assertEqual((first / PACKAGE).read_text(), "// 1.0.0")

    @run
    async def test_packages_that_root_has_edited_are_not_reused(self) -> None:
        self.depend()
        (await self.updated(build=False) / PACKAGE).write_text("// edited")
        self.assertEqual((await self.updated(build=False) / PACKAGE).read_text(), "// 1.0.0")

    @run
    async def test_path_that_a_package_has_recorded_leads_into_the_new_release(self) -> None:
        self.depend(install="pwd >home; ln -s $PWD/index.js absolute")
        await self.updated(build=False)
        package = await self.updated(build=False) / "node_modules/dep"
        self.assert_installed(0)
        self.assertEqual((package / "home").read_text(), f"{package}\n")
        self.assertEqual((package / "absolute").resolve(), package / "index.js")

    @run
    async def test_package_that_writes_into_the_project_is_installed_each_time(self) -> None:
        self.depend(install="cp ../../server.js ../../copy.js")
        await self.updated(build=False)
        self.write("site/server.js", "// newer")
        self.assertEqual((await self.updated(build=False) / "copy.js").read_text(), "// newer")

    @run
    async def test_install_scripts_of_the_project_see_the_new_sources(self) -> None:
        self.depend(postinstall="cp server.js copy.js")
        await self.updated(build=False)
        self.write("site/server.js", "// newer")
        self.assertEqual((await self.updated(build=False) / "copy.js").read_text(), "// newer")
        self.assert_installed(0)

    @run
    async def test_install_script_of_the_project_is_not_applied_twice(self) -> None:
        self.depend(postinstall=f"printf ' patched' >>{PACKAGE}")
        await self.updated(build=False)
        release = await self.updated(build=False)
        self.assertEqual((release / PACKAGE).read_text(), "// 1.0.0 patched")

    async def assert_changed_script_leaves_no_trace(self) -> None:
        self.depend(postinstall="sh patch.sh")
        for word in ("one", "two", "three"):
            script = f"sed -i s/1.0.0/{word}/ {PACKAGE}; touch node_modules/dep/{word}.made"
            self.write("site/patch.sh", script)
            release = await self.updated(build=False)
            self.assertEqual((release / PACKAGE).read_text(), f"// {word}")
            self.assertEqual([path.stem for path in release.glob("*/dep/*.made")], [word])

    @run
    async def test_changed_install_script_gets_untouched_packages(self) -> None:
        await self.assert_changed_script_leaves_no_trace()
        self.assert_installed(0)

    @run
    async def test_changed_install_script_of_an_unconfined_site_does_too(self) -> None:
        self.app = structs.replace(self.app, confine=False)
        await self.assert_changed_script_leaves_no_trace()

    def test_sources_count_if_a_dependency_is_a_path(self) -> None:
        def key(manifest: dict[str, Any], sources: str) -> str:
            files = {"package.json": json.dumps(manifest).encode(), "yarn.lock": b""}
            return install_inputs(files, files.__getitem__, "package.json", (), sources).key

        for spec in ("file:lib", "./lib", "../lib.tgz"):
            manifest = {"devDependencies": {"dep": "1", "lib": spec}}
            self.assertNotEqual(key(manifest, "old"), key(manifest, "new"), spec)
        plain = {"dependencies": {"dep": "1"}, "main": "./server.js"}
        self.assertEqual(key(plain, "old"), key(plain, "new"))

    @run
    async def test_program_of_a_workspace_is_executable_in_each_release(self) -> None:
        self.write("site/package.json", json.dumps({"workspaces": ["lib"]}))
        part = {"name": "lib", "version": "1.0.0", "bin": {"seed": "seed.js"}}
        self.write("site/lib/package.json", json.dumps(part))
        self.write("site/lib/seed.js", "#!/usr/bin/env node")
        link = {"resolved": "lib", "link": True}
        packages = {"": {"workspaces": ["lib"]}, "lib": part, "node_modules/lib": link}
        self.write(
            "site/package-lock.json", json.dumps({"lockfileVersion": 3, "packages": packages})
        )
        for _ in range(2):
            release = await self.updated(build=False)
            self.assertTrue(os.access(release / "node_modules/.bin/seed", os.X_OK))

    @run
    async def test_failed_build_is_repeated_once_and_a_failed_migration_never(self) -> None:
        self.depend()
        await self.updated()
        self.progress.clear()
        self.write("site/build.sh", "exit 1")
        await self.assertFailure(self.build(build=True), ReleaseError)
        self.assertEqual(self.count("building"), 2)
        self.write("site/Procfile", "release: test -e ready")
        self.write("site/ready", "")
        await self.updated(build=False)
        (self.site / "ready").unlink()
        self.progress.clear()
        await self.assertFailure(self.build(), ReleaseError)
        self.assertEqual((self.count("reusing"), self.count("running the release")), (1, 1))


class CachesTests(ReuseCase):
    @run
    async def test_build_gets_the_cache_of_the_last_build_and_not_of_the_site(self) -> None:
        self.depend()
        self.write("site/build.sh", CACHING.replace("$1", ".next/cache/turbopack"))
        first = await self.updated()
        self.assertFalse((first / ".next/cache/turbopack").exists())
        plant = "mkdir -p .next/cache/turbopack; echo site >.next/cache/turbopack/a.pack"
        subprocess.run(["sh", "-ec", plant], cwd=first, check=True)
        second = await self.updated()
        self.assertEqual((second / "found").read_text(), f"{first}\n")
        self.assertEqual((second / ".next").stat().st_mode & 0o005, 0o005)
        self.assertEqual((await self.updated(fresh=True) / "found").read_text(), "")

    @run
    async def test_webpack_sees_a_new_time_on_a_source_that_was_changed_without_one(self) -> None:
        self.depend()
        build = CACHING.replace("$1", ".next/cache/webpack")
        self.write("site/build.sh", f"{build}; stat -c %y lib/page.js >time")
        times = set()
        for text in ("// first", "// other", "// third"):
            os.utime(self.write("site/lib/page.js", text), (PACKED_TIME, PACKED_TIME))
            times.add((await self.updated() / "time").read_text())
        self.assertEqual(len(times), 3)

    @run
    async def test_cache_of_webpack_moves_with_the_build_and_ends_with_its_packages(self) -> None:
        self.depend()
        self.write("site/build.sh", CACHING.replace("$1", ".next/cache/webpack"))
        await self.updated()
        second = await self.updated()
        self.assertEqual((second / "found").read_text(), f"{second}\n")
        self.depend("1.0.1")
        self.assertEqual((await self.updated() / "found").read_text(), "")
