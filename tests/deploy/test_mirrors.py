"""Lock files that name a developer's registry mirror."""

from __future__ import annotations

import base64
import hashlib
import json
from urllib.parse import quote

from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.core.mirrors import mirrors_in, without_mirrors
from ood.errors import ReleaseError
from tests.deploy.test_releases import ReleasesCase, run
from tests.support.ports import free_ports
from tests.support.registry import Registry

MIRROR = "https://nexus.example/repository/npm"
URL = f"{MIRROR}/@shop/cart/-/cart-1.0.0.tgz"
SUM = f"sha512-{'A' * 86}=="
FILE = "/cart/-/cart-1.0.0.tgz"


class FormatTests(SynchronousTestCase):
    def test_each_format_loses_the_mirror_and_keeps_the_checksum(self) -> None:
        yarn = f'"@shop/cart@1":\n  version "1.0.0"\n  resolved "URL#0a"\n  integrity {SUM}\n'
        pnpm = f"packages:\n  '@shop/cart@1.0.0':\n    resolution: {{integrity: {SUM}URL}}\n"
        bun = f'    "@shop/cart": ["@shop/cart@1.0.0", "URL", {{}}, "{SUM}"],\n'
        berry = (
            '"@shop/cart@npm:1":\n  resolution: "@shop/cart@npm:1.0.0URL"\n  checksum: 10c0/0a\n'
        )
        moved = "https://r.example/@shop/cart/-/cart-1.0.0.tgz"
        taobao = f"{MIRROR}/@shop/cart/download/@shop/cart-1.0.0.tgz?cache=0&other_urls=a%2Fb"
        for file, text, before, after in (
            ("yarn.lock", yarn, URL, moved),
            ("yarn.lock", yarn, URL.replace("@shop/", "@shop%2f"), moved),
            ("yarn.lock", yarn, taobao, moved),
            ("yarn.lock", berry, f"::__archiveUrl={quote(URL, safe='')}", ""),
            ("pnpm-lock.yaml", pnpm, f", tarball: {URL}", ""),
            ("bun.lock", bun, URL, ""),
        ):
            lock = text.replace("URL", before)
            self.assertEqual(list(mirrors_in(file, lock)), [MIRROR], before)
            changed = without_mirrors(file, lock, {MIRROR}, "https://r.example/")
            self.assertEqual(changed, text.replace("URL", after))

    def test_public_registry_other_downloads_and_unchecked_packages_stay(self) -> None:
        packages = {
            "a": {"resolved": URL},
            "b": {"resolved": f"https://registry.npmjs.org{FILE}", "integrity": SUM},
            "c": {"resolved": "https://cdn.example/xlsx-1.0.0/xlsx-1.0.0.tgz", "integrity": SUM},
        }
        lock = json.dumps({"packages": packages})
        self.assertEqual(mirrors_in("package-lock.json", lock), {})
        changed = without_mirrors("package-lock.json", lock, {MIRROR}, "")
        self.assertEqual(json.loads(changed), json.loads(lock))
        self.assertEqual(mirrors_in("package-lock.json", "{"), {})

    def test_yarn_1_is_bound_to_the_public_registry_in_its_lock_file(self) -> None:
        registry = "https://registry.npmjs.org"
        lock = f'cart@1:\n  resolved "{registry}{FILE}"\n  integrity {SUM}\n'
        self.assertEqual(list(mirrors_in("yarn.lock", lock)), [registry])


class InstallTests(ReleasesCase):
    def setUp(self) -> None:
        super().setUp()
        self.configured, self.mirror = Registry(), Registry()
        self.addCleanup(self.configured.close)
        self.addCleanup(self.mirror.close)
        self.mirror.publish({"name": "cart", "version": "1.0.0"}, {"index.js": "// cart"})
        self.dead = f"http://127.0.0.1:{free_ports(1)[0]}"
        self.write("site/.npmrc", f"registry={self.configured.url}\nfetch-retries=0")

    def lock(self, mirror: str) -> None:
        digest = base64.b64encode(hashlib.sha512(self.mirror.files[FILE]).digest()).decode()
        cart = {"version": "1.0.0", "resolved": mirror + FILE, "integrity": f"sha512-{digest}"}
        site = {"name": "site", "dependencies": {"cart": "^1"}}
        lock = {"lockfileVersion": 3, "packages": {"": site, "node_modules/cart": cart}}
        self.write("site/package.json", json.dumps(site))
        self.write("site/package-lock.json", json.dumps(lock))

    @run
    async def test_packages_of_an_unreachable_mirror_come_from_the_registry(self) -> None:
        self.configured.publish({"name": "cart", "version": "1.0.0"}, {})
        self.configured.publish({"name": "cart", "version": "1.1.0"}, {})
        self.configured.files[FILE] = self.mirror.files[FILE]
        self.lock(f"{self.dead}/repository/npm")
        release = await self.made()
        self.assertEqual((release / "node_modules/cart/index.js").read_text(), "// cart")
        self.assertIn(
            "can't be used from here", " ".join(self.releases.listed("app", None)[0].notes)
        )

    @run
    async def test_registry_cannot_substitute_a_package(self) -> None:
        self.configured.publish({"name": "cart", "version": "1.0.0"}, {"index.js": "// other"})
        self.lock(self.dead)
        error = await self.refused(ReleaseError)
        assert isinstance(error, ReleaseError)
        self.assertIn("integrity checksum failed", " ".join(error.log))

    @run
    async def test_mirror_is_named_if_only_it_has_a_package(self) -> None:
        self.lock(self.dead)
        error = await self.refused(ReleaseError)
        self.assertIn(f"trying {self.dead.removeprefix('http://')} failed", error.message)

    @run
    async def test_mirror_that_works_is_used(self) -> None:
        self.lock(self.mirror.url)
        self.assertTrue((await self.made() / "node_modules/cart/index.js").exists())
