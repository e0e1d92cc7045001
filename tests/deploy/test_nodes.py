"""Choosing an app's Node version from its files, and fetching it from a package index."""

from __future__ import annotations

import json
import os
import tempfile
from datetime import date, datetime, timezone
from pathlib import Path
from typing import Any

from twisted.internet import reactor
from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.threads import deferToThread
from twisted.trial import unittest

from ood.common.clock import MonotonicClock
from ood.deploy.core.lockfiles import package_requirements
from ood.deploy.nodes import requirements, versions
from ood.deploy.nodes.releases import MIRROR_VARIABLE
from ood.deploy.nodes.versions import NodeVersions
from ood.deploy.nodes.wheel import unpack
from ood.detect.facts import Facts
from ood.errors import InvalidError, UnavailableError
from ood.model.document import App, Document
from ood.model.values.node_versions import NodeChoice, supported_lts
from ood.procmon.crashes import app_facts as crash_site
from ood.procmon.crashes.app_facts import collect_app_facts
from ood.system.command import NodeRuntime
from tests.integration.processes.workers import run
from tests.procmon.support import until
from tests.support.nodemirror import NodeMirror
from tests.support.nodewheel import only_wheels, tiny_wheel, write_wheel


class RequirementTests(unittest.SynchronousTestCase):
    """Node version requirements in a site's files."""

    def asked(self, package: dict[str, Any], **files: str) -> list[str]:
        names = {name.replace("_", ".", 1).replace("_", "-"): text for name, text in files.items()}
        return [*map(str, requirements.declared_requirements(package, names.get))]

    def test_requirements_are_read_most_specific_first(self) -> None:
        """Requirements are read from all known places, most specific first."""
        package = {
            "volta": {"node": "20.11.1"},
            "engines": {"node": ">=18"},
            "devEngines": {"runtime": [{"name": "node", "version": "^20"}]},
        }
        found = self.asked(
            package,
            _nvmrc="# ours\nlts/iron\n",
            _node_version="v20.11.0\n",
            _tool_versions="python 3.12\nnodejs 20.10.0 system\n",
        )
        self.assertEqual(
            found,
            [
                "volta.node in package.json: 20.11.1",
                ".nvmrc: lts/iron",
                ".node-version: v20.11.0",
                ".tool-versions: 20.10.0",
                "devEngines.runtime in package.json: ^20",
                "engines.node in package.json: >=18",
            ],
        )

    def test_old_image_or_tool_pins_an_old_node(self) -> None:
        """An old image, gulp or node-sass pins an old Node; images from 12 on allow newer."""
        image = "# ours\nFROM --platform=linux/amd64 docker.io/library/{} AS x\nRUN true\n"
        for name, text in (("node:6-onbuild", "6"), ("node:20.1-alpine", ">=20")):
            self.assertEqual(self.asked({}, Dockerfile=image.format(name)), [f"Dockerfile: {text}"])
        for package in ({"devDependencies": {"gulp": "^3.9"}}, {"dependencies": {"gulp": "3"}}):
            self.assertRegex(self.asked(package)[0], "^gulp .*: >=10 <12$")
        self.assertEqual(self.asked({"devDependencies": {"gulp": "4"}}, Dockerfile="FROM x"), [])
        for version, wanted in (("^4.14.0", ">=14 <15"), ("~7.0.1", ">=16 <18")):
            asked = self.asked({"dependencies": {"node-sass": version}})
            self.assertTrue(asked[0].endswith(f": {wanted}"), asked)

    def test_empty_and_mistyped_values_are_ignored(self) -> None:
        """Empty values and values of the wrong type are ignored."""
        for package in ({"engines": "20"}, {"engines": {"node": 20}}, {"volta": None}):
            self.assertEqual(self.asked(package, _nvmrc="\n"), [])


class NeedTests(unittest.SynchronousTestCase):
    """Node requirements of a site's packages, read from its lock file."""

    def asked(self, lock: Any, file: str = "package-lock.json", **package: Any) -> list[str]:
        text = lock if isinstance(lock, str) else json.dumps(lock)
        found = package_requirements(package, {file: text.encode()}.get)
        return [*map(str, found.direct), "others:", *map(str, found.indirect)]

    def test_direct_and_required_indirect_dependencies_count(self) -> None:
        """Direct dependencies (also in workspaces) and required indirect ones count."""
        packages = {
            "": {"dependencies": {"next": "^16"}, "devDependencies": {"old": "1", "plain": "1"}},
            "apps/web": {"dependencies": {"vite": "^7"}, "engines": {"node": "1"}},
            "node_modules/next": {"engines": {"node": ">=20.9.0"}},
            "node_modules/old": {"engines": ["node >= 0.6"]},
            "node_modules/plain": {},
            "node_modules/vite": {"engines": {"node": "^20.19.0 || >=22.12.0"}},
            "node_modules/other": {"engines": {"node": ">=22"}},
            "node_modules/next/node_modules/@x/same": {"engines": {"node": ">=22"}},
            "node_modules/builder": {"engines": {"node": ">=97"}, "dev": True},
            "node_modules/mac": {"engines": {"node": ">=98"}, "optional": True},
            "node_modules/both": {"engines": {"node": ">=99"}, "devOptional": True},
        }
        found = self.asked({"lockfileVersion": 3, "packages": packages})
        vite = "vite in package-lock.json: ^20.19.0 || >=22.12.0"
        other = "@x/same in package-lock.json: >=22"
        self.assertEqual(found, ["next in package-lock.json: >=20.9.0", vite, "others:", other])
        for lock in ("", "[", {"packages": 3}, {"lockfileVersion": 1, "dependencies": {}}):
            self.assertEqual(self.asked(lock), ["others:"])

    def test_old_and_new_pnpm_lock_files_are_read(self) -> None:
        """Both old and new pnpm lock file formats are read."""
        lock = """lockfileVersion: '9.0'

packages:

  '@scope/x@1.2.3':
    resolution: {integrity: sha512-x}
    engines: {node: '>=18'}

  next@16.0.0:
    resolution: {integrity: sha512-x}
    engines: {node: '>=20.9.0', npm: '>=9'}
    hasBin: true

  /vite@7.0.0:
    engines: {node: ^20.19.0 || >=22.12.0}

  other@1.0.0:
    engines: {node: '>=99'}

snapshots:

  next@16.0.0:
    dependencies:
"""
        site = {"dependencies": {"next": "16", "@scope/x": "1"}, "devDependencies": {"vite": "7"}}
        wanted = ["@scope/x in pnpm-lock.yaml: >=18", "next in pnpm-lock.yaml: >=20.9.0"]
        vite = "vite in pnpm-lock.yaml: ^20.19.0 || >=22.12.0"
        indirect = ["others:", "other in pnpm-lock.yaml: >=99"]
        self.assertEqual(self.asked(lock, "pnpm-lock.yaml", **site), [*wanted, vite, *indirect])


class AdviceTests(unittest.SynchronousTestCase):
    """The Node version to suggest when native code fails."""

    def setUp(self) -> None:
        self.now = datetime(2026, 12, 1, tzinfo=timezone.utc)
        self.patch(crash_site, "wall_time", lambda: self.now)

    def test_to_be_had(self) -> None:
        """The suggestion is a supported version, if possible one that the site asks for."""
        lines = [low[0] for low, _ in supported_lts(self.now.date()).intervals]
        for asked, wanted in (("^16", min(lines)), (f"^16 || ^{max(lines)}.1", max(lines))):
            choice = NodeChoice(version="system", lacking=f"engines.node: {asked} is not available")
            app = App(port=3001, cwd=self.mktemp(), script="server.js", node_choice=choice)
            self.assertEqual(collect_app_facts(app, [], Facts()).other_node, str(wanted))

    def test_not_the_same(self) -> None:
        """The running version is never suggested, and ``newer_node`` is always newer."""
        oldest, *newer = sorted(low[0] for low, _ in supported_lts(self.now.date()).intervals)
        app = App(port=3001, cwd=self.mktemp(), script="server.js")
        for node, other, next_one in (
            (None, oldest, "lts"),
            ((oldest - 2, 18, 0), oldest, "lts"),
            ((oldest, 11, 0), newer[0], str(newer[0])),
            ((newer[-1], 1, 0), oldest, str(newer[-1] + 1)),
        ):
            facts = collect_app_facts(app, [], Facts(), node=node)
            self.assertEqual((facts.other_node, facts.newer_node), (str(other), next_one), node)


class WheelTests(unittest.SynchronousTestCase):
    """Unpacking a wheel."""

    def test_corrupt_or_escaping_wheel_is_refused(self) -> None:
        """A wheel is refused if a file is corrupt or would land outside the target."""
        directory = Path(self.mktemp())
        directory.mkdir()
        wheel = tiny_wheel(directory, "22.1.0")
        wheel.write_bytes(wheel.read_bytes().replace(b"echo v22", b"echo v23"))
        with self.assertRaises(UnavailableError):
            unpack(wheel, directory / "damaged")
        wheel = write_wheel(directory, "22.2.0", {"bin/node": b"", "lib/../../../x": b""})
        with self.assertRaisesRegex(UnavailableError, "damaged"):
            unpack(wheel, directory / "outside")
        self.assertFalse((directory.parent / "x").exists())

    def test_doubled_slash_does_not_lead_out_of_the_target(self) -> None:
        """A doubled slash after the wheel's own directory doesn't lead out of the target."""
        directory = Path(self.mktemp()).absolute()
        directory.mkdir()
        outside = directory / "outside"
        wheel = write_wheel(directory, "22.2.0", {"bin/node": b"", str(outside): b""})
        self.assertRaises(UnavailableError, unpack, wheel, directory / "target")
        self.assertFalse(outside.exists())

    def test_unpacked_node_is_executable_by_app_users(self) -> None:
        """The unpacked Node is executable by app users despite the service's restrictive umask."""
        directory = Path(self.mktemp())
        directory.mkdir()
        self.addCleanup(os.umask, os.umask(0o077))
        unpack(tiny_wheel(directory, "22.1.0"), directory / "made")
        for path in (directory / "made", directory / "made/bin", directory / "made/bin/node"):
            self.assertEqual(path.stat().st_mode & 0o555, 0o555, path)


class VersionsTests(unittest.TestCase):
    """Choosing and fetching versions from a local mirror, or with pip from a directory."""

    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.addCleanup(os.system, f"rm -rf {self.directory}")
        self.directory.chmod(0o755)
        self.index = self.directory / "index"
        self.site = self.directory / "site"
        for one in (self.index, self.site):
            one.mkdir()
        self.machine = self.directory / "node"
        self.machine.write_text("#!/bin/sh\necho v20.5.0\n")
        self.machine.chmod(0o755)
        self.mirror = NodeMirror()
        self.addCleanup(self.mirror.close)
        for version in ("20.9.0", "22.1.0", "22.3.0", "23.0.0", "24.2.0"):
            self.mirror.publish(version)
        self.set_date(date(2026, 12, 1))
        self.restored: list[str] = []
        self.attempts = self.failures = 0
        self.versions = self.service(str(self.machine))

    def set_date(self, day: date) -> None:
        for module in (versions, requirements):
            self.patch(module, "today", lambda: day)

    def service(self, node: str | None) -> NodeVersions:
        inherited = {**os.environ, **only_wheels(self.index), MIRROR_VARIABLE: self.mirror.url}
        runtime = NodeRuntime(node, "/nowhere", self.directory / "nodes")
        clock = MonotonicClock(reactor)
        versions = NodeVersions(
            reactor,
            clock,
            deferToThread,
            runtime,
            restored=self.restored.append,
            settle=self.settle,
            inherited=inherited,
        )
        versions.startService()
        self.addCleanup(versions.stopService)
        return versions

    def settle(self, app: str) -> Deferred[None]:
        """Count an attempt to choose a Node for an app; fail the first ``failures`` attempts."""
        self.attempts += 1
        return (
            fail(UnavailableError("no network"))
            if self.attempts <= self.failures
            else succeed(None)
        )

    def app(self, engines: str | None = None, **values: Any) -> App:
        package = {} if engines is None else {"engines": {"node": engines}}
        (self.site / "package.json").write_text(json.dumps(package))
        return App(port=3001, cwd=str(self.site), script="server.js", **values)

    async def choose(self, app: App) -> str:
        choice = await self.versions.choose(app)
        return "system" if choice is None else choice.version

    @run
    async def test_minimum_version_of_a_dependency_counts_but_not_its_maximum(self) -> None:
        """When installing, a dependency's minimum Node version counts, but not its maximum."""
        npm = self.directory / "npm"
        npm.write_text("#!/bin/sh\n")
        npm.chmod(0o755)
        lock = self.site / "package-lock.json"
        for asked, wanted in (("^18", "system"), (">=22.2", "22.3.0"), ("^20.4 || ^22", "system")):
            package = {"engines": {"node": asked}}
            packages = {"": {"dependencies": {"x": "1"}}, "node_modules/x": package}
            lock.write_text(json.dumps({"packages": packages}))
            choice = await self.versions.choose(self.app(), installs=True)
            self.assertEqual("system" if choice is None else choice.version, wanted, asked)
            self.assertEqual(await self.choose(self.app()), "system")

    @run
    async def test_packages_of_packages(self) -> None:
        """An indirect dependency can require a newer Node, within the site's own range."""
        (self.directory / "npm").write_text("#!/bin/sh\n")
        (self.directory / "npm").chmod(0o755)
        old = {"engines": {"node": "^18.17 || >=20.3"}}
        packages = {"node_modules/x": {"engines": {"node": ">=22.2"}}, "node_modules/y": old}
        (self.site / "package-lock.json").write_text(json.dumps({"packages": packages}))
        for asked, wanted in ((None, "22.3.0"), (">=18 <23", "22.3.0"), ("^20", "system")):
            choice = await self.versions.choose(self.app(asked), installs=True)
            assert choice is not None
            self.assertEqual(choice.version, wanted, asked)
            said = f"engines.node in package.json: {asked}"
            reason = said if wanted == "system" else "x in package-lock.json: >=22.2"
            self.assertEqual(choice.because, reason)

    @run
    async def test_system_node_is_preferred_then_installed_then_oldest_lts(self) -> None:
        """The system's Node is preferred, then an installed one, then the oldest matching LTS."""
        seen = [await self.choose(self.app(one)) for one in (None, ">=18", ">=20.6 <23", "^22")]
        self.assertEqual(seen, ["system", "system", "22.3.0", "22.3.0"])
        self.assertEqual(self.versions.present(), ["22.3.0"])
        self.assertEqual(await self.choose(self.app(">=21")), "22.3.0")
        self.assertEqual(await self.choose(self.app(">=23")), "24.2.0")
        on_22 = NodeChoice(version="22.3.0")
        self.assertEqual(await self.choose(self.app(">=18", node_choice=on_22)), "22.3.0")
        self.assertEqual(await self.choose(self.app("^22", node="system")), "system")
        npm = (self.directory / "nodes/22.3.0/bin/npm").resolve()
        self.assertTrue(os.access(npm, os.X_OK))

    @run
    async def test_not_to_be_had(self) -> None:
        """An unavailable version falls back to the closest, unless it was set explicitly."""
        near = await self.versions.choose(self.app("20.7.1"))
        assert near is not None
        self.assertEqual((near.version, near.lacking), ("20.9.0", ""))
        old = await self.versions.choose(self.app("16.x"))
        assert old is not None
        self.assertEqual(old.version, "system")
        self.assertIn("engines.node in package.json: 16.x is not available", old.lacking)
        with self.assertRaisesRegex(
            InvalidError, r"16 is not available.*20\.5\.0.*22\.3\.0.*24\.2\.0"
        ):
            await self.versions.choose(self.app(node="16"))

    @run
    async def test_package_index_is_the_last_source_of_node(self) -> None:
        """If neither nodejs.org nor an npm registry answers, Node comes from a package index."""
        self.mirror.files.clear()
        for version in ("22.1.0", "22.4.0", "24.1.0"):
            tiny_wheel(self.index, version)
        self.assertEqual(await self.choose(self.app("^22")), "22.4.0")
        self.assertTrue(os.access(self.directory / "nodes/22.4.0/bin/npm", os.X_OK))

    @run
    async def test_error_says_what_to_do_if_no_version_can_be_fetched(self) -> None:
        """When no version can be fetched, the error says how to fix that."""
        self.mirror.files.clear()
        with self.assertRaisesRegex(UnavailableError, "pip says.*find-links"):
            await self.versions.choose(self.app(node="22"))
        choice = await self.versions.choose(self.app("^22"))
        assert choice is not None
        self.assertEqual(choice.version, "system")
        self.assertEqual(os.listdir(self.directory / "nodes"), [])

    @run
    async def test_no_machine_node(self) -> None:
        """Without a system Node, a site gets an LTS version or the closest to its requirement."""
        self.versions = self.service(str(self.directory / "none"))
        self.assertEqual(await self.choose(self.app()), "22.3.0")
        choice = await self.versions.choose(self.app("^18"))
        assert choice is not None
        self.assertEqual(choice.version, "20.9.0")
        self.assertEqual(choice.lacking, "engines.node in package.json: ^18 is not available")
        self.assertEqual(await self.choose(self.app("^22.99.1 || ^26.1")), "22.3.0")

    @run
    async def test_open_range_gets_the_oldest_lts_not_about_to_end(self) -> None:
        """An open range gets the oldest LTS not about to end, not another app's newer Node."""
        self.versions = self.service(None)
        self.assertEqual(await self.choose(self.app(node=">=20")), "24.2.0")
        self.assertEqual(await self.choose(self.app(">=14")), "22.3.0")
        self.set_date(date(2027, 3, 1))
        self.assertEqual(await self.choose(self.app(">=14")), "24.2.0")

    @run
    async def test_open_choice_offline(self) -> None:
        """An installed version will do if the preferred one can't be downloaded."""
        self.versions = self.service(None)
        await self.choose(self.app("^24"))
        self.mirror.files.clear()
        choice = await self.versions.choose(self.app(">=14"))
        self.assertEqual(choice, NodeChoice(version="24.2.0", because=choice.because))

    @run
    async def test_closest_version_replaces_one_that_fails_to_download(self) -> None:
        self.mirror.publish("22.1.0", damage=b"x")
        self.assertEqual(await self.choose(self.app("22.1.0")), "22.3.0")

    @run
    async def test_node_that_lacks_a_library_falls_back_or_is_refused(self) -> None:
        """A Node that lacks a library falls back to an older one, or is refused with a hint."""
        said = "error while loading shared libraries: libatomic.so.1: cannot open shared object"
        node = f"#!/bin/sh\necho $0: {said} >&2; exit 127\n"
        for version in ("25.1.0", "26.1.0", "26.2.0"):
            self.mirror.publish(version, node)
        self.versions = self.service(None)
        steps: list[str] = []
        choice = await self.versions.choose(self.app(">=26"), steps.append)
        self.assertEqual(choice.version, "24.2.0")
        self.assertIn("needs the library libatomic.so.1", choice.lacking)
        self.assertEqual(len([one for one in steps if "Node.js 26" in one]), 1, steps)
        with self.assertRaisesRegex(UnavailableError, "26.2.0 .*apt install libatomic1"):
            await self.versions.choose(self.app(node="26"))

    @run
    async def test_no_machine_npm(self) -> None:
        """If the system's Node has no npm, as on Debian, the closest version is fetched."""
        for machine, wanted in (("20.5.0", "20.9.0"), ("18.19.1", "22.3.0")):
            self.machine.write_text(f"#!/bin/sh\necho v{machine}\n")
            self.versions = self.service(str(self.machine))
            choice = await self.versions.choose(self.app(), installs=True)
            self.assertEqual(choice, NodeChoice(version=wanted, because="this server has no npm"))

    @run
    async def test_only_patch_and_security_releases_make_an_update_due(self) -> None:
        app = self.app("^22", node_choice=NodeChoice(version="22.1.0"))
        for version, security, due in (
            ("22.2.0", False, ""),
            ("24.0.1", True, ""),
            ("22.2.1", True, "22.3.0"),
            ("22.2.1", False, ""),
            ("22.1.1", False, "22.3.0"),
        ):
            self.mirror.publish(version, security=security)
            self.assertEqual(await self.versions.patch_for(app), due, version)

    @run
    async def test_new_app_and_build_get_a_security_release_but_a_restart_does_not(self) -> None:
        running = self.app(node="22", node_choice=await self.versions.choose(self.app("^22")))
        self.mirror.publish("22.4.0", security=True, damage=b"x")
        self.assertEqual(await self.choose(self.app("^22")), "22.3.0")
        self.mirror.publish("22.4.0", security=True)
        self.assertEqual(await self.choose(self.app("^22")), "22.4.0")
        self.assertEqual(await self.choose(running), "22.3.0")
        self.assertEqual((await self.versions.choose(running, installs=True)).version, "22.4.0")

    @run
    async def test_version_file_yields_to_a_security_release_unlike_enforced_pins(self) -> None:
        (self.site / ".nvmrc").write_text("22.1.0")
        app = self.app(node_choice=await self.versions.choose(self.app()))
        self.assertEqual(app.node_version(), "22.1.0")
        self.mirror.publish("22.2.0", security=True)
        self.assertEqual(await self.versions.patch_for(app), "22.3.0")
        patched = await self.versions.newest(app)
        self.mirror.files.clear()
        self.versions = self.service(None)
        self.assertEqual(await self.choose(self.app(node_choice=patched)), "22.3.0")
        self.assertEqual(await self.choose(self.app("22.1.0")), "22.1.0")
        self.assertEqual(await self.choose(self.app(node="22.1.0")), "22.1.0")

    @run
    async def test_update_stays_within_the_major_version(self) -> None:
        """An update stays within the major version, and pruning removes unused versions."""
        app = self.app("^22", node_choice=NodeChoice(version="22.1.0", because="x"))
        choice = await self.versions.newest(app)
        self.assertEqual(choice, NodeChoice(version="22.3.0", because="x"))
        await self.versions.choose(self.app("^24"))
        await self.versions.prune({"24.2.0"})
        self.assertEqual(self.versions.present(), ["24.2.0"])

    @run
    async def test_release_that_requires_no_version_keeps_the_apps_version(self) -> None:
        self.patch(self.versions, "_machine", lambda: succeed(None))
        choice = await self.versions.choose(self.app("^22"))
        self.patch(requirements, "today", lambda: date(2027, 6, 1))  # after its support
        kept = await self.versions.choose(self.app(node_choice=choice), installs=True)
        self.assertEqual(kept.version, choice.version)

    @run
    async def test_missing_version_in_use_is_fetched_again(self) -> None:
        """A missing version that an app uses is fetched again, as on a new machine."""
        choice = NodeChoice(version="22.1.0")
        apps = {"shop": self.app(running=True, node_choice=choice)}
        self.versions.converge(Document(apps=apps))
        await until(lambda: self.restored)
        self.assertEqual((self.restored, self.versions.present()), (["shop"], ["22.1.0"]))

    @run
    async def test_running_apps_get_a_node_if_the_system_has_none(self) -> None:
        """Without a system Node, only running Node apps with no version get one, with retries."""
        self.patch(versions, "RETRY_PAUSES_SECONDS", (0.0, 0.0))
        apps = {
            "shop": self.app(running=True),
            "stopped": self.app(),
            "own": self.app(running=True, node="system"),
            "script": self.app(running=True, interpreter="python3"),
        }
        self.versions.converge(Document(apps=apps))
        self.assertEqual(self.attempts, 0)
        self.failures = 2
        self.versions = self.service(None)
        self.versions.converge(Document(apps=apps))
        self.versions.converge(Document(apps=apps))
        await until(lambda: self.restored)
        self.assertEqual((self.restored, self.attempts), (["shop"], 3))
        self.attempts, self.failures = 0, 9
        self.versions.converge(Document(apps=apps))
        await until(lambda: self.attempts == 3)
        self.assertEqual(self.restored, ["shop"])
