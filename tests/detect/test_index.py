"""The index of a project's sources: roles of files, queries and the import graph."""

from __future__ import annotations

from unittest import TestCase

from hypothesis import given, settings
from hypothesis import strategies as st

from ood.detect.core.project import Project
from ood.detect.source.environment import env_reads, is_only_tested, reads_in
from ood.detect.source.file import CHARACTERS_MAX, SourceFile
from ood.detect.source.index import SourceIndex, index_mode, index_of
from ood.detect.source.roles import FileRole
from ood.detect.source.tracing import DataFlow
from tests.detect.support import Tree, package

CODE = "connect(process.env.A)\n"


def indexed(files: dict, directory: str = "") -> SourceIndex:
    return index_of(Project(Tree(files), directory))


def paths(found) -> set[str]:
    return {each.path for each in found}


class RoleTests(TestCase):
    def test_tests_tools_and_vendored_files_are_not_the_apps_code(self) -> None:
        own = {"server.js", "bin/www", "app/api/public/route.ts", "src/docs/page.tsx"}
        others = (
            "playwright/login.ts cypress/a.js .storybook/main.js src/a.test.ts src/__mocks__/a.js "
            "playwright.config.ts examples/a.js public/a.js vendor/a.js lib/a.min.js dist/a.js "
            "node_modules/a/index.js types.d.ts"
        )
        files = dict.fromkeys((*own, *others.split()), CODE)
        files["lib/packed.js"] = "connect();" * 2_000
        files["package.json"] = package(scripts={"start": "node ./bin/www"})
        self.assertEqual(paths(indexed(files).calls("connect", roles=FileRole.OWN)), own)

    def test_script_belongs_to_the_app_only_if_that_loads_it(self) -> None:
        scripts = {"start": "node server.js", "import": "node import.js"}
        files = dict.fromkeys(("scripts/loaded.js", "scripts/helper.js"), CODE)
        files["server.js"] = "require('./scripts/loaded')"
        files["import.js"] = "require('./scripts/helper')"
        index = indexed({**files, "package.json": package(scripts=scripts)})
        self.assertEqual(paths(index.files()), {"server.js", "scripts/loaded.js"})
        self.assertEqual(
            paths(index.files(roles=FileRole.SCRIPT)), {"import.js", "scripts/helper.js"}
        )

    def test_without_source_analysis_only_configuration_is_read(self) -> None:
        with index_mode(code=False):
            index = indexed(dict.fromkeys(("knexfile.js", "server.js", "src/db.config.js"), CODE))
        self.assertEqual(paths(index.calls("connect")), {"knexfile.js"})
        self.assertEqual(index.file("server.js").text, "")

    def test_oversized_or_broken_file_does_not_affect_others(self) -> None:
        files = {"a.js": CODE + "\n" * CHARACTERS_MAX, "b.js": "connect \0 {[`", "c.js": CODE}
        self.assertEqual(paths(indexed(files).calls("connect")), {"c.js"})


class QueryTests(TestCase):
    def test_calls_ignore_comments_texts_and_types(self) -> None:
        code = """// db.sync()
            const é = 'db.sync()', page = <p>db.sync()</p>; mydb.sync(); db.syncAll();
            await (db as Db)!.sync<T>(/* all */ { force: true })"""
        (call,) = SourceFile("a.tsx", code).calls("db.sync")
        self.assertEqual((call.place, call.argument(0).get("force").text), ("a.tsx:3", "true"))

    def test_strings_are_unescaped_and_have_holes(self) -> None:
        file = SourceFile("a.js", "/* DROP é */ run(`DROP\\n${name}\\u0021`); DROP()")
        self.assertEqual([node.template("?") for node in file.strings("DROP")], ["DROP\n?!"])

    def test_conditions_include_branches_operators_and_early_returns(self) -> None:
        file = SourceFile("a.js", "function f() { if (a) return; if (b) x(); else c && run() }")
        (call,) = file.calls("run")
        found = [(test.text, holds) for test, holds in call.conditions()]
        self.assertEqual(found, [("c", True), ("b", False), ("a", False)])

    def test_imports_are_found_anywhere_but_in_comments_and_texts(self) -> None:
        for code, expected in (
            ("import {\na\n} from 'a'\nimport 'b'", ("a", "b")),
            ("function f() {\nrequire(\n'a')\n}", ("a",)),
            ("/*\nrequire('a')\n*/", ()),
            ("f(`\nimport 'a'\n`)", ()),
        ):
            self.assertEqual(SourceFile("a.js", code + "\nf()" * 50).specifiers, expected, code)

    def test_imports_follow_aliases_and_workspaces_but_not_types(self) -> None:
        main = "import './a.js'; import '%/b'; export * from '@x/db'; import type T from './t'"
        files = {
            "package.json": {"workspaces": ["apps/*", "packages/*"]},
            "apps/web/package.json": package("@x/db"),
            "apps/web/tsconfig.json": {"compilerOptions": {"paths": {"%/*": ["lib/*"]}}},
            "apps/web/main.ts": main,
            **dict.fromkeys(("apps/web/a.ts", "apps/web/t.ts", "apps/web/lib/b/index.ts"), "1"),
            "packages/db/package.json": {"name": "@x/db", "main": "dist/index.js"},
            "packages/db/src/index.ts": CODE,
            "packages/other/package.json": {"name": "other"},
            "packages/other/index.ts": CODE,
        }
        index, shared = indexed(files, "apps/web"), "../../packages/db/src/index.ts"
        self.assertEqual(paths(index.loaded("main")), {"main.ts", "a.ts", "lib/b/index.ts", shared})
        self.assertEqual(paths(index.importers(shared)), {"main.ts"})
        self.assertEqual([read.place for read in env_reads(index)], ["packages/db/src/index.ts:1"])


class EnvironmentTests(TestCase):
    def test_reads_have_their_fallbacks(self) -> None:
        for code, fallback in (
            ("f(process.env.KEY)", None),
            ("f(x || process.env['KEY'])", None),
            ("f(Number(import.meta.env.KEY) || 1)", "1"),
            ("const { KEY: key = 1 } = process.env", "1"),
            ("const { KEY } = process.env; f(KEY ?? 1)", "1"),
            ("const key = process.env.KEY; f(key ?? 1); g(key)", None),
            ("const e = process.env; f(e.KEY, (e) => e.OTHER)", None),
            ("this.configService.get<string>('KEY', 1)", "1"),
            ("env.get('KEY').default(1)", "1"),
            ("import { KEY } from '$env/static/private'", None),
        ):
            reads = reads_in(SourceFile("a.ts", code))
            found = [(read.name, read.fallback and read.fallback.text) for read in reads]
            self.assertEqual(found, [("KEY", fallback)], code)

    def test_assignments_and_look_alikes_are_not_reads(self) -> None:
        code = "process.env.AA = 1; cache.get('BB'); f('process.env.CC') // process.env.DD"
        self.assertEqual(reads_in(SourceFile("a.js", code)), ())

    def test_variable_is_tested_unless_its_value_is_used(self) -> None:
        for code, expected in (
            ("if (a || process.env.A) f()", True),
            ("const a = process.env.A; f(a.trim() === 'on')", True),
            ("const a = process.env.A; if (a) f(a)", False),
        ):
            (read,) = reads_in(SourceFile("a.js", code))
            self.assertEqual(all(map(is_only_tested, read.uses)), expected, code)


class RobustnessTests(TestCase):
    TOKENS = (
        "a", "a.b", "f(", ")", "(", "{", "}", "[", "]", "const ", "=", "=>", ",", ";", ".", "...",
        "process.env", "require('pg')", "require('./a')", "import ", " from 'pg'", "export ", "?",
        "default ", "class ", "this", "`", "${", "'\\u{110000}'", "||", ":", "exports", "new ",
    )  # fmt: skip

    def examine(self, code: str) -> None:
        index = indexed({"a.ts": code})
        flow, file = DataFlow(index), index.file("a.ts")
        _ = [is_only_tested(read.node) for read in reads_in(file)], [*flow.package_calls("pg")]
        for call in file.calls("f"):
            _ = flow.member(flow.values(call), "b"), [*call.conditions()], call.keys

    @settings(deadline=None)
    @given(st.lists(st.sampled_from(TOKENS), max_size=40))
    def test_any_text_can_be_examined(self, tokens: list[str]) -> None:
        self.examine("".join(tokens))

    def test_deep_nesting_and_long_chains_can_be_examined(self) -> None:
        count = 1_500
        self.examine(f"f({'[' * count}process.env.A{']' * count})")
        self.examine(f"f(a{'.b()' * count}, 'a'{' + a' * count})")
        self.examine("".join(f"const a{n} = a{n + 1}\n" for n in range(count)) + "f(a0)")
        scripts = {f"scripts/{n}.js": f"require('./{n - 1}')" for n in range(400)}
        self.assertEqual(indexed(scripts).role("scripts/0.js"), FileRole.SCRIPT)
