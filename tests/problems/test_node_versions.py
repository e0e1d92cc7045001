"""The remedies for a line of Node.js that ends."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.model.apps.recipes import AppliedRecipe
from ood.model.document import App
from ood.problems.sources.node_versions import _ending


def from_catalog(title: str, node: str) -> App:
    recipe = AppliedRecipe(title=title, settings={"node": node})
    return App(source=f"npm:{title.lower()}", node=node, recipe=recipe)


class EndOfLifeTests(SynchronousTestCase):
    def test_app_whose_recipe_needs_the_line_is_not_told_to_leave_it(self):
        apps = {"cms": from_catalog("Directus", "22"), "shop": App(node="22")}
        upgrade, wait = _ending(22, apps).remedies
        self.assertEqual({action.app for action in upgrade.actions}, {"shop"})
        self.assertEqual(wait.command, "")
        self.assertIn("cms may not work on a later line", wait.text)

    def test_app_gets_the_later_line_with_its_newer_recipe(self):
        (remedy,) = _ending(22, {"blog": from_catalog("Ghost", "22")}).remedies
        self.assertEqual(remedy.command, "ood update blog --new-recipe")
