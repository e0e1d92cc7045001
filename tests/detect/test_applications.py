"""Apps from npm, which are either a program or a whole project."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.plan import Question, Result
from ood.detect.detection import detect_serving, plan_build
from tests.detect.support import Tree, package, program


def found(files: dict[str, Any]) -> Result:
    """Return the detection result for a release with these files."""
    tree = Tree(files)
    served = detect_serving(tree, plan_build(tree).directory)
    assert isinstance(served, Result)
    return served


class ApplicationTests(SynchronousTestCase):
    """Choosing the command for an app from npm."""

    def test_release_runs_the_bin_of_its_package(self) -> None:
        """The release runs its package's bin, whether or not ood knows the package."""
        for name in ("node-red", "some-tool"):
            files = {"package.json": package(name, ood={"app": name}), **program(name, "cli.js")}
            self.assertEqual(found(files).serving.command(), f"node node_modules/{name}/cli.js")

    def test_directory_with_only_a_known_app_installed_runs_it(self) -> None:
        made = package("node-red", name="x", main="index.js", scripts={"test": "echo no"})
        files = {"package.json": made, **program("node-red", "red.js")}
        self.assertEqual(found(files).serving.command(), "node node_modules/node-red/red.js")
        own = found({**files, "index.js": ""})
        self.assertEqual(own.serving.command(), "node index.js")

    def test_bin_of_an_unknown_installed_package_is_run(self) -> None:
        """An unknown installed package's bin is run too; a library leads to a question."""
        made = package("flows", name="x", main="index.js", scripts={"test": "echo no"})
        files = {"package.json": made, **program("flows", "bin/flows")}
        self.assertEqual(found(files).serving.command(), "node node_modules/flows/bin/flows")
        files["src/server.js"] = ""
        self.assertEqual(found(files).serving.command(), "node src/server.js")
        files["package.json"] = {**made, "dependencies": {"flows": "file:src"}}
        self.assertEqual(found(files).serving.command(), "node node_modules/flows/bin/flows")
        tree = Tree({"package.json": made, "node_modules/flows/package.json": {}})
        self.assertIsInstance(detect_serving(tree, ""), Question)

    def test_unpacked_tarball_is_started_by_its_bin(self) -> None:
        """An unpacked npm tarball is started by its bin, even in a subdirectory."""
        made = package("express", name="ep_pad", bin={"pad": "node/server.js"})
        for above in ("", "src/"):
            files = {f"{above}package.json": made, f"{above}node/server.js": "", "README": ""}
            served = found(files)
            self.assertEqual(served.serving.command(), "node node/server.js")
            self.assertEqual(served.directory, above.rstrip("/"))

    def test_known_app_can_come_with_a_generated_start_file(self) -> None:
        for about in ({"ood": {"app": "directus"}}, {"name": "my-cms"}):
            tree = Tree(
                {"package.json": package("directus", **about), **program("directus", "cli.js")}
            )
            made = plan_build(tree)
            tree.add(dict(made.files))
            served = detect_serving(Tree(tree.files), made.directory)
            assert isinstance(served, Result)
            self.assertEqual(served.settings()["script"], "start.mjs")

    def test_package_without_a_bin_is_the_release_itself(self) -> None:
        """A package without a bin is the release itself; a known one gets its settings."""
        files = {"index.js": "", "pnpm-lock.yaml": ""}
        plain = found({"package.json": package("express", name="some-blog"), **files})
        self.assertEqual(plain.settings(), {"script": "index.js"})
        ghost = found({"package.json": package("express", name="ghost", version="6.0.1"), **files})
        self.assertEqual(ghost.title, "Ghost 6.0.1")
        settings = ghost.settings()
        self.assertEqual(settings["script"], "index.js")
        self.assertEqual(settings["env"]["database__connection__filename"], "{data}/ghost.db")
        self.assertIn("content/images/", settings["shared"])
        patience = {"listenTimeout": 300_000, "healthTimeout": 300_000, "healthPath": "/"}
        self.assertEqual({**settings, **patience}, settings)
