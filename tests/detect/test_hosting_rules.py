"""The translation of Netlify's and Vercel's rules into settings."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.directory import DiskFiles
from ood.detect.hosting.analysis import analyse_hosting
from ood.model.values.kinds import LIST_LENGTH_MAX
from tests.support.sources import write_sources

PAGES = dict.fromkeys(("public/index.html", "public/menu.html", "public/docs/a.html"), "")


class RuleTests(SynchronousTestCase):
    def translate(
        self, files: dict[str, Any], root: str | None = "public"
    ) -> tuple[Any, list[str]]:
        path = Path(self.mktemp())
        write_sources(path, PAGES | files)
        facts = analyse_hosting(Project(DiskFiles(path)), None, root)
        return facts.settings, [each.name for each in facts.unsupported]

    def redirects(self, *lines: str) -> tuple[dict[str, str], list[str]]:
        settings, left_out = self.translate({"public/_redirects": "\n".join(lines)})
        return settings.get("redirects", {}), left_out

    def test_first_matching_rule_wins(self) -> None:
        found = self.redirects("/a/* /b/:splat 302 # moved", "/a/c /d")
        self.assertEqual(found, ({"/a/*": "302 /b/*"}, []))

    def test_only_a_forced_rule_hides_files(self) -> None:
        self.assertEqual(self.redirects("/menu /a", "/docs/* /b"), ({}, ["/docs/*"]))
        self.assertEqual(self.redirects("/docs/* /b 301!"), ({"/docs/*": "301 /b"}, []))

    def test_forced_rule_for_all_paths_is_no_fallback(self) -> None:
        found = self.translate({"public/_redirects": "/* /menu.html 200!"})
        self.assertEqual(found, ({"rewrites": {"/*": "/menu.html"}}, []))

    def test_single_page_application_keeps_its_scripts_despite_a_forced_rule(self) -> None:
        page = {"public/index.html": '<script type="module" src="/main.js"></script>'}
        found = self.translate(page | {"public/_redirects": "/* /index.html 200!"})
        self.assertEqual(found, ({"fallback": "index.html"}, []))

    def test_final_slash_is_optional_unless_that_would_loop(self) -> None:
        found, _ = self.redirects("/a /b", "/c /c/")
        self.assertEqual(found, {"/a": "301 /b", "/a/": "301 /b", "/c": "301 /c/"})

    def test_conditional_and_site_wide_redirects_are_left_out(self) -> None:
        lines = (
            *("/a /de 302 Language=de", "/b id=:id /c", "/d/:id /e", "/f"),
            *("https://other.example/* /g", "/* https://shop.example/:splat 301!"),
        )
        self.assertEqual(self.redirects(*lines), ({}, [line.split()[0] for line in lines]))

    def test_rules_beyond_the_limit_are_reported(self) -> None:
        found, left_out = self.redirects(*(f"/{n} /new" for n in range(LIST_LENGTH_MAX + 1)))
        self.assertEqual((len(found), len(left_out)), (LIST_LENGTH_MAX, 1))

    def test_headers_by_directory_and_extension(self) -> None:
        text = "/docs/*\n  Vary: A\n  vary: B\n/*.js\n  X-A: 1\n/\n  X-B: 2\n/*\n  Upgrade: no"
        settings, left_out = self.translate({"public/_headers": text})
        wanted = {"/docs": {"headers": {"Vary": "A, B"}}, "*.js": {"headers": {"X-A": "1"}}}
        self.assertEqual((settings["rules"], left_out), (wanted, ["/", "/*"]))

    def test_vercel_patterns(self) -> None:
        rules = {
            "redirects": [
                {"source": "/docs/:path*", "destination": "/help/:path*"},
                {"source": "/a/(.*)", "destination": "/b/$1", "permanent": False},
                {"source": "/c", "destination": "/d", "has": [{"type": "cookie", "key": "e"}]},
            ],
            "rewrites": [
                {"source": "/food/:rest*", "destination": "/menu.html"},
                {"source": "/((?!api/).*)", "destination": "/index.html"},
            ],
            "headers": [{"source": "/(.*)", "headers": [{"key": "X-A", "value": "1"}]}],
        }
        of_server = {"redirects": {"/docs/*": "308 /help/*", "/a/*": "307 /b/*"}}
        of_server["headers"] = {"X-A": "1"}
        of_site = {**of_server, "rewrites": {"/food/*": "/menu.html"}, "fallback": "index.html"}
        self.assertEqual(self.translate({"vercel.json": rules}), (of_site, ["/c"]))
        self.assertEqual(self.translate({"vercel.json": rules}, None)[0], of_server)

    def test_malformed_files_set_nothing(self) -> None:
        for files in (
            {"netlify.toml": "build = 1\nheaders = [{values = 2}]\nredirects = [{from = 3}, 4]"},
            {"vercel.json": {"redirects": [{}], "rewrites": 1, "headers": [{"headers": [{}]}]}},
        ):
            settings, left_out = self.translate(files)
            self.assertEqual((settings, bool(left_out)), ({}, True), files)
