"""The checking program finds what a site runs, and asks only the site's registries."""

from __future__ import annotations

import gzip
import json
import shutil
import tempfile
from pathlib import Path
from typing import Any

from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from ood.audit import registries
from ood.audit.core.npmrc import Registry as Address
from ood.audit.core.npmrc import registry_of, settings_from_file
from ood.audit.core.scan import ScanError, ScanRequest, ScanResult
from ood.audit.packages import installed_packages
from ood.audit.program import scan
from ood.model.document import App
from tests.support.facts import facts_of
from tests.support.holes import REACT2SHELL, publish
from tests.support.registry import Registry

BERRY_LOCK = """__metadata:
  version: 8

"ms@npm:^2.0.0, ms@npm:^2.1.0":
  version: 2.1.3
"tool@npm:1":
  version: 1.0.0
"web@npm:^15":
  version: 15.1.0
  dependencies:
    ms: "npm:^2.1.0"
"""


class SiteTestCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.site = Path(tempfile.mkdtemp(prefix="ood-audit-"))
        self.addCleanup(shutil.rmtree, self.site)

    def write(self, path: str, text: str) -> None:
        (self.site / path).parent.mkdir(parents=True, exist_ok=True)
        (self.site / path).write_text(text)

    def manifest(self, directory: str = ".", **values: Any) -> None:
        self.write(f"{directory}/package.json", json.dumps(values))

    def install(self, name: str, version: str = "1.0.0", below: str = ".", **values: Any) -> None:
        self.manifest(f"{below}/node_modules/{name}", name=name, version=version, **values)

    def order(self, script: str = "server.js", directory: str = "", **env: str) -> ScanRequest:
        place, env = str(self.site / directory), {"HOME": "/nonexistent", **env}
        return ScanRequest(top=str(self.site), directory=place, script=script, env=env)


class InstalledTests(SiteTestCase):
    def used(self, script: str = "server.js", directory: str = "") -> set[str]:
        order = self.order(script, directory)
        interpreter = {"": "npm", ".sh": "sh"}.get(Path(script).suffix, "node")
        facts = facts_of(App(cwd=order.directory, script=script, interpreter=interpreter)).runtime
        directories = facts.package_directories
        found = installed_packages(
            replace(order, imported=facts.packages, package_directories=directories)
        )
        return {"@".join(package) for package, development in found.items() if not development}

    def test_development_tools_do_not_count_but_undeclared_packages_do(self) -> None:
        self.manifest(dependencies={"web": "1"}, devDependencies={"tester": "1"})
        optional = {"peerDependencies": {"tester": "1"}, "peerDependenciesMeta": {"tester": {}}}
        self.install("web", dependencies={"ms": "2"}, **optional)
        self.install("ms", "2.0.0", "node_modules/web")
        self.install("tester", dependencies={"ms": "1"})
        self.install("ms")
        self.install("@by/hand")
        self.assertEqual(self.used(), {"web@1.0.0", "ms@2.0.0", "@by/hand@1.0.0"})

    def test_development_dependency_counts_if_the_site_runs_or_imports_it(self) -> None:
        tools = {"runner": "1", "web": "1", "tester": "1"}
        self.manifest(devDependencies=tools, scripts={"start": "go app.js", "test": "tester"})
        self.write("app.js", "require('./routes')")
        self.write("routes.js", "import web from 'web/server'")
        self.install("runner", bin={"go": "go.js"})
        self.install("web")
        self.install("tester")
        self.assertEqual(self.used("start"), {"runner@1.0.0", "web@1.0.0"})
        self.assertEqual(self.used("node_modules/web/bin/web"), {"web@1.0.0"})

    def test_leftovers_in_the_store_of_pnpm_do_not_count(self) -> None:
        self.manifest(dependencies={"alias": "npm:web@1"})
        self.install("web", below="node_modules/.pnpm/web@1", dependencies={"ms": "1"})
        self.install("ms", below="node_modules/.pnpm/web@1")
        self.install("pruned", below="node_modules/.pnpm/pruned@1")
        (self.site / "node_modules/alias").symlink_to(".pnpm/web@1/node_modules/web")
        self.assertEqual(self.used(), {"web@1.0.0", "ms@1.0.0"})

    def test_standalone_output_counts_without_other_packages(self) -> None:
        self.manifest(dependencies={"next": "15"})
        self.install("next", "15.1.0", ".next/standalone")
        self.assertEqual(self.used(".next/standalone/server.js"), {"next@15.1.0"})

    def test_workspace_members_are_followed_but_not_reported(self) -> None:
        self.manifest("apps/web", dependencies={"shared": "*"})
        self.manifest("shared", name="shared", version="1.0.0", dependencies={"ms": "1"})
        self.install("ms", dependencies={"shared": "*"})
        self.install("of-another-member")
        (self.site / "node_modules/shared").symlink_to("../shared")
        self.assertEqual(self.used(directory="apps/web"), {"ms@1.0.0"})

    def test_packages_of_a_directory_that_the_site_enters_or_imports_count(self) -> None:
        scripts = {"start": "cd server && node .", "prefixed": "npm start --prefix=server"}
        self.manifest(scripts=scripts)
        self.write("app.js", "require('./server/lib/main')")
        self.write("server/lib/main.js", "require('web')")
        self.manifest("server", dependencies={"web": "1"}, devDependencies={"tester": "1"})
        self.install("web", below="server")
        self.install("tester", below="server")
        for script in (*scripts, "app.js"):
            self.assertEqual(self.used(script), {"web@1.0.0"}, script)

    def test_what_a_member_needs_counts_if_the_workspace_is_started_at_its_top(self) -> None:
        scripts, tools = {"start": "pnpm -r start"}, {"ms": "1"}
        self.manifest(scripts=scripts, devDependencies=tools)
        self.write("pnpm-workspace.yaml", "packages:\n  - apps/*\n")
        self.manifest("apps/api", dependencies={"web": "1", "ms": "1"})
        self.install("web", below="apps/api")
        self.install("ms")
        self.assertEqual(self.used("start"), {"web@1.0.0", "ms@1.0.0"})

    def test_what_an_undeclared_package_needs_is_no_development_tool(self) -> None:
        self.manifest(devDependencies={"tester": "1"})
        self.install("tester", dependencies={"ms": "1"})
        self.install("by-hand", dependencies={"ms": "1"})
        self.install("ms")
        self.assertEqual(self.used(), {"by-hand@1.0.0", "ms@1.0.0"})

    def test_plug_and_play_is_read_from_its_lock_file(self) -> None:
        self.manifest(dependencies={"web": "^15"}, devDependencies={"tool": "1"})
        self.write(".pnp.cjs", "")
        self.write("yarn.lock", BERRY_LOCK)
        self.assertEqual(self.used(), {"web@15.1.0", "ms@2.1.3"})

    def test_missing_packages_are_not_taken_for_none(self) -> None:
        self.manifest(dependencies={"web": "1"})
        self.assertRaises(ScanError, self.used)


class RegistryTests(SiteTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.public, self.private = Registry(), Registry()
        self.addCleanup(self.public.close)
        self.addCleanup(self.private.close)
        self.install("web", "15.1.0")
        self.write(".npmrc", f"registry={self.public.url}\n")

    def scan(self, **env: str) -> ScanResult:
        return scan(self.order("server.js", "", **env))

    def test_scope_and_token_go_only_to_their_own_registry(self) -> None:
        self.install("@corp/secret")
        self.write(
            ".npmrc",
            f"registry={self.public.url}\n@corp:registry={self.private.url}\n_authToken=bare\n"
            f"{self.private.url.removeprefix('http:')}/:_authToken=${{TOKEN}}\n",
        )
        self.private.fault = (404, b"")
        found = self.scan(TOKEN="s3")
        self.assertEqual((self.public.asked, self.public.logins), ([{"web": ["15.1.0"]}], set()))
        self.assertEqual(self.private.logins, {"Bearer s3"})
        self.assertEqual((found.skipped, found.fault), (("@corp",), ""))

    def test_finding_outlasts_a_failure_of_the_request_about_its_fixes(self) -> None:
        publish(self.public, "web", "15.1.0", "15.1.9")
        self.public.advise("web", REACT2SHELL, "critical", "<15.1.9")
        post = self.public.post
        self.public.post = lambda *request: (503, b"") if self.public.asked else post(*request)
        found = self.scan()
        self.assertEqual(
            [(one.own, one.stretches) for one in found.affected], [({REACT2SHELL}, ())]
        )
        self.assertIn("HTTP 503", found.fault)

    def test_only_malware_counts_among_removed_build_tools(self) -> None:
        self.write("yarn.lock", BERRY_LOCK)
        self.public.advise("ms", REACT2SHELL, "critical", "*")
        self.public.advise("tool", "GHSA-aaaa-bbbb-cccc", "high", "=1.0.0", cwe=["CWE-506"])
        self.assertEqual([one.package for one in self.scan().affected], ["tool"])

    def test_answer_without_advisories_is_a_fault(self) -> None:
        self.patch(registries, "ADVISORIES_BYTES_MAX", 1 << 20)
        elsewhere = f"{self.private.url}/{registries.BULK}".encode()
        for status, body in (
            (404, b"{}"),
            (401, b"{}"),
            (302, elsewhere),
            (200, b""),
            (200, b"<html>"),
            (200, b'{"error": "no"}'),
            (200, gzip.compress(b"{}" + b" " * (2 << 20))),
        ):
            self.public.fault = status, body
            found = self.scan()
            self.assertTrue(found.fault, (status, body))
            self.assertEqual(found.unanswered, {"web@15.1.0"})
        self.assertEqual(self.private.logins | {*map(str, self.private.asked)}, set())

    def test_fault_does_not_quote_a_login(self) -> None:
        self.write(".npmrc", f"registry={self.public.url}/s3cret\n")
        self.assertNotIn("s3cret", self.scan().fault)
        key = f"npm_config_{self.public.url.removeprefix('http:')}/:_authToken"
        self.assertNotIn("s3cret", self.scan(**{key: "s3cret\nx"}).fault)

    def test_registry_must_be_a_web_address(self) -> None:
        self.write(".npmrc", f"registry=file://{self.site}")
        self.assertRaises(ScanError, self.scan)

    def test_hole_is_reported_without_its_versions_and_control_characters(self) -> None:
        self.public.advise("web", REACT2SHELL, "critical", "<16", title="Bad\x1b[2J\nnews")
        (package,) = self.scan().affected
        self.assertEqual(package.advisories[REACT2SHELL].title, "Bad [2J news")
        self.assertEqual(package.stretches, ())
        publish(self.public, "web", "16.0.0", "16.1.0-rc.1")
        stretches = self.scan().affected[0].stretches
        self.assertEqual([stretch.first for stretch in stretches], ["15.1.0", "16.0.0"])


class SettingsTests(SynchronousTestCase):
    def test_each_manager_names_its_registry_and_token(self) -> None:
        url = "https://npm.example/all/"
        for name, text in (
            (".npmrc", f'registry = "{url}"\r\n//npm.example/:_authToken=${{T}} ; ours\r\n'),
            (".yarnrc", f'"@a:registry" "{url}"\n"//npm.example/all/:_authToken" "s3"'),
            (".yarnrc.yml", f"npmRegistryServer: {url}\nnpmAuthToken: ${{NONE:-s3}}"),
            (".yarnrc.yml", f"npmScopes: {{a: {{npmRegistryServer: '{url}', npmAuthToken: s3}}}}"),
            ("bunfig.toml", f'[install]\nregistry = {{ url = "{url}", token = "$T" }}'),
        ):
            found = registry_of(settings_from_file(name, text, {"T": "s3"}), "@a/b")
            self.assertEqual(found, Address(url, "Bearer s3"), text)

    def test_token_is_not_sent_to_a_similar_address(self) -> None:
        for url in (
            "https://npm.example.org/a",
            "https://npm.example:8/a",
            "https://npm.example/ab",
        ):
            settings = {"registry": url, "//npm.example/a/:_authToken": "s3"}
            self.assertEqual(registry_of(settings, "web").authorization, "")
