"""Apps' system packages, with the real apt and dpkg in a directory of their own."""

from __future__ import annotations

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import Clock

from ood.cluster.features.packages import RETRY_SECONDS, PackageFollower, WantedPackages
from ood.common.apt import PackageError
from ood.common.background import Background
from ood.databases.postgres.extensions import install_extensions
from ood.errors import MissingPackagesError
from ood.system import packages
from tests.plans.deployments import Deployments, MemoryEngine
from tests.support.apt import AptCase
from tests.support.sources import write_sources

DOCKERFILE = """FROM node:22 AS build
RUN apt-get install -y ood-build
FROM node:22
RUN apt-get update && apt-get -y --no-install-recommends install \\
    tini ood-two=1 ood-build ood-unknown $MORE && apt-get purge -y ood-build
"""


class InstallationTests(AptCase):
    def setUp(self) -> None:
        super().setUp()
        self.patch(packages, "SYSTEM_ENVIRONMENT", self.environment)
        self.patch(packages, "LISTS", self.root / "var/lib/apt/lists")
        self.patch(packages, "deferToThread", maybeDeferred)
        self.offer("ood-one", "Provides: ood-alias (= 1)\n")

    def install(self, *names: str) -> Deferred[None]:
        return Deferred.fromCoroutine(packages.install_packages(names))

    def test_projects_packages_are_suggested_and_only_the_setting_installs_them(self) -> None:
        for name in ("ood-two", "ood-build", "tini"):
            self.offer(name)
        self.output("apt-get", "update")
        app = Deployments(self.root)
        files = {"Aptfile": "ood-one\r\n# ood-build\n", "Dockerfile": DOCKERFILE, "server.js": ""}
        write_sources(app.sources, files)
        (suggestion,) = app.deploy().plan.suggestions
        self.assertTrue(suggestion.command.endswith(" -s systemPackages ood-two,ood-one"))
        app.settings["systemPackages"] = names = ["ood-two", "ood-one"]
        self.assertIsNotNone(app.plan().entry("setting:systemPackages"))
        self.assertEqual(packages.missing_packages(names), names)
        app.deploy()
        app.settings.clear()
        self.assertEqual(app.plan().suggestions, ())

    def test_only_a_new_app_gets_its_database_server_within_the_deployment(self) -> None:
        login = MemoryEngine.login

        async def if_installed(engine: MemoryEngine, name: str) -> object:
            if packages.missing_packages([package := f"ood-{engine.name}"]):
                raise MissingPackagesError(engine.title, ("ood-unknown", package))
            return await login(engine, name)

        self.patch(MemoryEngine, "login", if_installed)
        self.offer("ood-postgres")
        self.output("apt-get", "update")
        app = Deployments(self.root)
        write_sources(app.sources, {"server.js": ""})
        app.answers["database"] = "postgres"
        self.assertIn("in PostgreSQL", app.deploy().notes[0])
        app.answers["database"] = "redis"
        self.assertRaises(MissingPackagesError, app.deploy)

    def test_name_is_never_a_pattern_or_an_operator(self) -> None:
        error = self.failureResultOf(self.install("ood.one", "ood-one+"), PackageError).value
        self.assertIn("no package ood.one, ood-one+", error.message)

    def test_conflicting_package_does_not_remove_an_installed_one(self) -> None:
        self.offer("ood-two", "Conflicts: ood-one\n")
        self.successResultOf(self.install("ood-alias"))
        error = self.failureResultOf(self.install("ood-two"), PackageError).value
        self.assertIn("need to be removed", error.message)
        self.assertEqual(packages.missing_packages(["ood-one", "ood-two"]), ["ood-two"])

    def test_missing_pgvector_is_explained(self) -> None:
        work = Deferred.fromCoroutine(install_extensions(["vector"], 9))
        self.assertIn("not in Debian 12", self.failureResultOf(work, PackageError).value.hint)

    def test_other_member_reports_a_failure_until_a_retry_works(self) -> None:
        follower = PackageFollower(clock := Clock(), Background())
        follower.follow("shop", WantedPackages(("ood-two",)))
        clock.advance(0)
        self.assertIn("no package ood-two", follower.errors["shop"])
        self.offer("ood-two")
        clock.advance(RETRY_SECONDS[0])
        self.assertEqual((follower.errors, packages.missing_packages(["ood-two"])), ({}, []))
