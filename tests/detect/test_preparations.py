"""Setup steps that scripts take for granted, usually done by hand or in a Dockerfile."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.detection import plan_build
from tests.detect.support import Tree, package
from tests.detect.test_generic import served

SERVER = package("express", scripts={"start": "node index.js"})
VITE = package("react", dev=["vite"], scripts={"build": "vite build"})


def builds(files: dict[str, Any]) -> list[str]:
    return [
        " ".join((f"{one.directory}:", *one.arguments)) for one in plan_build(Tree(files)).build
    ]


class BuildTests(SynchronousTestCase):
    def test_package_that_the_build_script_enters_is_installed(self) -> None:
        """A package that the build script enters is installed, unless a script does that."""
        for scripts, first in (
            ({"build": "cd client && npm run build"}, ["client: install"]),
            ({"build": "npm run ui", "ui": "npm run build --prefix client"}, ["client: install"]),
            ({"build": "cd client && npm ci && npm run build"}, []),
            ({"build": "cd client && yarn && yarn build"}, []),
            ({"build": "yarn --cwd client build", "postinstall": "npm i --prefix client"}, []),
            ({"build": "npm i --prefix client; cd nowhere"}, []),
        ):
            own = package("express", scripts={"start": "node index.js", **scripts})
            code = "static('client/dist')"
            files = {"package.json": own, "index.js": code, "client/package.json": VITE}
            found = builds(files)
            self.assertEqual(found[-len(first) - 1 :], [*first, ": run build"], scripts)
            self.assertEqual(found.count("client: install"), len(first), scripts)

    def test_scripts_of_a_dockerfile(self) -> None:
        """A Dockerfile's generating scripts run once; tests and other directories' don't."""
        names = ("build", "build:other", "install:components", "test:build", "generate:ui")
        own = package("express", scripts=dict.fromkeys(names, "x"))
        image = (
            "FROM node\nRUN npm install && npm run install:components && yarn test:build\n"
            "RUN cd ui && npm run generate:ui\nRUN npm run build:other && npm run generate:none"
        )
        found = builds({"package.json": own, "index.js": "", "Dockerfile": image})
        self.assertEqual(found, [": run install:components", ": run build"])

    def test_create_react_app_does_not_fail_on_warnings(self) -> None:
        """Create React App gets CI=false, even when nested, or it would fail on warnings."""
        for client, env in ((package("react-scripts"), {"CI": "false"}), (VITE, {})):
            made = plan_build(
                Tree({"package.json": SERVER, "index.js": "", "web/package.json": client})
            )
            self.assertEqual(made.env, env)

    def test_built_server_is_preferred_to_the_dev_script(self) -> None:
        own = package("@adonisjs/core", scripts={"dev": "node ace serve --hmr", "build": "x"})
        _, found = served({"package.json": own, "ace.js": ""}, {"build/bin/server.js": ""})
        self.assertEqual(found.serving.script, "build/bin/server.js")

    def test_built_server_of_an_nx_project_is_found(self) -> None:
        own = package("express", dev=["@nx/node"], scripts={"start": "nx serve", "build": "x"})
        _, found = served({"package.json": own}, {"dist/api/main.js": ""})
        self.assertEqual(found.serving.command(), "node dist/api/main.js")


class PackageTests(SynchronousTestCase):
    def test_docs_package_causes_a_question_only_beside_a_library(self) -> None:
        """A docs package beside a site causes no question; beside a library it does."""
        docs = {"docs/package.json": package("@docusaurus/core", scripts={"start": "x"})}
        site = {"server/package.json": SERVER, "client/package.json": VITE}
        made = plan_build(Tree({**docs, **site}))
        self.assertEqual((made.directory, made.frontend), ("server", "client"))
        library = {"lib/package.json": package(scripts={"start": "tsdx watch"})}
        self.assertIsNotNone(plan_build(Tree({**docs, **library})).question)

    def test_own_web_site(self) -> None:
        files = {"package.json": SERVER, "client/package.json": VITE, "web/package.json": VITE}
        self.assertEqual(plan_build(Tree(files)).frontend, "client")

    def test_plain_pages_of_the_server(self) -> None:
        """Pages that the server serves itself stay behind its login."""
        for code, frontend in (("use(login, express.static('web'))", ""), ("'web'", "web")):
            files = {"package.json": SERVER, "index.js": code, "web/index.html": ""}
            self.assertEqual(plan_build(Tree(files)).frontend, frontend)
