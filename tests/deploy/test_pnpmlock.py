"""pnpm's lock file, in each of its formats and in any style of YAML."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.core.mirrors import mirrors_in, without_mirrors
from ood.deploy.core.pinning import locked_versions
from ood.deploy.core.pnpmlock import PNPM, project_packages
from ood.text.yamltext import yaml_scalars

MIRROR = "https://mirror.example"
TARBALL = f"tarball: {MIRROR}/ms/-/ms-2.1.3.tgz"


def lock(*keys: str) -> str:
    entries = "".join(f"  '{key}':\n    resolution: {{integrity: x}}\n" for key in keys)
    return f"lockfileVersion: '9.0'\npackages:\n{entries}"


class PnpmLockTests(SynchronousTestCase):
    def test_versions_are_read_from_the_keys_of_each_format(self) -> None:
        for key in ("/@a/b_c/1.2.3_react@18.0.0", "/@a/b_c@1.2.3(react@18.0.0)", "@a/b_c@1.2.3"):
            text = lock(key, "local@file:vendor/local")
            self.assertEqual(locked_versions(PNPM, text), {"@a/b_c": {"1.2.3"}}, key)

    def test_packages_of_pnpm_itself_are_not_those_of_the_project(self) -> None:
        own = f"---\n{lock('pnpm@11.0.0')}---\n"
        self.assertEqual(locked_versions(PNPM, own + lock("ms@2.1.3")), {"ms": {"2.1.3"}})
        self.assertEqual(locked_versions(PNPM, own + lock()), {})

    def test_reformatted_file_still_names_the_version_of_node(self) -> None:
        for engines in ('{ node: ">=22" }', "\r\n            node: '>=22' # new"):
            text = f'packages:\r\n    "ms@2.1.3":\r\n        engines: {engines}\r\n'
            self.assertEqual([package.node for package in project_packages(text)], [">=22"])

    def test_mirror_is_removed_in_any_style_and_nothing_else_changes(self) -> None:
        head = "\ufeff# größer 🎉\r\npackages:\n  ms@2.1.3:\n    resolution:\n      "
        for before, after in (
            (
                f"{{\n       integrity: x,\n       {TARBALL},\n      }}",
                "{\n       integrity: x,\n      }",
            ),
            (f"{TARBALL}\n      integrity: x\n    dev: true", "integrity: x\n    dev: true"),
        ):
            self.assertEqual(list(mirrors_in(PNPM, head + before)), [MIRROR])
            self.assertEqual(without_mirrors(PNPM, head + before, {MIRROR}, ""), head + after)
        self.assertEqual(mirrors_in(PNPM, head + TARBALL), {})

    def test_damaged_file_has_no_packages(self) -> None:
        for text in ("", "packages: 1", "packages: {", "\0", "- a", "? [a]\n: b", "[" * 10**6):
            self.assertEqual(project_packages(text), [])

    def test_aliases_are_not_expanded(self) -> None:
        found = yaml_scalars("a: &a [x]\nb: [*a, *a]\nc: *a\nd: y")
        self.assertEqual([scalar.path for scalar in found], [("a", "-"), ("d",)])
