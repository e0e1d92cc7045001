"""Each app of the catalog keeps its data through its whole life."""

from __future__ import annotations

import shutil
from contextlib import ExitStack
from pathlib import Path
from tempfile import mkdtemp

from twisted.trial.unittest import SynchronousTestCase

from ood.recipes.shipped import catalog
from tests.integration.catalog.life_cycle import LifeCycle, driver_for
from tests.integration.catalog.servers import PackageServer, PlainServer
from tests.support import debian
from tests.support.apps import require_registry


class LifeCycleCase(SynchronousTestCase):
    def setUp(self) -> None:
        require_registry()
        self.backups = Path(mkdtemp(prefix="ood-catalog-", dir="/var/tmp"))
        self.addCleanup(shutil.rmtree, self.backups)
        self.stack = ExitStack()
        self.addCleanup(self.stack.close)


class SmallAppTests(LifeCycleCase):
    def test_wiki_keeps_its_data_for_life(self) -> None:
        if shutil.which("restic") is None:
            self.skipTest("restic is not installed")
        LifeCycle("tiddlywiki", PlainServer(self.stack), self.backups).run()

    def test_wiki_is_set_up_in_private_and_keeps_its_data_in_an_update(self) -> None:
        LifeCycle("tiddlywiki", PlainServer(self.stack), self.backups).run(last="update")

    def test_each_recipe_has_a_driver(self) -> None:
        for recipe in catalog():
            self.assertTrue(driver_for(recipe).previous)


class PackageTests(LifeCycleCase):
    """Has a test for each recipe."""

    def assert_keeps_data(self, recipe: str) -> None:
        if missing := debian.lacks():
            self.skipTest(missing)
        if catalog()[recipe].database == "mongodb" and shutil.which("mongod") is None:
            self.skipTest("MongoDB is not installed")
        LifeCycle(recipe, PackageServer(self.stack, self.backups), self.backups).run()


def _add_tests() -> None:
    for recipe in catalog():

        def test(self: PackageTests, recipe: str = recipe) -> None:
            self.assert_keeps_data(recipe)

        setattr(PackageTests, f"test_{recipe.replace('-', '_')}_keeps_its_data_for_life", test)


_add_tests()
