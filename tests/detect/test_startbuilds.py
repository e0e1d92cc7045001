"""What a start script builds before its server is built with the release."""

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.detection import plan
from tests.detect.support import Tree, package

MEMBERS = {
    "api/package.json": package("express", name="api", scripts={"start": "node index.js"}),
    "api/index.js": "listen()",
    "pages/package.json": package(
        dev=["vite"], name="@shop/pages", scripts={"build": "vite build"}
    ),
}
PAGES = [("pages", "run build")]


def builds(files, **answers):
    return [
        (build.directory, " ".join(build.arguments)) for build in plan(Tree(files), answers).build
    ]


def workspace(**scripts):
    return {"package.json": package(workspaces=["api", "pages"], scripts=scripts), **MEMBERS}


class StartBuildTests(SynchronousTestCase):
    def test_other_package_is_built_however_the_script_names_it(self):
        for command in (
            "npm run build -w pages",
            "npm --workspace=@shop/pages run build",
            "yarn workspace @shop/pages build",
            "pnpm --filter ./pages build",
            "npm run build --workspaces --if-present",
            "npm run pages",
        ):
            files = workspace(start=f"{command} && npm start -w api", pages="cd pages; yarn build")
            self.assertEqual(builds(files), PAGES, command)

    def test_nothing_is_built_twice(self):
        files = workspace(start="npm run build && npm start -w api", build="npm run build -w pages")
        self.assertEqual(builds(files), [("", "run build")])

    def test_own_scripts_that_build_are_run(self):
        scripts = {
            "prestart": "npm run build:css",
            "start": "npm run clean && npm run build:js && node server.js",
            **dict.fromkeys(("build:css", "build:js", "clean"), "true"),
        }
        files = {"package.json": package("express", scripts=scripts), "server.js": ""}
        self.assertEqual(builds(files), [("", "run build:css"), ("", "run build:js")])

    def test_front_end_that_a_workspaces_server_sends_is_built(self):
        files = {**workspace(), "api/index.js": "app.use(express.static('../pages/dist'))"}
        self.assertEqual(builds(files, directory="api"), PAGES)
