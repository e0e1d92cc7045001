"""The setting ``extraPackages``."""

from __future__ import annotations

from msgspec import structs

from tests.deploy.test_releases import ReleasesCase, run


class ExtraPackagesTests(ReleasesCase):
    @run
    async def test_development_dependency_is_installed_in_its_own_version(self) -> None:
        self.package(dependencies={}, devDependencies={"dep": "file:dep"})
        self.app = structs.replace(self.app, extra_packages=("dep",))
        self.assertTrue((await self.made() / "node_modules/dep/package.json").exists())
