"""Detection for projects without a known framework, from scripts, files and dependencies."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.building.backends import api_url_defaults
from ood.detect.building.examples import misplaced_manifest, missing_config_files, missing_settings
from ood.detect.building.frontends import missing_static_directory, unserved_frontend_directory
from ood.detect.core.plan import BuildPlan, Question, Result, Server
from ood.detect.core.project import Project
from ood.detect.detection import detect_serving, detectors, plan_build
from ood.detect.variables.envfiles import missing_env_files
from ood.errors import FrontendWithApi
from tests.detect.support import Tree, package, program

LOCK = {"package-lock.json": {}}


def served(files: dict[str, Any], built: dict[str, Any] | None = None) -> tuple[BuildPlan, Result]:
    """Return plan and result of a project that needs no answers."""
    tree = Tree({**LOCK, **files} if "package.json" in files else files)
    made = plan_build(tree)
    assert made.question is None, made
    tree.add(built or {})
    found = detect_serving(Tree(tree.files), made.directory)
    assert isinstance(found, Result), found
    return made, found


class StartTests(SynchronousTestCase):
    """Finding the start command."""

    def test_start_script_is_reduced_to_its_node_command(self) -> None:
        """A start script is reduced to its Node command, without development tools."""
        fastify = program("fastify-cli", "cli.js")
        fastify["node_modules/fastify-cli/package.json"] = {"bin": {"fastify": "cli.js"}}
        for scripts, command in (
            ({"start": "node ./bin/www"}, "node bin/www"),
            ({"start": "NODE_ENV=production node bin/www"}, "NODE_ENV=production node bin/www"),
            ({"start": "cross-env A=1 node bin/www -p 1"}, "A=1 node bin/www -p 1"),
            ({"start": "nodemon a"}, "node a.js"),
            ({"start": "nodemon --inspect"}, "node a.js"),
            ({"start": "DEBUG=a:* nodemon a"}, "DEBUG='a:*' node a.js"),
            ({"start": "nodemon -w src a.js --exec tsx"}, "node --import tsx a.js"),
            ({"start": "nodemon -x 'node -r ./b' -e js,json a -q"}, "node -r ./b a.js"),
            ({"start": "npm run x", "x": "node a"}, "node a.js"),
            ({"start": "node --watch a.js"}, "node a.js"),
            ({"start": "node --env-file=.env a.js"}, "node a.js"),
            ({"start": "node --env-file .env -r ./b a.js"}, "node -r ./b a.js"),
            ({"start": "node --permission --allow-fs-read=* a.js"},
             "node --permission '--allow-fs-read=*' a.js"),
            ({"start": "node a.js *.txt"}, "npm run start"),
            ({"start": "npm run build && node a.js"}, "node a.js"),
            ({"start": "nodemon", "start:prod": "node a.js"}, "node a.js"),
            ({"start": "ts-node-dev a.ts", "prod": "node a.js"}, "node a.js"),
            ({"start": "tsx src/x.ts"}, "node --import tsx src/x.ts"),
            ({"start": "fastify start -l info a.js"},
             "node node_modules/fastify-cli/cli.js start -l info a.js"),
            ({"start": "node migrate.js && node a.js"}, "npm run start"),
            ({"start": "node a.js | pino"}, "npm run start"),
            ({"start": "node a.js", "prestart": "node migrate.js"}, "npm run start"),
            ({"start": "node a.js", "prestart": "npm run build"}, "node a.js"),
            ({"start": "made-up --it"}, "npm run start"),
            ({"start": "vite --mode ssr", "serve": "node a.js"}, "node a.js"),
            ({"start": "node ."}, "node a.js"),
            ({"start": "node a.js -p $PORT"}, "node a.js -p '{port}'"),
            ({"start": "PORT=${PORT:-3000} node a.js"}, "PORT='{port}' node a.js"),
            ({"start": "node a.js $HOME"}, "npm run start"),
            ({"start": "./node_modules/.bin/fastify start"},
             "node node_modules/fastify-cli/cli.js start"),
            ({"start": "npx --yes tsx src/x.ts"}, "node --import tsx src/x.ts"),
            ({"start": "pm2 start a.js -i max --name shop -- --fast"}, "node a.js --fast"),
            ({"start": "pm2-runtime start ecosystem.config.js"}, "node bin/www"),
            ({"start": "forever start bin/www"}, "node bin/www"),
        ):  # fmt: skip
            values = package("fastify-cli", dev=["tsx"], scripts=scripts, main="./a")
            files = {"package.json": values, "bin/www": "", "a.js": "", "src/x.ts": "", **fastify}
            files["ecosystem.config.js"] = "module.exports = {apps: [{script: './bin/www'}]}"
            _, found = served(files)
            self.assertEqual(found.serving.command(), command, scripts)

    def test_procfile_comes_before_main_and_usual_file_names(self) -> None:
        """A Procfile comes first; without any script, main and the usual file names count."""
        express = package("express")
        for files, command in (
            ({"Procfile": "worker: x\nweb: node web.js\n", "web.js": "", "server.js": ""},
             "node web.js"),
            ({"Procfile": "release: x\nworker: node b.js", "b.js": "", "server.js": ""},
             "node b.js"),
            ({"Procfile": "web: cd server && node index.js", "index.js": "", "server/index.js": ""},
             "cd server && node index.js"),
            ({"package.json": {**express, "main": "lib/main"}, "lib/main.js": ""},
             "node lib/main.js"),
            ({"package.json": {**express, "main": "index.js"}, "app.js": ""}, "node app.js"),
            ({"package.json": express, "src/index.js": "", "dist/index.js": ""},
             "node dist/index.js"),
            ({"server.mjs": ""}, "node server.mjs"),
        ):  # fmt: skip
            _, found = served(files)
            self.assertEqual(found.serving.command(), command, files)

    def test_program_that_nodemon_has_for_a_files_ending_is_used(self) -> None:
        files = {"package.json": package(scripts={"start": "nodemon a.js"}), "a.js": ""}
        _, found = served({**files, "nodemon.json": {"execMap": {"js": "node -r ./b"}}})
        self.assertEqual(found.serving.command(), "node -r ./b a.js")

    def test_command_of_the_last_dockerfile_stage_is_used(self) -> None:
        """The last stage's command is used with its variables, if its file exists."""
        built = "FROM node:22 AS build\nRUN npm ci && \\\n  npm run build\nCMD node no.js\n"
        for text, command in (
            ('FROM node\nCMD [ "node", "lib/service.js" ]', "node lib/service.js"),
            ("from node\ncmd node lib/service.js", "node lib/service.js"),
            ('FROM node\nENTRYPOINT ["/sbin/tini", "--"]\nCMD ["/usr/local/bin/node", "a.js"]',
             "node a.js"),
            (built + "FROM node:22\n# CMD x\nENV A=1 PORT=80 B='2 3' D=/d\nENV C x\nCMD node a.js",
             "A=1 B='2 3' C=x node a.js"),
            ("FROM node AS base\nENV A=1\nCMD node a.js\nFROM base", "A=1 node a.js"),
            ("FROM node\nENV DB=redis://x:y@db:1/z IS=docker U=http://a.b/\nCMD node a.js",
             "U=http://a.b/ node a.js"),
            (built + "FROM nginx\nCOPY --from=build /app/dist /srv", "node server.js"),
            ("FROM node\nCMD node dist/gone.js", "node server.js"),
            ("FROM node\nCMD npm start", "node server.js"),
            ("FROM node\nCMD [1, {", "node server.js"),
            ("FROM node\nCMD npx x migrate && node a.js", "npx x migrate && node a.js"),
            ("FROM node\nCMD npm ci --omit=dev && node a.js", "node a.js"),
            ("FROM node\nCMD yarn && npx x migrate && npx nest start --watch", "node server.js"),
            ("FROM node\nCMD sh -c 'npx x migrate && npx next dev'", "node server.js"),
            ("FROM node\nCMD node x.js && node /app/a.js", "node server.js"),
        ):  # fmt: skip
            files = {"package.json": package("express"), "Dockerfile": text, "server.js": ""}
            _, found = served({**files, "lib/service.js": "", "a.js": ""})
            self.assertEqual(found.serving.command(), command, text)

    def test_container_is_assembled_as_its_dockerfile_does_it(self) -> None:
        """A multi-package container is assembled as its Dockerfile does it."""
        text = """
            FROM node AS builder
            WORKDIR /app
            RUN npm i -g pnpm && pnpm install
            RUN pnpm --filter client run build && \\
                pnpm --filter server run build:node
            FROM node
            WORKDIR /srv
            COPY --from=builder /app/client/dist ./public
            COPY --from=builder /app/server/out/index.cjs /app/server/gone ./
            CMD ["node", "index.cjs"]
        """
        scripts = {"start": "vite", "build": "x"}
        files = {
            "package.json": package(dev=["bumpp"]),
            "pnpm-workspace.yaml": "packages:\n  - client\n  - server\n",
            "pnpm-lock.yaml": "lockfileVersion: '9.0'",
            "client/package.json": package(dev=["vite"], scripts=scripts),
            "server/package.json": package("hono", scripts={"dev": "tsx x.ts", "build": "edge"}),
            "Dockerfile": text,
        }
        built = {"client/dist/index.html": "", "server/out/index.cjs": ""}
        made, found = served(files, built)
        wanted = ["--filter client run build", "--filter server run build:node"]
        self.assertEqual([" ".join(one.arguments) for one in made.build], wanted)
        self.assertEqual((made.frontend, found.serving.command()), ("", "node index.cjs"))
        copies = [(one.source, one.target) for one in found.copies]
        wanted_copies = [("client/dist", "public"), ("server/out/index.cjs", "index.cjs")]
        self.assertEqual(copies, wanted_copies)

    def test_output_of_tsc_is_run(self) -> None:
        """tsc's output is run, with or without a build script."""
        for scripts, build in (
            ({"build": "tsc", "start": "node dist/index.js"}, ("run", "build")),
            ({"start": "node dist/index.js"}, ("exec", "--no", "--", "tsc")),
        ):
            values = package(dev=["typescript"], scripts=scripts)
            files = {"package.json": values, "tsconfig.json": "{}", "src/index.ts": ""}
            made, found = served(files, {"dist/index.js": ""})
            self.assertEqual([one.arguments for one in made.build], [build])
            self.assertEqual(found.serving.command(), "node dist/index.js")

    def test_server_in_a_common_output_location_is_found(self) -> None:
        """A server in a common output location is found without knowing the build tool."""
        values = package("solid-js", scripts={"build": "vinxi build", "dev": "vinxi dev"})
        _, found = served({"package.json": values}, {".output/server/index.mjs": ""})
        self.assertEqual(found.serving.command(), "node .output/server/index.mjs")


class FileTests(SynchronousTestCase):
    """Static sites, whose sources must never be published."""

    def test_plain_html_needs_no_package_manager_or_build(self) -> None:
        made, found = served({"index.html": "", "style.css": ""})
        self.assertEqual((made.manager, found.settings()), (None, {"type": "static"}))

    def test_client_side_router_implies_a_fallback_to_the_index(self) -> None:
        """A client-side router implies a fallback to index.html, whatever the build tool."""
        for router, fallback in (("react-router-dom", "index.html"), ("left-pad", None)):
            files = {"package.json": package(router, scripts={"start": "rsbuild dev"})}
            _, found = served(files, {"dist/index.html": ""})
            self.assertEqual(found.settings().get("fallback"), fallback)

    def test_output_of_an_unknown_build_tool_is_published(self) -> None:
        values = package(dev=["webpack"], scripts={"build": "webpack", "start": "webpack serve"})
        files = {"package.json": values, "public/index.html": "", "src/index.js": ""}
        _, found = served(files, {"dist/index.html": ""})
        self.assertEqual(found.settings(), {"type": "static", "root": "dist"})

    def test_static_file_servers_are_replaced_by_ood(self) -> None:
        """ood replaces static file servers such as serve and http-server."""
        for start, settings in (
            ("serve -s build", {"type": "static", "root": "build", "fallback": "index.html"}),
            ("http-server ./build -p 80", {"type": "static", "root": "build"}),
        ):
            values = package("serve", "http-server", scripts={"start": start})
            _, found = served({"package.json": values, "build/index.html": ""})
            self.assertEqual(found.settings(), settings)


class PruneTests(SynchronousTestCase):
    """Dev dependencies are pruned unless the app loads them at run time."""

    def test_imports_are_followed_from_the_start_file(self) -> None:
        for text, prune in (
            ("require('express')", True),
            ("const x = require( './lib/b' )", False),
            ("import './lib/c.js'", True),
            ("import { x } from 'dotenv/config'", False),
        ):
            files = {
                "package.json": package("express", dev=["dotenv"]),
                "server.js": text,
                "lib/b.js": "await import('dotenv')",
                "lib/c.js": "import '../server.js'; import fs from 'node:fs'",
            }
            self.assertEqual(served(files)[1].prune, prune, text)

    def test_import_of_an_unlisted_package_prevents_pruning(self) -> None:
        """An imported package that is only a dev tool's dependency prevents pruning."""
        files = {"package.json": package("express", dev=["gulp"]), "server.js": "require('ms')"}
        for entry, prune in (({"dev": True}, False), ({}, True)):
            lock = {"packages": {"node_modules/ms": entry, "node_modules/gulp": {"dev": True}}}
            self.assertEqual(served({**files, "package-lock.json": lock})[1].prune, prune)
        installed = {"package-lock.json": "", "node_modules/ms/package.json": {}}
        self.assertFalse(served({**files, **installed})[1].prune)

    def test_imports_in_the_config_file_of_a_tool_count(self) -> None:
        """Imports in a tool's config file count, since the tool loads it at each start."""
        for tool, file in (("gulp", "gulpfile.js"), ("next", "next.config.mjs")):
            own = package(tool, dev=["plugin"], scripts={"start": f"{tool} start"})
            built = {**program(tool, "bin/cli.js"), ".next/BUILD_ID": ""}
            for text, prune in (("import p from 'plugin'", False), ("", True)):
                self.assertEqual(served({"package.json": own, file: text}, built)[1].prune, prune)

    def test_settings_in_yaml(self) -> None:
        """The config package needs a YAML parser, which may come only with dev tools."""
        for packages, prune in ((["config"], False), (["config", "js-yaml"], True)):
            files = {"package.json": package(*packages, dev=["eslint"]), "server.js": ""}
            self.assertEqual(served({**files, "config/default.yml": ""})[1].prune, prune)

    def test_prebuilt_package_without_a_lock_file_is_not_built(self) -> None:
        """A prebuilt package without a lock file, as from ``npm pack``, is not built."""
        values = package("express", scripts={"build": "tsc", "start": "node dist/a.js"})
        for lock, builds in (({}, 0), (LOCK, 1)):
            made = plan_build(Tree({"package.json": values, "dist/a.js": "", **lock}))
            self.assertEqual(len(made.build), builds)
            pages = package("express", scripts={"build": "vite build", "start": "node a.js"})
            built = {"package.json": pages, "a.js": "", "dist/index.html": "", **lock}
            self.assertEqual(len(plan_build(Tree(built)).build), builds)


class WorkspaceTests(SynchronousTestCase):
    """Several packages in one tree."""

    ROOT = package(workspaces=["apps/*", "packages/*"], scripts={"build": "turbo run build"})
    WEB = package("next", "ui", name="web", scripts={"build": "next build", "start": "next start"})
    UI = package(name="ui", scripts={"build": "tsc"}, exports={})

    def test_app_is_built_after_the_packages_that_it_depends_on(self) -> None:
        """The app is found, and built after the packages that it depends on."""
        files = {
            "package.json": self.ROOT,
            "apps/web/package.json": self.WEB,
            "packages/ui/package.json": self.UI,
            "packages/other/package.json": package(name="other", scripts={"build": "x"}),
        }
        built = {
            "apps/web/.next/BUILD_ID": "",
            **program("next", "dist/bin/next"),
        }
        made, found = served(files, built)
        self.assertEqual((made.directory, made.base), ("apps/web", ""))
        self.assertEqual([one.directory for one in made.build], ["packages/ui", "apps/web"])
        command = "node ../../node_modules/next/dist/bin/next start"
        self.assertEqual(found.serving.command(), command)
        self.assertEqual(found.settings()["directory"], "apps/web")

    def test_user_is_asked_to_choose_among_several_apps(self) -> None:
        """With several apps the user is asked to choose, and each choice is described."""
        admin = package("express", name="admin", scripts={"start": "node a"}, description="Orders")
        tree = Tree(
            {
                "package.json": package(),
                "pnpm-workspace.yaml": "packages:\n  # ours\n  - 'apps/*'\n  - \"!apps/old\"\n",
                "pnpm-lock.yaml": "",
                "apps/web/package.json": self.WEB,
                "apps/admin/package.json": admin,
                "apps/admin/a.js": "",
                "apps/old/package.json": self.WEB,
            }
        )
        question = plan_build(tree).question
        assert question is not None
        self.assertEqual(question.option, "directory")
        choices = [(one.value, one.text) for one in question.choices]
        self.assertEqual(choices, [("apps/admin", "Express: Orders"), ("apps/web", "Next.js")])
        question = plan_build(tree, {"directory": "apps/old2"}).question
        assert question is not None
        self.assertIn("no directory apps/old2", question.text)
        self.assertEqual(len(question.choices), 2)
        made = plan_build(tree, {"directory": "apps/admin/"})
        self.assertEqual((made.title, made.directory, made.base), ("Express", "apps/admin", ""))

    def test_deeply_nested_packages_are_found(self) -> None:
        """Packages nested in directories without a package.json are found too."""
        server = package(scripts={"start": "node index.js"})
        files = {f"{one}/server/package.json": server for one in ("final", "start")}
        question = plan_build(Tree(files)).question
        assert question is not None
        found = [one.value for one in question.choices]
        self.assertEqual(found, ["final/server", "start/server"])

    def test_server_and_its_static_front_end_are_one_site(self) -> None:
        """A server and its static front end are one site, whichever serves the pages."""
        start = 'concurrently "npm run start --prefix server" "npm run preview --prefix client"'
        client = {"client/package.json": package(dev=["vite"], scripts={"build": "vite build"})}
        files = {
            "package.json": package(scripts={"start": start}),
            "server/package.json": package(scripts={"start": "node index.js"}),
            **client,
        }
        made = plan_build(Tree(files))
        self.assertEqual((made.directory, made.frontend), ("server", "client"))
        files["server/index.js"] = "express.static('../client/dist')"
        made = plan_build(Tree(files))
        self.assertEqual((made.directory, made.frontend), ("server", ""))
        files["client/package.json"] = package("next", scripts={"start": "next start"})
        del files["server/index.js"]
        question = plan_build(Tree(files)).question
        assert question is not None
        self.assertEqual([one.value for one in question.choices], ["server", "client"])

    def test_front_end_is_found_beside_or_below_its_server(self) -> None:
        """A front end is found beside or below its server, with or without a package.json."""
        server = package("express", scripts={"start": "node index.js"})
        vite = package("react", dev=["vite"], scripts={"build": "vite build"})
        for files, wanted in (
            ({"backend/package.json": server, "frontend/package.json": vite}, "frontend"),
            ({"backend/package.json": server, "frontend/index.html": ""}, "frontend"),
            ({"package.json": server, "client/package.json": vite}, "client"),
            ({"package.json": server, "client/package.json": vite,
              "index.js": "res.render('home')"}, ""),
            ({"package.json": server, "client/package.json": vite,
              "index.js": "sendFile('public/index.html')"}, "client"),
            ({"package.json": server, "client/package.json": vite, "public/index.html": "",
              "index.js": "sendFile('public/index.html')"}, ""),
            ({"package.json": package("express", scripts={"start": "node api/a"}),
              "api/a.js": "import './b.js'", "api/b.ts": "static('client/build')",
              "client/package.json": vite}, ""),
            ({"package.json": server, "examples/package.json": vite}, ""),
            ({"api/package.json": package("@nestjs/core"), "web/package.json": vite}, "web"),
            ({"server/package.json": server, "client/package.json": package("expo")}, ""),
        ):  # fmt: skip
            self.assertEqual(plan_build(Tree(files)).frontend, wanted, files)

    def test_built_into_the_server(self) -> None:
        """A package whose bundler writes into the server's directory is built first."""
        files = {
            "package.json": package("express", scripts={"start": "node app.js"}),
            "app.js": "",
            "app/package.json": package("vue", scripts={"build": "webpack"}),
        }
        for place, built in (("'../public/app'", ["app", "app"]), ("'dist'", [])):
            settings = f"a = {{ output: {{ path: path.resolve(__dirname, {place}) }} }}"
            made = plan_build(Tree({**files, "app/webpack.config.js": settings}))
            self.assertEqual([one.directory for one in made.build], built)

    def test_missing_static_directory_gets_the_front_end(self) -> None:
        """A static directory that the server uses but the sources lack gets the front end."""
        for code, wanted in (
            ("use(express.static(__dirname + '/static'))", ("api/src/static", False)),
            ("static(join(__dirname, '..', 'build')); get('index.html')", ("api/build", True)),
            ("express.static(`${__dirname}/../../public`)", ("public", False)),
            ("express.static('public', {index: 'a'})", ("api/public", False)),
            ("express.static(join(process.cwd(), 'public'))", ("api/public", False)),
            ("__dirname = path.resolve(); static(join(__dirname, 'dist'))", ("api/dist", False)),
            ("express.static('uploads'); express.static('www')", ("", False)),
            ("express.static('../../public')", ("", False)),
        ):
            project = Project(Tree({"api/src/a.js": code, "api/www/logo.png": ""}), "api")
            self.assertEqual(missing_static_directory(project, Server("src/a.js")), wanted, code)

    def test_library_with_a_program(self) -> None:
        """If the main file only exports, the package's bin is started instead."""
        files = {"package.json": package("express", main="app.js", bin="cli.js"), "cli.js": ""}
        for code, script in (("module.exports = start", "cli.js"), ("app.listen(1)", "app.js")):
            self.assertEqual(served({**files, "app.js": code})[1].serving.script, script)

    def test_main_in_a_package(self) -> None:
        """A root that only installs its packages isn't the site."""
        root = {"main": "server/index.js", "scripts": {"postinstall": "x", "dev": "run-p dev:*"}}
        files = {
            "package.json": root,
            "server/package.json": package("express", scripts={"start": "node index.js"}),
            "server/index.js": "",
            "client/package.json": package("react", scripts={"build": "webpack"}),
            "client/public/index.html": "",
        }
        made = plan_build(Tree(files))
        self.assertEqual((made.directory, made.frontend), ("server", "client"))

    def test_started_from_the_root(self) -> None:
        """A root that delegates its start to a package runs it, with the root's build."""
        prod = "cross-env NODE_ENV=production node --require tsx/cjs node/server.ts"
        files = {
            "package.json": package(
                name="pads",
                scripts={
                    "prod": "pnpm --filter ep_pads run prod",
                    "build:pads": "pnpm --filter admin run build-copy",
                },
            ),
            "pnpm-workspace.yaml": "packages:\n  - src\n  - admin\n",
            "pnpm-lock.yaml": "",
            "src/package.json": package("express", "tsx", name="ep_pads", scripts={"prod": prod}),
            "src/node/server.ts": "",
            "admin/package.json": package("vite", name="admin", scripts={"build": "vite build"}),
        }
        made, found = served(files)
        self.assertEqual((made.directory, made.base), ("src", ""))
        built = [(" ".join(one.arguments), one.directory) for one in made.build]
        self.assertEqual(built, [("run build:pads", "")])
        command = "NODE_ENV=production node --require tsx/cjs node/server.ts"
        self.assertEqual(found.serving.command(), command)

    def test_packages_outside_a_workspace_are_installed_on_their_own(self) -> None:
        server = package("express", scripts={"start": "node server.js"})
        files = {
            "README.md": "",
            "server/package.json": server,
            "server/package-lock.json": {},
            "server/server.js": "",
        }
        made, found = served(files)
        self.assertEqual((made.directory, made.base), ("server", "server"))
        self.assertEqual(found.settings(), {"script": "server.js", "directory": "server"})

    def test_served_pages_of_a_sibling_package_are_built_too(self) -> None:
        """If the server serves a sibling package's pages, they are built as part of it."""
        server = package("express", scripts={"start": "node server.js"})
        client = {"client/package.json": package(dev=["vite"], scripts={"build": "vite build"})}
        for code, sends in (
            ("express.static(path.join(__dirname, '..', 'client', 'dist'))", True),
            ("express.static(`${__dirname}/../client/build`)", True),
            ("// the client is elsewhere", False),
            ("({ outDir: '../server/public' })", True),
        ):
            config = {"client/vite.config.js": code} if "outDir" in code else {}
            files = {"server/package.json": server, "server/server.js": code, **client, **config}
            made = plan_build(Tree(files))
            builds = [(*one.arguments, one.directory) for one in made.build]
            self.assertEqual((made.directory, made.frontend), ("server", "" if sends else "client"))
            expected = [("install", "client"), ("run", "build", "client")] if sends else []
            self.assertEqual(builds, expected, code)

    def test_client_below_the_server_is_built_unless_a_script_does_it(self) -> None:
        """A root server's client is built too, unless the server's own scripts build it."""
        files = {
            "server.js": "app.use(express.static('client/build'))",
            "client/package.json": package(scripts={"build": "react-scripts build"}),
        }
        made = plan_build(Tree({"package.json": package("express"), **files}))
        self.assertEqual([one.directory for one in made.build], ["client", "client"])
        own = package("express", scripts={"build": "npm i --prefix client && cd client && x"})
        made = plan_build(Tree({"package.json": own, **files}))
        self.assertEqual([one.directory for one in made.build], [""])

    def test_server_without_a_start(self) -> None:
        """A server is recognized whatever its script is called and however the root runs it."""
        client = {"client/package.json": package(dev=["vite"], scripts={"build": "vite build"})}
        both = 'concurrently "npm run api" "npm run ui"'
        root = package(
            scripts={"start": both, "api": "cd api && npm run dev", "ui": "cd client && x"}
        )
        loader = "-r ts-node/register/transpile-only"
        for scripts, command in (
            ({"dev": "cross-env A=1 nodemon main.js"}, "A=1 node main.js"),
            ({"dev": "ts-node-dev --respawn src/x.ts"}, "npm run dev"),
            ({"start": "nodemon src/x.ts"}, f"node {loader} src/x.ts"),
        ):
            api = package("express", dev=["ts-node"], scripts=scripts)
            files = {"api/package.json": api, "api/main.js": "", "api/src/x.ts": "", **client}
            if "ts" in str(scripts):
                del files["api/main.js"]
            for more in ({}, {"package.json": root}):
                made = plan_build(Tree({**files, **more}))
                self.assertEqual((made.directory, made.frontend), ("api", "client"), scripts)
                assert made.expected is not None
                self.assertEqual(made.expected.command(), command)

    def test_program_of_all(self) -> None:
        """Packages that another package combines into a program aren't separate sites."""
        whole = package("api", "ui", name="mail", bin={"mail": "dist/mail.js"})
        files = {
            "package.json": {"workspaces": ["packages/*"]},
            "packages/api/package.json": package("fastify", name="api", scripts={"dev": "x"}),
            "packages/ui/package.json": package("vite", name="ui", scripts={"build": "vite build"}),
            "packages/cli/package.json": whole,
        }
        self.assertEqual(plan_build(Tree(files)).directory, "packages/cli")

    def test_framework_script_is_the_build_but_a_docs_build_is_not(self) -> None:
        """A script that calls the framework is the build; a documentation build is not."""
        for scripts, wanted in (
            ({"build:pages": "vite build -c pages/vite.config.ts"}, ["run", "build:pages"]),
            ({"docs:build": "redoc build"}, ["exec", "--no", "--", "vite", "build"]),
        ):
            values = package("express", "vite", scripts={"start": "node a.js", **scripts})
            made = plan_build(Tree({"package.json": values, "package-lock.json": "", "a.js": ""}))
            self.assertEqual([[*one.arguments] for one in made.build], [wanted])

    def test_subpackage_that_the_root_starts_is_installed_too(self) -> None:
        """If the root starts a server in a subpackage, that package is installed too."""
        files = {
            "package.json": package("react", dev=["vite"], scripts={"start": "node server/main"}),
            "server/package.json": package("express"),
            "server/main.js": "",
        }
        made = plan_build(Tree(files))
        self.assertEqual(
            next((*one.arguments, one.directory) for one in made.build), ("install", "server")
        )

    def test_server_with_pages(self) -> None:
        """A server in a package that also builds static pages is not overlooked."""
        root = {"package.json": package("express", dev=["vite"]), "vite.config.js": ""}
        for name, code, command in (
            ("server/index.js", "app.listen(3000)", "node server/index.js"),
            ("src/index.js", "render(app)", "the files in dist"),
        ):
            _, found = served({**root, name: code}, {"dist/index.html": ""})
            self.assertEqual(found.serving.command(), command)

    def test_pages_of_its_own(self) -> None:
        """ood serves the built pages if the package's server doesn't."""
        root = package("express", "react", dev=["vite"], scripts={"start": "node api.js"})
        for code, pages in (("app.get('/api', list)", "dist"), ("express.static('dist')", "")):
            files = {"package.json": root, "vite.config.js": "", "api.js": code}
            _, found = served(files, {"dist/index.html": ""})
            tree = Tree({**files, "dist/index.html": ""})
            self.assertEqual(found.serving.command(), "node api.js")
            self.assertEqual(
                unserved_frontend_directory(Project(tree), found.serving, detectors()), pages
            )

    def test_root_that_starts_all_packages_is_not_offered_as_a_site(self) -> None:
        files = {
            "package.json": package(scripts={"start": "pnpm -r run start"}),
            "pnpm-workspace.yaml": "packages:\n  - apps/*\n",
            "apps/api/package.json": package("express", scripts={"start": "node x"}),
            "apps/web/package.json": package("next", scripts={"start": "next start"}),
        }
        question = plan_build(Tree(files)).question
        assert question is not None
        self.assertEqual([one.value for one in question.choices], ["apps/api", "apps/web"])

    def test_api_of_a_server(self) -> None:
        """A server-rendered front end and its API are one site, with paths from the code."""
        for code, port, paths, strip in (
            (
                "app.use('/api/v1', api); app.use('/files', serve(f)); router.get('/login')",
                "listen(process.env.PORT || 5000)",
                ("/api", "/files", "/socket.io"),
                False,
            ),
            ("app.get('/users', list)", "const port = process.env.PORT ?? '5000'", ("/api",), True),
        ):
            files = {
                "client/package.json": package("next", scripts={"start": "next start"}),
                "server/package.json": package("express", "socket.io", main="index.js"),
                "server/index.js": f"{code}\n{port}",
            }
            question = plan_build(Tree(files)).question
            assert question is not None
            site = FrontendWithApi("client", "server", paths, strip, 5000)
            self.assertEqual(question.site, site)
            self.assertEqual(plan_build(Tree(files), {"directory": "client"}).directory, "client")
        files["admin/package.json"] = package("next", scripts={"start": "next start"})
        question = plan_build(Tree(files)).question
        assert question is not None
        self.assertIsNone(question.site)

    def test_front_end_is_built_with_example_api_urls(self) -> None:
        example = (
            "# the API\nVITE_API='http://localhost:5000/api' # ours\nVITE_KEY=x\nB=http://a.example"
        )
        project = Project(Tree({"client/.env.example": example}), "client")
        self.assertEqual(api_url_defaults(project), {"VITE_API": "http://localhost:5000/api"})

    def test_api_address_without_an_example_is_the_site_itself(self) -> None:
        code = "get(`${import.meta.env.VITE_API_URL}/api/me`, import.meta.env.VITE_MAPS_URL)"
        files = {"src/App.jsx": code}
        self.assertEqual(api_url_defaults(Project(Tree(files))), {"VITE_API_URL": ""})
        files[".env.production"] = "VITE_API_URL=https://api.example"
        self.assertEqual(api_url_defaults(Project(Tree(files))), {})


class VariableTests(SynchronousTestCase):
    """Environment variables that a program needs."""

    def test_missing_env_files_are_found(self) -> None:
        """Missing env files are found, since Node and env-cmd won't run without them."""
        scripts = {
            "dev": "tsx --env-file=.env a.ts",
            "migrate": "node --env-file ../.env.local m.js",
            "test": "env-cmd -f ./test.env mocha",
            "start": "node --env-file=here.env --env-file=/etc/x --env-file-if-exists=b a.js",
        }
        files = {"api/package.json": package(scripts=scripts), "api/here.env": ""}
        found = missing_env_files(Project(Tree(files), "api"))
        self.assertEqual(found, ("api/.env", ".env.local", "api/test.env"))


class QuestionTests(SynchronousTestCase):
    """Questions for the user when detection fails."""

    def test_scripts_and_files_are_offered_and_the_answer_is_used(self) -> None:
        """Scripts and files are offered as choices, and the answer is used."""
        scripts = {"hello": "made-up", "test": "jest"}
        files = {"package.json": package("x", scripts=scripts), "tool.js": "", **LOCK}
        tree = Tree(files)
        made = plan_build(tree)
        question = detect_serving(Tree(tree.files), made.directory)
        assert isinstance(question, Question)
        self.assertEqual([one.value for one in question.choices], ["hello", "tool.js"])
        for answer, command in (("tool.js", "node tool.js"), ("hello", "npm run hello")):
            found = detect_serving(Tree(tree.files), made.directory, {"script": answer})
            assert isinstance(found, Result)
            self.assertEqual(found.serving.command(), command)

    def test_start_file_that_the_build_put_elsewhere_is_offered(self) -> None:
        """A start file that the build put elsewhere is offered; development tools are not."""
        scripts = {"dev": "node dist/index.js", "check-types": "x", "install": "x"}
        tree = Tree({"package.json": package(scripts=scripts), ".eslintrc.cjs": "", **LOCK})
        made = plan_build(tree)
        tree.add({"dist/src/index.js": ""})
        question = detect_serving(Tree(tree.files), made.directory)
        assert isinstance(question, Question)
        self.assertIn("The script dev runs dist/index.js, which doesn't exist", question.text)
        self.assertEqual([one.value for one in question.choices], ["dist/src/index.js"])


class OtherRuntimeTests(SynchronousTestCase):
    """Sites for runtimes other than Node."""

    def test_missing_runtime_is_reported_before_anything_is_installed(self) -> None:
        for files, name in (
            ({"package.json": package(scripts={"start": "bun index.ts"})}, ""),
            ({"deno.json": {"tasks": {"start": "deno run -A main.ts"}}, "main.ts": ""}, "Deno"),
            ({"package.json": package(), "deno.json": "{}"}, ""),
        ):
            self.assertEqual(plan_build(Tree(files)).lacking, name, files)
            self.assertEqual(plan_build(Tree(files), programs=["bun", "deno"]).lacking, "")

    def test_deno_site_is_started_with_its_own_start_task(self) -> None:
        _, found = served({"deno.json": {"tasks": {"start": "x"}}, "main.ts": ""})
        self.assertEqual(found.serving.command(), "exec deno task start")


class ExampleTests(SynchronousTestCase):
    """Example config files that apps leave for the installer to copy."""

    def test_example_config_is_reported_if_the_real_file_is_missing(self) -> None:
        names = ("config.sample.yml", "config/app-config.json.dist", "settings.json.template")
        files = dict.fromkeys((*names, "settings.json", "README.example.md", "config.yml.md"), "")
        found = [*missing_settings(Project(Tree(files)))]
        wanted = [("config.sample.yml", "config.yml"), (names[1], "config/app-config.json")]
        self.assertEqual(found, wanted)

    def test_config_file_is_required_if_the_program_needs_it(self) -> None:
        """A config file is required if the program can't run without it."""
        for code, required in (
            ("readFileSync(join(ROOT, 'config.json'))", True),
            ("require('./config')", True),
            ("require('./config.json').port", True),
            ("if (existsSync('config.json')) require('config.json')", False),
            ("existsSync('config.json') || die('Could not find config file')", True),
            ("require('./lib/config')", False),
            ("require('#lib/reader')", True),
        ):
            files = {
                "package.json": {"imports": {"#lib/*": {"default": "./lib/*.js"}}},
                "server.js": code,
                "config.example.json": "",
                "lib/config.js": "",
                "lib/reader.js": "readFileSync('config.json')",
            }
            found = [*missing_config_files(Project(Tree(files)), "server.js")]
            self.assertEqual(bool(found), required, code)

    def test_nested_package_counts_for_the_root_only_if_its_main_is_there(self) -> None:
        """A subdirectory's package.json counts for the root only if its main is there."""
        for main, path in (("app.js", "install/package.json"), ("other.js", "")):
            files = {"app.js": "", "install/package.json": package(main=main)}
            self.assertEqual(misplaced_manifest(Tree(files)), path)
        self.assertEqual(misplaced_manifest(Tree({**files, "package.json": package("x")})), "")
