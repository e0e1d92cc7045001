"""An app that works by hand works the same under ood.

Each app of ``tests/apps/by-hand`` invites a wrong guess. It runs both ways, and gets the same
requests before and after an update, whose files are in its ``update``. Responses and rows must be
equal, and commands must succeed, as they do by hand.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

from twisted.internet.defer import Deferred
from twisted.trial.unittest import TestCase

from ood.databases.logins import url_of
from tests import FOR_REGISTRY
from tests.integration.databases.test_tables import BUILD_SECONDS, SiteCase
from tests.support.apps import SOURCES, installed, require_registry
from tests.support.byhand import ByHand
from tests.support.databases import postgres
from tests.support.http import get
from tests.support.sharedservice import shared_service

APPS = SOURCES / "by-hand"
HOST = f"by-hand-{os.getpid()}.test"
ORDERS = ("/order", "/orders")
INSTALL = "npm install --prefer-offline"
MIGRATE = "npm run migrate"
ALL_ROWS = """
    SELECT relname, query_to_xml(format('TABLE %s ORDER BY 1', relid::regclass), true, false, '')
    FROM pg_stat_user_tables ORDER BY 1
"""


def _dependencies(directory: Path) -> object:
    path = directory / "package.json"
    return path.exists() and json.loads(path.read_text()).get("dependencies")


def _rows(url: str) -> str:
    return subprocess.check_output(["psql", url, "-XqAtc", ALL_ROWS], text=True)


class ByHandCase(TestCase):
    """:ivar output: that of all ood's commands so far."""

    timeout = BUILD_SECONDS
    maxDiff = None
    database = ""
    """The URL of the database that is used by hand."""

    def setUp(self) -> None:
        require_registry()
        self.service = shared_service(self, FOR_REGISTRY)
        self.source = self.service.directory / "source"
        self.output = ""

    def by_hand(
        self, name: str, *commands: str, start: str = "npm start", env: Mapping[str, str] = {}
    ) -> None:
        """Choose the app, run its ``commands`` and start it."""
        self._update, self._start = APPS / name / "update", start
        shutil.copytree(APPS / name, self.source, ignore=shutil.ignore_patterns("update"))
        shutil.copy(APPS / "serve.js", self.source)
        directory = shutil.copytree(self.source, self.service.directory / "by-hand")
        if _dependencies(self.source) == _dependencies(SOURCES / "pg"):
            shutil.copy(SOURCES / "pg/package-lock.json", self.source)
            (directory / "node_modules").symlink_to(installed("pg") / "node_modules")
        login = {"DATABASE_URL": self.database} if self.database else {}
        self.hand = ByHand(directory, {**login, **env})
        self.addCleanup(self.hand.stop)
        self._restart_after(commands)

    def _restart_after(self, commands: tuple[str, ...]) -> None:
        for command in commands:
            self.hand.run(command)
        self.hand.restart(self._start)

    def ood(self, *arguments: str, status: int = 0) -> None:
        done = self.service.run(*arguments, seconds=BUILD_SECONDS)
        self.output += f"$ ood {shlex.join(arguments)}\n{done.stdout}{done.stderr}"
        self.assertEqual(done.returncode, status, self.output)

    def init(self, *options: str) -> None:
        database = ("--database", "postgres") if self.database else ()
        self.ood("init", HOST, str(self.source), *database, *options)

    def under_ood(self, *options: str) -> None:
        self.init(*options)
        self.ood("start", HOST)

    def update(self, *commands: str) -> None:
        """Update both; ``commands`` are those that it takes by hand."""
        for directory in (self.source, self.hand.directory):
            (directory / "CHANGES").write_text("A new version.\n")
            if self._update.exists():
                shutil.copytree(self._update, directory, dirs_exist_ok=True)
        self._restart_after(commands)
        self.ood("update", HOST)

    def assert_same(self, *paths: str) -> None:
        for path in paths:
            expected = get(self.hand.port, HOST, path)
            self.assertNotIn(expected.status, (404, 500), f"{path} fails by hand: {expected.body}")
            actual = get(self.service.http_port, HOST, path)
            self.assertEqual(
                (actual.status, actual.body), (expected.status, expected.body), self.output
            )
        if self.database:
            url = self.service.ood("run", HOST, "--", "printenv", "DATABASE_URL").strip()
            self.assertEqual(_rows(url), _rows(self.database), self.output)

    def assert_same_across_update(self, *paths: str, commands: tuple[str, ...] = ()) -> None:
        self.assert_same(*paths)
        self.update(*commands)
        self.assert_same(*paths)

    def assert_just_works(self, name: str, *paths: str) -> None:
        """Compare an app that needs only ``npm start``, and deserves no warning."""
        self.by_hand(name)
        self.under_ood()
        self.assert_same_across_update(*paths)
        self.assertNotRegex(self.output, "(?i)warning|not ready")


class VariableTests(ByHandCase):
    def test_blank_secrets_get_values(self) -> None:
        self.by_hand("blank-secrets", env={"COOKIE_SECRET": "c" * 32, "JWT_SECRET": "j" * 32})
        self.under_ood()
        self.assert_same_across_update("/")

    def test_switches_of_an_example_stay_off(self) -> None:
        self.assert_just_works("example-switch", "/", "/admin")

    def test_address_in_an_example_with_crlf_is_the_public_one(self) -> None:
        self.by_hand("crlf-example", env={"APP_URL": f"http://{HOST}:{self.service.http_port}"})
        self.under_ood()
        self.assert_same_across_update("/")

    def test_optional_address_is_only_suggested(self) -> None:
        self.assert_just_works("own-address", "/")
        self.assertIn("DEFAULT_DOMAIN", self.output)

    def test_key_of_an_optional_service_stays_unset(self) -> None:
        self.by_hand("partner-key", INSTALL)
        self.under_ood()
        self.assert_same_across_update("/")

    def test_key_survives_a_new_name_for_its_variable(self) -> None:
        self.by_hand("renamed-key", env={"VOUCHER_KEY": "4be1c07d92a6f358"})
        self.under_ood("--env", "VOUCHER_KEY=4be1c07d92a6f358")
        self.assert_same_across_update("/")

    def test_secret_in_browser_tests_causes_no_warning(self) -> None:
        self.assert_just_works("secret-in-tests", "/")

    def test_optional_database_is_not_required(self) -> None:
        self.assert_just_works("optional-database", "/")


class BuildTests(ByHandCase):
    def test_build_command_replaces_the_build_script(self) -> None:
        self.by_hand("other-build", "npm run build:server")
        self.under_ood("-s", "buildCommand", "npm run build:server")
        self.assert_same_across_update("/")

    def test_own_start_script_gets_its_arguments_once(self) -> None:
        self.by_hand("other-start", start="npm run start:north")
        self.init()
        self.ood("config", "-a", HOST, "-s", "interpreter", "npm", "-s", "script", "start:north")
        self.ood("start", HOST)
        self.assert_same_across_update("/")

    def test_yarn_keeps_the_patches_of_postinstall(self) -> None:
        self.by_hand("patched-package", INSTALL)
        self.under_ood()
        self.assert_same_across_update("/")

    def test_pages_keep_the_address_of_a_local_device(self) -> None:
        build = "npm run build --prefix client"
        self.by_hand("local-device", build, start="npm start --prefix server")
        self.under_ood()
        self.assert_same_across_update("/api/parcels")
        for path, file in (("/", "index.html"), ("/scale.js", "scale.js")):
            built = self.hand.directory / "client/dist" / file
            self.assertEqual(get(self.service.http_port, HOST, path).body, built.read_bytes())


class RunningTests(ByHandCase):
    def test_home_page_may_be_closed_if_there_is_a_health_check(self) -> None:
        self.by_hand("closed-home-page")
        self.under_ood("-s", "healthPath", "/health")
        self.assert_same_across_update("/", "/health")

    def test_app_may_write_a_shared_source_file(self) -> None:
        self.by_hand("generated-types")
        self.init()
        self.ood("config", "-a", HOST, "-s", "shared", "src/types.ts")
        self.ood("deploy", HOST)
        self.ood("start", HOST)
        self.assert_same_across_update("/")

    def test_committed_translation_goes_live_with_the_printed_command(self) -> None:
        self.by_hand("translations")
        self.under_ood()
        self.assert_same("/")
        self.update()
        (advice,) = re.findall(r"To use the committed version: (.*)\. To keep", self.output)
        for command in advice.split(" && "):
            self.ood(*shlex.split(command)[1:])
        self.assert_same("/")


class DatabaseTests(ByHandCase):
    skip = SiteCase.skip

    def setUp(self) -> Deferred[None]:
        super().setUp()
        return Deferred.fromCoroutine(self._create_database())

    async def _create_database(self) -> None:
        engine = postgres(self)
        login = await engine.login(HOST)
        await engine.create(login)
        self.database = url_of("postgres", login)

    def test_database_of_a_workspace_package_is_reached(self) -> None:
        self.by_hand("workspace-database", INSTALL, start="npm start --workspace shop")
        self.under_ood("--directory", "apps/shop")
        self.assert_same_across_update("/sum")

    def test_address_of_a_download_is_not_taken_for_the_database(self) -> None:
        self.by_hand("download-url", "npm run build")
        self.under_ood()
        self.assert_same_across_update("/sum")

    def test_login_is_given_in_only_one_form(self) -> None:
        self.assert_just_works("url-or-parts", "/sum")

    def test_optional_second_database_stays_unset(self) -> None:
        self.assert_just_works("second-database", "/archive", *ORDERS)

    def test_command_in_a_readme_sets_no_variable(self) -> None:
        self.assert_just_works("readme-command", *ORDERS)

    def test_example_in_a_readme_creates_no_table(self) -> None:
        self.assert_just_works("readme-sql", "/tables")

    def test_sql_in_a_page_is_only_text(self) -> None:
        self.assert_just_works("sql-as-text", "/quiz", *ORDERS)

    def test_importer_named_migrate_does_not_cost_the_app(self) -> None:
        self.by_hand("optional-import")
        self.under_ood()
        self.assert_same_across_update(*ORDERS)

    def test_one_time_import_is_not_repeated_over_edited_rows(self) -> None:
        self.by_hand("one-time-import", MIGRATE)
        self.under_ood()
        self.assert_same_across_update("/raise", "/prices")

    def test_changed_script_without_a_journal_holds_the_update_until_it_is_declared(self) -> None:
        self.by_hand("guarded-drop", MIGRATE)
        self.under_ood()
        shutil.copytree(self._update, self.source, dirs_exist_ok=True)
        self.ood("update", HOST, status=1)
        declare = ("config", "-a", HOST, "-s", "releaseCommand", MIGRATE)
        self.assertIn(shlex.join(declare), self.output)
        self.ood(*declare)
        self.assert_same_across_update(*ORDERS, commands=(MIGRATE,))

    def test_script_with_its_own_journal_applies_a_new_migration(self) -> None:
        self.by_hand("own-journal", MIGRATE)
        self.under_ood()
        self.assert_same_across_update(*ORDERS, commands=(MIGRATE,))

    def test_declared_seed_runs(self) -> None:
        self.by_hand("declared-seed", INSTALL, "npm run seed")
        self.under_ood()
        self.assert_same_across_update("/users", commands=("npm run seed",))
