"""All that a site needs is saved, or named."""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path

from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.releases.deploykeys import key_path
from ood.detect.core.project import Project
from ood.detect.databases.analysis import analyse_databases
from ood.detect.databases.facts import DatabaseFacts
from ood.detect.directory import DiskFiles
from ood.detect.request import RUNNING, AnalysisRequest
from ood.errors import DataLossRiskError
from ood.model.data import env_references as gaps_module
from ood.model.document import Settings
from ood.model.http.directories import ServedDirectory
from ood.model.logins import Login
from ood.model.monitoring.notify import NotifyTarget
from ood.snapshots.inventory import take_inventory
from ood.system import mounts
from tests.snapshots.support import OLD, Machine
from tests.snapshots.test_app_archives import SiteDataCase

URL = "postgres://legacy:se@cret@127.0.0.1:5432/legacy?sslmode=disable"
LOGIN = Login(
    engine="postgres", host="localhost", port=5432, database="legacy", user="", password=""
)


class UrlTests(SynchronousTestCase):
    def test_only_urls_of_the_same_server_and_database_are_found(self) -> None:
        env = {
            "SAME": URL,
            "OTHER_SERVER": URL.replace("5432", "5433"),
            "PGHOST": "localhost",
            "REDIS_HOST": "localhost",
            "WITHOUT_NUMBER": "redis://localhost",
            "FIRST": "redis://localhost:6379/0",
            "SECOND": "redis://localhost/1",
        }
        self.assertEqual(gaps_module.url_variables(env, LOGIN), ["SAME"])
        redis = replace(LOGIN, engine="redis", port=6379, database="")
        self.assertEqual(gaps_module.url_variables(env, redis), ["WITHOUT_NUMBER", "FIRST"])

    def test_options_for_the_content_outlive_the_server(self) -> None:
        options = gaps_module.portable_url_options(f"{URL}&schema=app&host=/run/x")
        self.assertEqual((options, gaps_module.portable_url_options(URL)), ("?schema=app", ""))


class GapTests(SiteDataCase):
    def gaps(self, *known: Login, **values: object) -> list[str]:
        app = replace(self.machine.store.document.app("shop"), **values)
        root = self.machine.apps / "shop/releases" / app.release if app.release else Path(app.cwd)
        request = AnalysisRequest(stage=RUNNING, root=str(root), app="shop")
        facts = analyse_databases(Project(DiskFiles(root), app.directory), request)
        gaps = take_inventory(self.machine.apps, "shop", app, (), known, facts=facts).gaps
        return [f"{gap.text}: {gap.hint}" for gap in gaps]

    def write(self, name: str, text: str) -> None:
        self.machine.write(self.machine.apps / "shop/releases" / OLD / name, text)

    def test_served_directory_outside_the_app_is_a_gap(self) -> None:
        self.write("public/a.txt", "a")
        outside = self.machine.apps.parent / "media"
        self.machine.write(outside / "a.txt", "a")
        served = {"/a": ServedDirectory("public"), "/b": ServedDirectory(str(outside))}
        (gap,) = self.gaps(directories=served)
        self.assertIn(f"it serves {outside}, which is outside", gap)

    def test_site_with_only_oods_own_database_has_no_gap(self) -> None:
        self.write("package.json", '{"dependencies": {"pg": "8"}}')
        env = {"DATABASE_URL": "{postgres.url}", "PGHOST": "{postgres.host}", "BASE": "/home"}
        self.assertEqual(self.gaps(LOGIN, env=env), [])

    def test_database_of_its_own_variable_is_named_without_the_password(self) -> None:
        (gap,) = self.gaps(env={"DATABASE_URL": URL, "DIRECT_URL": URL})
        self.assertRegex(gap, "DATABASE_URL .* PostgreSQL .* ood database add shop --url-file")
        self.assertNotIn("cret", gap)
        self.assertEqual(self.gaps(LOGIN, env={"DATABASE_URL": URL}), [])

    def test_another_database_beside_oods_own_is_named(self) -> None:
        (gap,) = self.gaps(replace(LOGIN, database="shop"), env={"OLD": URL})
        self.assertRegex(gap, "OLD .* its own tools")

    def test_database_that_only_resembles_a_saved_one_is_named(self) -> None:
        redis = replace(LOGIN, engine="redis", port=6380, database="0")
        for env in (
            {"DATABASE_URL": URL.replace("5432", "5433")},
            {"REDIS_URL": "redis://localhost"},
            {"DB_HOST": "localhost", "DB_NAME": "wiki"},
            {"PGHOST": "localhost", "PGDATABASE": "legacy", "PGPORT": "5433"},
        ):
            self.assertEqual(len(self.gaps(LOGIN, redis, env=env)), 1, env)
        for env in (
            {"REDIS_URL": "redis://localhost:6380/2"},
            {"DB_HOST": "localhost", "DB_NAME": "legacy", "DB_PORT": "{postgres.port}"},
        ):
            self.assertEqual(self.gaps(LOGIN, redis, env=env), [], env)

    def test_variables_that_divert_a_site_from_oods_database_are_named(self) -> None:
        self.write("package.json", '{"dependencies": {"pg": "8"}}')
        self.write(
            "db.js",
            'const { Pool } = require("pg");\n'
            "new Pool({ host: process.env.SERVIDOR, database: process.env.BANCO });\n"
            "new Pool({ connectionString: process.env.DATABASE_URL });\n",
        )
        self.write(".env", "POSTGRES_DB=only_for_compose\nPOSTGRES_USER=compose\n")
        server = "{postgres.host}:{postgres.port}"
        own = {"PGHOST": "{postgres.host}", "PGDATABASE": "{postgres.database}"}
        for variable, value in (
            ("BANCO", "NAME"),
            ("PGDATABASE", "NAME"),
            ("REPORTS_URL", f"postgres://reader:secret@{server}/NAME"),
            ("DATABASE_URL", "socket://reader:secret@/run/postgresql?db=NAME"),
            ("DATABASE_URL", "user=reader dbname=NAME"),
        ):
            (gap,) = self.gaps(LOGIN, env={**own, variable: value.replace("NAME", "other")})
            self.assertIn(f"the environment variable {variable} points to", gap)
            for name in (LOGIN.database, "{postgres.database}"):
                env = {**own, variable: value.replace("NAME", name)}
                self.assertEqual(self.gaps(LOGIN, env=env), [], env)

    def test_database_without_a_name_is_not_taken_for_another_sites_or_for_redis(self) -> None:
        app, redis = self.machine.store.document.app("shop"), replace(LOGIN, engine="redis")
        for env, count in (
            ({"DB_HOST": "localhost", "DATABASE": "shop"}, 1),
            ({"DATABASE_URL": "postgres://blog:secret@localhost:5432"}, 1),
            ({"DB_HOST": "localhost", "DB_NAME": "legacy"}, 0),
        ):
            found = take_inventory(
                self.machine.apps,
                "shop",
                replace(app, env=env),
                (),
                [redis],
                facts=DatabaseFacts(),
                others=[("a", LOGIN)],
            )
            self.assertEqual(len(found.gaps), count, env)

    def test_env_file_in_the_data_directory_is_read(self) -> None:
        self.machine.write(self.machine.apps / "shop/data/.env", f"DATABASE_URL={URL}\n")
        (self.machine.apps / "shop/releases" / OLD / ".env").symlink_to("../../data/.env")
        (gap,) = self.gaps()
        self.assertIn("DATABASE_URL", gap)

    def test_databases_in_env_files_and_host_variables_are_named(self) -> None:
        self.write(".env.production", 'export STORE="mongodb+srv://a:b@db.example/x" # main\r\n')
        mongodb, mysql = self.gaps(env={"MYSQL_HOST": "db.example"})
        self.assertRegex(mongodb, "STORE .* MongoDB .* --url-file")
        self.assertRegex(mysql, "MYSQL_HOST .* MariaDB")

    def test_database_that_only_its_packages_show_is_named(self) -> None:
        self.write("package.json", '{"dependencies": {"mysql2": "3"}}')
        (gap,) = self.gaps()
        self.assertIn("its packages", gap)

    def test_database_of_a_workspace_is_named(self) -> None:
        self.write("apps/web/package.json", '{"dependencies": {"@shop/db": "*"}}')
        self.write("packages/db/package.json", '{"dependencies": {"pg": "8"}}')
        self.write("node_modules/@shop/other", "")
        self.write(".env", f"MAIN={URL}")
        self.assertEqual(self.gaps(directory="apps/web"), [])
        (gap,) = self.gaps(directory="apps/web", node_args=("--env-file=../../.env",))
        self.assertIn("MAIN", gap)
        link = self.machine.apps / "shop/releases" / OLD / "node_modules/@shop/db"
        link.symlink_to("../../packages/db")
        (gap,) = self.gaps(directory="apps/web")
        self.assertRegex(gap, "its packages .* PostgreSQL")

    def test_database_is_named_whatever_its_variables_are_called(self) -> None:
        self.write("package.json", '{"dependencies": {"pg": "8"}}')
        self.write("server.js", "new (require('pg').Pool)({ host: process.env.ADRESSE })")
        self.write(".env", "ADRESSE=db.example")
        (gap,) = self.gaps()
        self.assertIn("its packages", gap)

    def test_directory_that_a_variable_or_a_permission_names_is_named(self) -> None:
        uploads = Path(tempfile.mkdtemp(dir=self.top))
        self.patch(gaps_module, "SYSTEM_DIRECTORIES", ("/usr/bin",))
        env = {"UPLOADS": str(uploads), "OWN": "{data}", "SHELL": "/usr/bin/env", "NO": "/no/such"}
        (gap,) = self.gaps(env=env)
        self.assertIn(f"UPLOADS points to {uploads}", gap)
        (gap,) = self.gaps(allow_write=(str(uploads), "{data}/x", "/usr/bin"))
        self.assertIn(f"allowWrite points to {uploads}", gap)

    def test_file_of_variables_above_its_directory_is_named_however_it_is_loaded(self) -> None:
        self.patch(gaps_module, "SYSTEM_DIRECTORIES", ())
        cwd, file = self.top / "mono/api", self.top / "mono/.env"
        self.machine.write(file, "KEY=only")
        self.machine.write(
            cwd / "package.json", '{"scripts": {"a": "dotenv -e ../.env -- node ."}}'
        )
        own = {"release": None, "source": None, "cwd": str(cwd)}
        self.assertEqual(self.gaps(**own), [])
        for values in (
            {"node_args": ("--env-file=../.env",)},
            {"env": {"NODE_OPTIONS": f"--no-warnings --env-file={file}"}},
            {"allow_read": (str(file),)},
            {"interpreter": "npm", "script": "a"},
        ):
            (gap,) = self.gaps(**own, **values)
            self.assertIn(f"points to {file},", gap)
        self.machine.write(cwd / "app.js", "dotenv.config({ path: '../.env' })")
        (gap,) = self.gaps(**own)
        self.assertIn(f"its code points to {file},", gap)

    def test_directory_of_root_at_the_top_is_named_unless_every_system_has_it(self) -> None:
        self.patch(gaps_module, "SYSTEM_DIRECTORIES", ())  # /tmp stands for /data
        (gap,) = self.gaps(env={"DATA_DIR": "/tmp", "START_PAGE": "/home"})
        self.assertIn("DATA_DIR points to /tmp,", gap)

    def test_disk_among_its_files_is_named_while_it_is_not_mounted(self) -> None:
        data = self.machine.apps / "shop/data"
        (fstab := self.top / "fstab").write_text(
            f"nas:/a {data}/my\\040photos nfs nofail 0 0\n#nas:/b {data}/old nfs defaults\n"
            f"/dev/sdb1 {data}/stick vfat user,noauto\nnas:/c /mnt/other nfs defaults\n"
            "proc /proc proc defaults\n"
        )
        self.patch(mounts, "FSTAB", fstab)
        (gap,) = self.gaps()
        self.assertIn(f"isn't mounted: mount '{data}/my photos'", gap)
        self.assertEqual(mounts.missing_mounts("/proc"), [])

    def test_relative_path_that_leaves_its_directories_is_named(self) -> None:
        self.patch(gaps_module, "SYSTEM_DIRECTORIES", ())
        for name in ("app", "uploads"):
            (self.top / name).mkdir()
        own = {"release": None, "cwd": f"{self.top}/app"}
        for value in ("../uploads", "./../uploads/", "file:../uploads?mode=rw"):
            (gap,) = self.gaps(env={"STORE": value}, **own)
            self.assertIn(f"STORE points to {self.top}/uploads,", gap)
        self.assertEqual(self.gaps(env={"A": "../app", "B": "../", "C": "../none"}, **own), [])

    def test_paths_among_other_text_and_in_a_file_that_the_script_loads_are_named(self) -> None:
        self.patch(gaps_module, "SYSTEM_DIRECTORIES", ())
        self.machine.write(self.top / "disk/1.png", "")
        disk = self.top / "disk"
        for value in (f"/nowhere,{disk}", f'{{"up": "{disk}"}}', f"Data Source={disk};Mode=rw"):
            (gap,) = self.gaps(env={"STORE": value})
            self.assertIn(f"STORE points to {disk},", gap)
        self.write("start.js", 'process.loadEnvFile("./config/config.env")')
        self.write("config/config.env", f"UPLOADS={disk}")
        (gap,) = self.gaps(script="start.js")
        self.assertIn("UPLOADS", gap)

    def test_target_of_a_link_is_named_by_each_backup(self) -> None:
        self.machine.write(self.top / "disk/1.png", "")
        (self.machine.apps / "shop/data/uploads").symlink_to(self.top / "disk")
        (gap,) = self.done(self.machine.sites.save("shop", self.saved))
        self.assertIn(f"a symlink points to {self.top}/disk", gap.text)


class ExtraTests(SiteDataCase):
    def test_files_that_settings_name_come_back_but_replace_nothing(self) -> None:
        etc = self.top / "etc"
        etc.mkdir()
        for name in ("moved.csv", "503.html"):
            (etc / name).write_text(name)
        pages = {"503": f"{etc}/503.html", "404": f"{etc}/404.html"}
        self.machine.make(
            release="20260102-030405-0003", redirects_file=f"{etc}/moved.csv", error_pages=pages
        )
        (gap,) = self.done(self.machine.sites.save("shop", self.saved))
        self.assertIn("404.html", gap.text)
        (etc / "moved.csv").unlink()
        (etc / "503.html").write_text("another")
        gaps = self.done(Machine(self.top / "other").sites.load("shop", self.saved)).gaps
        self.assertEqual((etc / "moved.csv").read_text(), "moved.csv")
        self.assertEqual((etc / "503.html").read_text(), "another")
        (note,) = (gap.text for gap in gaps if "503.html" in gap.text)
        self.assertEqual(Path(note.split()[-2]).read_text(), "503.html")

    def test_notify_program_comes_back_executable(self) -> None:
        program = self.top / "local/bin/page"
        program.parent.mkdir(parents=True)
        program.write_text("#!/bin/sh\n")
        program.chmod(0o750)
        settings = Settings(notify=(NotifyTarget(command=(str(program),)),))
        self.machine.store.update(lambda document: replace(document, settings=settings))
        self.assertEqual(self.done(self.machine.sites.save_service_files(self.saved)), [])
        shutil.rmtree(self.top / "local")
        self.assertEqual(self.done(self.machine.sites.restore_service_files(self.saved)), [])
        self.assertEqual(program.stat().st_mode & 0o777, 0o750)

    def test_deploy_key_and_webhook_come_back_on_a_new_machine(self) -> None:
        source = "git@git.example:shop.git"
        self.machine.make(release="20260102-030405-0003", source=source, on_push=True)
        key = key_path(self.machine.home / "keys", source)
        key.parent.mkdir()
        key.write_text("private")
        key.with_suffix(".pub").write_text("public")
        self.save()
        other = Machine(self.top / "other")
        self.assertNotEqual(
            other.secrets.webhook_secret("shop"), self.machine.secrets.webhook_secret("shop")
        )
        self.assertEqual(self.done(other.sites.load("shop", self.saved)).notes, ())
        self.assertEqual(
            other.secrets.webhook_secret("shop"), self.machine.secrets.webhook_secret("shop")
        )
        self.assertEqual(key_path(other.home / "keys", source).read_text(), "private")

    def test_older_backup_says_that_it_lacks_key_and_webhook(self) -> None:
        self.machine.make(
            release="20260102-030405-0003", source="git@git.example:a.git", on_push=True
        )
        self.save()
        shutil.rmtree(self.saved / "secrets")
        webhook, key = self.done(Machine(self.top / "other").sites.load("shop", self.saved)).notes
        self.assertIn("ood deploy shop --on-push", webhook)
        self.assertIn("ood update shop", key)

    def test_external_database_that_is_gone_is_replaced_by_a_new_one_on_request(self) -> None:
        self.machine.databases.external = True
        self.save()
        other = Machine(self.top / "other")
        self.assertIn(
            "doesn't answer", self.refused(other.sites.load("shop", self.saved), DataLossRiskError)
        )
        notes = self.done(other.sites.load("shop", self.saved, overwrite=True)).notes
        self.assertIn("a new database on this server", " ".join(notes))
        self.assertEqual(other.state(), self.machine.state())
