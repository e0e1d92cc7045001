"""Which package manager installs a project, and with which arguments."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.building.managers import install_arguments, manager_of
from ood.detect.core.project import Project
from ood.detect.detection import plan_build
from tests.detect.support import Tree, package

OWN_PNPM = """---
lockfileVersion: '9.0'

importers:

  .:
    configDependencies: {}
    packageManagerDependencies:
      pnpm:
        specifier: 12.29.0
        version: 12.29.0

---
lockfileVersion: '9.0'
"""
BUILD = {"scripts": {"build": "x"}}


class ManagerTests(SynchronousTestCase):
    """The lock file and ``packageManager`` decide."""

    def test_lock_file_selects_the_manager_and_its_version(self) -> None:
        """The lock file selects the manager and its version, unless a version is named."""
        modern = "__metadata:\n  version: 8\n"
        for files, named, wanted in (
            ({}, None, ("npm", "", "package.json")),
            ({"package-lock.json": ""}, None, ("npm", "", "package-lock.json")),
            ({"npm-shrinkwrap.json": ""}, None, ("npm", "", "npm-shrinkwrap.json")),
            ({"pnpm-lock.yaml": "lockfileVersion: '6.0'"}, None, ("pnpm", "8", "pnpm-lock.yaml")),
            ({"pnpm-lock.yaml": "lockfileVersion: '9.0'"}, None, ("pnpm", "9", "pnpm-lock.yaml")),
            (
                {"pnpm-lock.yaml": "lockfileVersion: '9.0'", "pnpm-workspace.yaml": "x: 1"},
                None,
                ("pnpm", "10", "pnpm-lock.yaml"),
            ),
            (
                {
                    "pnpm-lock.yaml": "lockfileVersion: '9.0'",
                    "pnpm-workspace.yaml": "packages:\n  - a\ncatalog:\n  x: 1\noverrides:\n  x: 1",
                },
                None,
                ("pnpm", "10", "pnpm-lock.yaml"),
            ),
            (
                {
                    "pnpm-lock.yaml": "lockfileVersion: '9.0'",
                    "pnpm-workspace.yaml": "packages:\n  - a\ncatalog:\n  x: 1",
                },
                None,
                ("pnpm", "9", "pnpm-lock.yaml"),
            ),
            ({"pnpm-lock.yaml": ""}, "pnpm@9.1.4+sha512.a", ("pnpm", "9.1.4", "pnpm-lock.yaml")),
            ({"yarn.lock": "# yarn lockfile v1"}, None, ("yarn", "1.22.22", "yarn.lock")),
            ({"yarn.lock": modern}, None, ("yarn", "4.13", "yarn.lock")),
            ({"yarn.lock": modern}, "yarn@3.6.1", ("yarn", "3.6.1", "yarn.lock")),
            ({}, "pnpm@9.1.4", ("pnpm", "9.1.4", "package.json")),
            ({"package-lock.json": "", "yarn.lock": ""}, "yarn@1.22.19",
             ("yarn", "1.22.19", "yarn.lock")),
            ({"bun.lock": ""}, None, ("bun", "", "bun.lock")),
            ({"bun.lockb": "", "package-lock.json": ""}, None, ("npm", "", "package-lock.json")),
            ({"bun.lock": "", "yarn.lock": ""}, "bun@1.2.7", ("bun", "1.2.7", "bun.lock")),
            ({"pnpm-lock.yaml": OWN_PNPM}, None, ("pnpm", "12.29.0", "pnpm-lock.yaml")),
            ({"pnpm-workspace.yaml": ""}, None, ("pnpm", "10", "package.json")),
            ({".yarnrc.yml": "x: 1"}, None, ("yarn", "4", "package.json")),
            ({"package-lock.json": ""}, "nonsense", ("npm", "", "package-lock.json")),
        ):  # fmt: skip
            values: dict[str, Any] = {} if named is None else {"packageManager": named}
            tree = Tree({"package.json": package(**values), **files})
            found = manager_of(Project(tree))
            assert found is not None
            self.assertEqual((found.name, found.version, found.because), wanted, files)
        self.assertIsNone(manager_of(Project(Tree({"server.js": ""}))))

    def test_pnpm_can_read_the_patches_in_the_lock_file(self) -> None:
        """pnpm 11 and later record only a patch's hash, which earlier versions refuse."""
        overrides = "".join(f"  package-{number}: 1.0.0\n" for number in range(100))
        head = f"lockfileVersion: '9.0'\noverrides:\n{overrides}\npatchedDependencies:\n"
        for patch, wanted in (
            ("  ms@2.1.3: 0a2619f0\n", "12"),
            ("  '@types/ms@2.1.0': 0a2619f0\n", "12"),
            ("  ms@2.1.3:\n    hash: 0a2619f0\n    path: patches/ms.patch\n", "10"),
        ):
            files = {"pnpm-lock.yaml": head + patch, "pnpm-workspace.yaml": "patchedDependencies:"}
            found = manager_of(Project(Tree({"package.json": package(), **files})))
            assert found is not None
            self.assertEqual(found.version, wanted, patch)

    def test_npm_to_fetch_satisfies_what_the_project_enforces(self) -> None:
        for pinned, engine, wanted in (
            ("npm@11.19.1", {"version": ">=11.10"}, ("11.19.1", ">=11.10")),
            (None, {"version": ">=11.10"}, ("11", ">=11.10")),
            (None, {"version": "<11"}, ("10", "<11")),
            (None, {"version": "~11.2"}, ("11.2", "~11.2")),
            (None, {"version": "^11", "onFail": "warn"}, ("11", "")),
            (None, {"version": "../npm"}, ("", "")),
        ):
            engines = {"packageManager": {"name": "npm", **engine}}
            manifest = package(packageManager=pinned, devEngines=engines)
            found = manager_of(Project(Tree({"package.json": manifest})))
            assert found is not None
            self.assertEqual((found.version, found.required), wanted)

    def test_engines_name_versions_too(self) -> None:
        """``engines`` and ``devEngines`` name versions, too."""
        lock = {"pnpm-lock.yaml": "lockfileVersion: '9.0'"}
        manager = {"name": "pnpm", "version": "^10.2.0"}
        for values, wanted in (
            ({"engines": {"pnpm": ">=11"}}, "11"),
            ({"engines": {"pnpm": ">=7"}}, "9"),
            ({"devEngines": {"packageManager": manager}}, "10"),
            ({"devEngines": {"packageManager": [{"name": "x"}, manager]}}, "10"),
            ({"devEngines": {"packageManager": "pnpm"}}, "9"),
        ):
            found = manager_of(Project(Tree({"package.json": package(**values), **lock})))
            assert found is not None
            self.assertEqual((found.name, found.version), ("pnpm", wanted), values)

    def test_install_scripts_run_unless_the_project_has_a_policy(self) -> None:
        """All packages may run install scripts, unless the project has its own policy."""
        pnpm = {"pnpm-lock.yaml": ""}
        for files, values, wanted in (
            ({}, {}, True),
            ({}, {"allowScripts": {"x": True}}, False),
            (pnpm, {}, True),
            (pnpm, {"pnpm": {"onlyBuiltDependencies": ["x"]}}, False),
            ({**pnpm, "pnpm-workspace.yaml": "allowBuilds:\n  x: true\n"}, {}, False),
            ({"yarn.lock": "", ".yarnrc.yml": "enableScripts: false\n"}, {}, False),
        ):
            found = manager_of(Project(Tree({"package.json": package(**values), **files})))
            assert found is not None
            self.assertEqual(found.all_scripts, wanted, (files, values))

    def test_bun_is_used_for_its_lock_file_if_installed(self) -> None:
        tree = Tree({"package.json": package(), "bun.lock": ""})
        found = manager_of(Project(tree), {"bun"})
        assert found is not None
        self.assertEqual((found.name, found.because), ("bun", "bun.lock"))

    def test_app_that_npm_has_installed_keeps_npm_on_a_server_without_bun(self) -> None:
        tree = Tree({"package.json": package(packageManager="bun@1.2.7"), "bun.lock": ""})
        for programs, wanted in (((), "npm"), (("bun",), "bun")):
            found = manager_of(Project(tree), programs, has_used_npm=True)
            self.assertEqual(found and found.name, wanted)

    def test_checked_in_yarn_release_is_used(self) -> None:
        """A yarn release checked into the project is used if the file exists."""
        settings = "nodeLinker: node-modules\nyarnPath: .yarn/releases/yarn-4.5.0.cjs\n"
        tree = Tree({"package.json": package(), "yarn.lock": "", ".yarnrc.yml": settings})
        for there, wanted in ((False, ""), (True, ".yarn/releases/yarn-4.5.0.cjs")):
            if there:
                tree.add({wanted: ""})
            found = manager_of(Project(tree))
            assert found is not None
            self.assertEqual(found.file, wanted)

    def test_dev_dependencies_are_installed_only_for_builds(self) -> None:
        """Dev dependencies are installed only for builds, and lock files are frozen."""
        for files, everything, production in (
            (
                {"package-lock.json": ""},
                "ci --no-audit --no-fund --include=dev",
                "ci --no-audit --no-fund --omit=dev",
            ),
            (
                {},
                "install --no-audit --no-fund --include=dev",
                "install --no-audit --no-fund --omit=dev",
            ),
            (
                {"pnpm-lock.yaml": ""},
                "install --frozen-lockfile --prod=false",
                "install --frozen-lockfile --prod",
            ),
            (
                {"yarn.lock": ""},
                "install --network-timeout=300000 --frozen-lockfile --production=false",
                "install --network-timeout=300000 --frozen-lockfile --production=true",
            ),
            (
                {"yarn.lock": "__metadata:\n  version: 6\n"},
                "install --immutable",
                "install --immutable",
            ),
            (
                {"yarn.lock": "__metadata:\n  version: 8\n"},
                "install --immutable",
                "workspaces focus --all --production",
            ),
        ):
            made = plan_build(Tree({"package.json": package(**BUILD), **files}))
            self.assertEqual(" ".join(install_arguments(made.manager, whole=True)), everything)
            self.assertEqual(" ".join(install_arguments(made.manager, whole=False)), production)
            self.assertEqual([one.arguments for one in made.build], [("run", "build")])
