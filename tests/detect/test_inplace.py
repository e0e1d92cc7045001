"""Detecting what to run in an existing directory, or explaining why that fails."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.inplace import DetectedStart, detect_start
from ood.detect.request import RUNNING, AnalysisRequest, StartScript
from ood.detect.runtime.analysis import analyse_runtime
from ood.errors import NotFoundError
from tests.detect.support import Tree


class FakeFiles:
    """A directory in memory."""

    def __init__(self, *names: str, package: object = None, directories: tuple[str, ...] = ()):
        self.files = dict.fromkeys(names, "")
        self.directories = directories
        if package is not None:
            text = package if isinstance(package, str) else json.dumps(package)
            self.files["package.json"] = text

    def text(self, name: str) -> str | None:
        return self.files.get(name)

    def has(self, name: str) -> bool:
        return name in self.files

    def has_directory(self, name: str) -> bool:
        return name in self.directories

    def names(self, directory: str) -> Sequence[str]:
        raise AssertionError(f"{directory} need not be listed")


def start(command: str, *names: str, **scripts: str) -> DetectedStart:
    package = {"scripts": {"start": command, **scripts}}
    return detect_start(FakeFiles(*names, package=package))


class StartTests(SynchronousTestCase):
    """scripts.start comes first."""

    def test_plain_node_command_runs_without_npm(self) -> None:
        """A plain node command is parsed, so that it can run without npm."""
        for command, values in (
            ("node a.js", {"script": "a.js"}),
            ("node ./a.js", {"script": "a.js"}),
            ("node a", {"script": "a.js"}),
            ("  node   a.js --port 80 x", {"script": "a.js", "args": ["--port", "80", "x"]}),
            (
                "NODE_ENV=production node a.js",
                {"script": "a.js", "env": {"NODE_ENV": "production"}},
            ),
            (
                "node --max-old-space-size=300 -r dotenv/config a.js",
                {
                    "script": "a.js",
                    "nodeArgs": ["--max-old-space-size=300", "-r", "dotenv/config"],
                },
            ),
        ):
            found = start(command, "a.js")
            self.assertEqual(found.values(), values, command)
            self.assertEqual(found.why, "scripts.start in package.json")

    def test_any_other_command_is_left_to_npm(self) -> None:
        for command in (
            "next start",
            "node a.js && echo done",
            "node a.js | tee log",
            "node $FILE",
            "node 'a.js'",
            "node --inspect a.js",
            "nodemon a.js",
            "node",
            "node -r x",
        ):
            self.assertEqual(
                start(command, "a.js").values(), {"script": "start", "interpreter": "npm"}, command
            )

    def test_script_with_a_prestart_step_is_left_to_npm(self) -> None:
        self.assertEqual(start("node a.js", "a.js", prestart="tsc").server.interpreter, "npm")

    def test_node_with_a_directory_is_left_to_npm(self) -> None:
        """``node DIRECTORY`` is left to npm, so that Node resolves it."""
        files = FakeFiles(package={"scripts": {"start": "node dist"}}, directories=("dist",))
        self.assertEqual(detect_start(files).server.interpreter, "npm")

    def test_missing_start_file_is_reported_with_a_build_hint(self) -> None:
        error = self.assertRaises(NotFoundError, start, "node dist/a.js", build="tsc")
        self.assertIn("dist/a.js, which does not exist", error.message)
        self.assertIn("ood init APP DIRECTORY", error.hint)

    def test_command_is_displayed_as_a_user_would_type_it(self) -> None:
        self.assertEqual(start("A=1 node -r x a.js b", "a.js").command(), "A=1 node -r x a.js b")
        self.assertEqual(start("next start").command(), "npm run start")


class FallbackTests(SynchronousTestCase):
    """Without a start script, main and the usual file names are tried."""

    def test_main_is_resolved_as_node_resolves_it(self) -> None:
        for main, file in (("a.js", "a.js"), ("./a", "a.js"), ("lib/", "lib/index.js")):
            found = detect_start(FakeFiles(file, "server.js", package={"main": main}))
            self.assertEqual((found.server.script, found.why), (file, "main in package.json"))

    def test_main_that_is_missing(self) -> None:
        """A missing main is skipped: ``npm init`` writes index.js even if there is none."""
        found = detect_start(FakeFiles("server.js", package={"main": "index.js"}))
        self.assertEqual(found.server.script, "server.js")

    def test_most_specific_name_wins(self) -> None:
        """The most specific name wins, with any of Node's extensions."""
        names = ["server.js", "server.mjs", "server.cjs", "app.js", "app.mjs", "index.js"]
        for position, name in enumerate(names):
            self.assertEqual(detect_start(FakeFiles(*names[position:])).server.script, name)

    def test_error_lists_the_names_that_were_tried(self) -> None:
        """If nothing is found, the error lists the names that were tried."""
        error = self.assertRaises(NotFoundError, detect_start, FakeFiles("README.md"))
        self.assertIn("server.js, app.js, index.js", error.message)

    def test_invalid_package_json_is_reported_as_such(self) -> None:
        error = self.assertRaises(NotFoundError, detect_start, FakeFiles("server.js", package="{"))
        self.assertIn("not valid JSON", error.message)

    def test_uninstalled_dependencies_are_noticed(self) -> None:
        package = {"dependencies": {"koa": "1"}}
        self.assertTrue(detect_start(FakeFiles("app.js", package=package)).uninstalled)
        there = FakeFiles("app.js", package=package, directories=("node_modules",))
        self.assertFalse(detect_start(there).uninstalled)

    _value = st.recursive(
        st.none() | st.booleans() | st.integers() | st.text(max_size=20),
        lambda inner: (
            st.lists(inner, max_size=3)
            | st.dictionaries(st.sampled_from(["start", "main", "x"]), inner, max_size=3)
        ),
        max_leaves=6,
    )

    @given(
        st.dictionaries(
            st.sampled_from(["scripts", "main", "dependencies", "name"]), _value, max_size=4
        )
    )
    def test_any_package_json_yields_a_result_or_a_hint(self, package: dict[str, Any]) -> None:
        """Any package.json yields either a result or an error with a hint."""
        try:
            found = detect_start(FakeFiles("server.js", package=package))
        except NotFoundError as error:
            self.assertTrue(error.hint)
        else:
            self.assertTrue(found.server.script and found.why and found.command())


class WorkerTests(SynchronousTestCase):
    """Programs that work without a port."""

    def check(self, wanted: bool, text: str, other: str = "", **values: Any) -> None:
        files = FakeFiles("worker.js", "lib/queue.js")
        files.files.update({"worker.js": text, "lib/queue.js": other})
        request = AnalysisRequest(
            stage=RUNNING, root="", app="a", start=StartScript("worker.js", **values)
        )
        self.assertIs(
            bool(analyse_runtime(Project(Tree(files.files)), request).worker), wanted, text
        )

    def test_program_with_background_work_and_no_listener_is_a_worker(self) -> None:
        """A program with a timer, queue or bot package and no way to listen is a worker."""
        self.check(True, "setInterval(() => work(), 1000)  // listens to no server")
        self.check(True, "const { Worker } = require('bullmq'); new Worker('mail', send)")
        self.check(True, "require('./lib/queue')", "import { Client } from 'discord.js'")

    def test_program_that_might_open_a_port_is_a_server(self) -> None:
        self.check(False, "")
        self.check(False, "console.log('done')")
        self.check(False, "require('bullmq'); require('express')().listen(3000)")
        self.check(False, "setInterval(work, 9); require('./lib/queue')", "http.createServer(f)")
        self.check(False, "setInterval(work, 9); require(`./${name}`)")
        self.check(False, "setInterval(work, 9); require('strapi')()")
        self.check(False, "setInterval(work, 9)", interpreter="npm")
