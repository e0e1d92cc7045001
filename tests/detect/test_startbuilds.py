"""What a start script builds before its server is built with the release."""

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.building.commands import start_of_script
from ood.detect.core.project import Project
from ood.detect.detection import plan_build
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
        (build.directory, " ".join(build.arguments))
        for build in plan_build(Tree(files), answers).build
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

    def test_tool_is_run_only_with_the_arguments_that_the_start_gives_it(self):
        scripts = {"start": "vite build web && node server.js"}
        own = package("express", dev=["vite"], scripts=scripts)
        found = builds({"package.json": own, "server.js": "listen()"})
        self.assertEqual(found, [("", "exec --no -- vite build web")])

    def test_start_that_installs_and_builds_a_front_end_is_left_to_the_build(self):
        ui = "cd ui && npm install && npm run build"
        for before, is_built in (
            ("npm run client", True),
            (f"{ui} && cd ..", True),
            (f"({ui})", True),
            ("npm ci --prefix ui && npm run build --prefix ui", True),
            (ui, False),
            (f"{ui} && node copy.js && cd ..", False),
            ("cd ui && npm install && cd ..", False),
        ):
            scripts = {"start": f"{before} && node server.js", "client": ui}
            files = {"package.json": package("express", scripts=scripts), "server.js": ""}
            files["ui/package.json"] = MEMBERS["pages/package.json"]
            serving = start_of_script(Project(Tree(files)), "start").serving
            self.assertEqual(serving.script, "server.js" if is_built else "start", before)
            if is_built:
                self.assertEqual(builds(files), [("ui", "install"), ("ui", "run build")], before)

    def test_build_tool_that_a_start_command_calls_itself_is_left_to_the_build(self):
        ui = "cd ui && npm install && npx vite build --mode live"
        expected = [("ui", "install"), ("ui", "exec --no -- vite build --mode live")]
        for start, procfile in (
            ("npm run client && node server.js", ""),
            (f"{ui} && cd .. && node server.js", ""),
            ("node server.js", "web: npm run client && node server.js"),
        ):
            files = {"package.json": package("express", scripts={"start": start, "client": ui})}
            files |= {"server.js": "", "Procfile": procfile, "ui/package.json": package()}
            self.assertEqual(builds(files), expected, start)
            self.assertEqual(plan_build(Tree(files), {}).expected.script, "server.js", start)

    def test_build_tool_that_keeps_watching_is_no_build(self):
        scripts = {"start": "vite build --watch && node server.js"}
        self.assertEqual(builds({"package.json": package(scripts=scripts), "server.js": ""}), [])

    def test_start_does_not_install_the_packages_again(self):
        for before, script in (
            ("npm install", "server.js"),
            ("yarn", "server.js"),
            ("npm i --prefix ui", "start"),
        ):
            files = {"package.json": package(scripts={"start": f"{before} && node server.js"})}
            serving = start_of_script(Project(Tree({**files, "server.js": ""})), "start").serving
            self.assertEqual(serving.script, script, before)

    def test_other_steps_of_a_start_that_installs_or_builds_still_run(self):
        own = {"build": "tsc", "push": "drizzle-kit push", "setup": "yarn && node a.js"}
        own |= {"ui-install": "npm i --prefix ui", "ui-build": "npm run build --prefix ui"}
        for scripts, line in (
            ({"start": "npm i && node a.js && node s.js"}, "node a.js && node s.js"),
            ({"start": "npm run build && npm run push && node s.js"}, "npm run push && node s.js"),
            ({"prestart": "npm ci && npm run push"}, "(npm run push) && node s.js"),
            ({"start": "npm run setup && node s.js"}, "(node a.js) && node s.js"),
            ({"start": "npm run ui-install && npm run ui-build && node s.js"}, "node s.js"),
            ({"start": "cd ui && npm i && node s.js"}, "npm run start"),
            ({"start": "node a.js || npm i && node s.js"}, "npm run start"),
            ({"start": "npm run push && node s.js"}, "npm run start"),
            ({"start": "rm -rf tmp && node a.js && node s.js"}, "npm run start"),
            ({"start": "npm run dev:build && node s.js", "dev:build": "make"}, "npm run start"),
            (
                {"start": "npm i && npm run a && node s.js", "a": "npm run a && " * 3},
                "npm run start",
            ),
        ):
            files = {"package.json": package(scripts={"start": "node s.js", **own, **scripts})}
            serving = start_of_script(Project(Tree({**files, "s.js": ""})), "start").serving
            self.assertEqual(serving.command(), line, scripts)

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
