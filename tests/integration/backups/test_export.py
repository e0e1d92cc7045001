"""One app leaves in an archive that has nothing of the server, and runs with and without ood."""

from __future__ import annotations

import json
import os
import re
import shutil
import sqlite3
import subprocess
import tarfile
from contextlib import closing
from pathlib import Path
from urllib.parse import quote

from tests.integration.clones.support import FILES, ShopCase, Visitor
from tests.support.databases import NO_MARIADB, NO_MONGODB, NO_REDIS
from tests.support.exports import repack
from tests.support.http import get
from tests.support.mailserver import ADDRESS, MailServer
from tests.support.pages import shell_blocks
from tests.support.sources import write_sources

MAIL, GIT, NPM = "mail pässword/4711", "ghp_9fK2mQ7xLp0Zt4Vb8N", "npm_Zx81Lq0PmN4vB7cT2k"
HOOK, OWN = "http://127.0.0.1:1/hooks/T0aB9xQ4mZ7pL2vK", "it's {literal:url} $HOME"
CLIENTS = """\
case $1 in
    mariadb) MYSQL_PWD=$MY_PASSWORD mariadb -h $MY_HOST -P $MY_PORT -u $MY_USER $MY_NAME -Ne "$2" ;;
    redis) REDISCLI_AUTH=$REDIS_PASSWORD redis-cli -p $REDIS_PORT $2 ;;
    mongoimport) echo "$2" | mongoimport --quiet --uri "$MONGO_URL" -c notes ;;
    mongoexport) mongoexport --quiet --uri "$MONGO_URL" -c notes -f text --type csv ;;
esac
"""
READ = (
    ("mariadb", "INSERT INTO notes VALUES ('new'); SELECT * FROM notes", "OLD\nNEW"),
    ("redis", "get note", "cached"),
    *(() if NO_MONGODB else [("mongoexport", "", "text\nstored")]),
)


class ExportCase(ShopCase):
    def setUp(self) -> None:
        super().setUp()
        self.file, self.new = self.service.directory / "app.tar", f"{self.name}-new"

    def export(self, status: int = 0) -> str:
        done = self.service.run("export", "--app", self.name, "--to", str(self.file))
        self.assertEqual(done.returncode, status, done.stdout + done.stderr + self.service.log())
        self.assertEqual([*self.service.home.glob("copies/.check-*")], [])
        return " ".join((done.stdout + done.stderr).split())

    def take_back(self, *options: str) -> Visitor:
        self.notes = self.ood("init", self.new, str(self.file), *options)
        self.ood("start", self.new)
        return Visitor(self.service, self.new)

    def run_by_readme(self, then: str) -> str:
        with tarfile.open(self.file) as archive:
            readme = archive.extractfile(f"{self.name}/README.md").read()
        (page := self.service.directory / "README.md").write_bytes(readme)
        unpack = re.search(r"(?m)^    (tar .*)", readme.decode())[1]
        steps = (unpack.replace("ARCHIVE", str(self.file)), *shell_blocks(page), then)
        (script := self.service.directory / "steps.sh").write_text("\n".join(steps))
        namespaces = ("unshare", "--mount", "--net", "--pid", "--fork", "--kill-child")
        command = (*namespaces, "bash", Path(__file__).with_name("elsewhere.sh"), script)
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout


class HandoverTests(ExportCase):
    skip = ShopCase.skip or NO_MARIADB or NO_REDIS or None

    def client(self, app: str, *arguments: str) -> str:
        return self.ood("run", app, "--", "sh", "clients.sh", *arguments).strip()

    def fill(self) -> None:
        npmrc = f"//registry.invalid/:_authToken={NPM}\n"
        self.open_shop({"clients.sh": CLIENTS, ".npmrc": npmrc, ".env": ""}, "-s", "shared", ".env")
        for engine in ("mariadb", "redis", *(() if NO_MONGODB else ["mongodb"])):
            self.ood("database", "add", self.name, engine)
        parts = {"HOST": "host", "PORT": "port", "USER": "user", "PASSWORD": "password"}
        variables = [f"MY_{k}={{mariadb.{v}}}" for k, v in {**parts, "NAME": "database"}.items()]
        variables += ("REDIS_PORT={redis.port}", "REDIS_PASSWORD={redis.password}")
        variables += ("MONGO_URL={mongodb.url}",) * (not NO_MONGODB)
        self.ood("env", self.name, *variables, f"OWN={OWN}")
        self.ood("config", "-a", self.name, "-s", "confine", "false")
        self.ood("cron", "add", self.name, "0 4 * * *", "--name", "nightly", "--", "true")
        self.ood("worker", "add", self.name, "idle", "--", "sleep", "1000")
        self.set("deny", "203.0.113.9")
        trigger = "CREATE TRIGGER up BEFORE INSERT ON notes FOR EACH ROW SET NEW.t = upper(NEW.t)"
        table = f"CREATE TABLE notes (t text); {trigger}; INSERT INTO notes VALUES ('old')"
        self.client(self.name, "mariadb", table)
        self.client(self.name, "redis", "set note cached")
        if not NO_MONGODB:
            self.client(self.name, "mongoimport", '{"text": "stored"}')
        self.ood("restart", self.name)
        self.shop.do("write", "uploads/a.txt", "first")

    def plant_secrets(self) -> list[str]:
        service, mailbox = self.service, MailServer(login=("agency", MAIL))
        self.addCleanup(mailbox.close)
        (password := service.directory / "password").write_text(MAIL)
        server = ("--smtp", f"127.0.0.1:{mailbox.port}", "--tls", "none", "--from", ADDRESS)
        self.ood("mail", "set", *server, "--user", "agency", "--password-file", str(password))
        self.ood("mail", "enable", self.name)
        self.set("env.SMTP_URL", "{smtp.url}")
        self.ood("config", "-s", "notify", json.dumps([{"webhook": HOOK}]))
        self.set("source", f"https://git:{GIT}@git.invalid/shop.git")
        self.shop.do("write", ".env", f"READ_URL={self.shop.do('env', 'DATABASE_URL')}\nA=b\n")
        logins = re.findall(r'"password": ?"(.+?)"', (service.home / "databases.json").read_text())
        token = (service.home / "api-token").read_text().strip()
        return [MAIL, quote(MAIL, safe=""), GIT, NPM, HOOK, token, *logins]

    def test_app_leaves_without_the_servers_secrets_and_runs_with_and_without_ood(self) -> None:
        self.fill()
        secrets = self.plant_secrets()
        self.assertIn("the token for https://git.invalid/shop.git", self.export())
        self.assertEqual(self.file.stat().st_mode & 0o777, 0o600)
        content = self.file.read_bytes()
        self.assertEqual([secret for secret in secrets if secret.encode() in content], [])

        new = self.take_back("-s", "confine", "false")
        self.assertEqual((new.users("bob"), self.shop.users()), (["ada", "bob"], ["ada"]))
        self.assertEqual(new.do("read", "uploads/a.txt"), "first")
        self.assertEqual(new.do("env", "READ_URL"), new.do("env", "DATABASE_URL"))
        self.assertEqual(new.do("env", "SMTP_URL"), None)
        for *arguments, expected in READ:
            self.assertEqual(self.client(self.new, *arguments), expected)
        before, after = (self.service.json("config", "-a", app) for app in (self.name, self.new))
        for key in ("cronJobs", "backgroundWorkers", "deny", "releaseCommand", "shared"):
            self.assertEqual(after[key], before[key])
        self.commit({"migrations/2.sql": "UPDATE users SET name = upper(name)"})
        self.ood("deploy", self.new, f"file://{self.source}")
        self.assertEqual((new.users(), new.do("read", "uploads/a.txt")), (["ADA", "BOB"], "first"))

        fetch = "curl -fs --retry 30 --retry-connrefused --retry-delay 1 localhost:3000"
        reads = (f'./run sh clients.sh {program} "{text}"' for program, text, _ in READ)
        checks = ("echo RESULT", fetch, "./run cat uploads/a.txt", "./run printenv OWN", *reads)
        result = self.run_by_readme("\n".join((*checks, "grep -q nightly /etc/cron.d/app_*")))
        expected = ['"ada"firstit\'s {url} $HOME', *(rows for *_, rows in READ)]
        self.assertEqual(result.partition("RESULT\n")[2].strip(), "\n".join(expected))


class ExportTests(ExportCase):
    def test_secret_among_the_data_stops_the_export_and_names_the_file(self) -> None:
        self.open_shop()
        token = (self.service.home / "api-token").read_text().strip()
        self.shop.do("write", "uploads/a.bin", f"\0{token}")
        self.shop.users(token)
        added = self.ood("token", "add", self.name, "--app", self.name)
        self.addCleanup(self.ood, "token", "revoke", self.name)
        self.shop.do("write", "uploads/b.txt", re.findall(r"ood_[\w-]+", added)[0])
        refusal = self.export(1)
        self.assertIn("uploads/b.txt contains an API token", refusal)
        self.assertIn("uploads/a.bin contains ood's API token", refusal, self.service.log())
        self.assertIn("databases/postgres.dump contains", refusal)
        self.assertEqual([*self.service.directory.glob("*.tar*")], [])

    def test_database_and_files_of_another_app_are_named_and_left_out(self) -> None:
        self.open_shop({}, "-s", "confine", "false")
        other = Visitor(self.service, f"{self.name}-other")
        self.init(other.name)
        self.ood("start", other.name)
        other.users("neighbour")
        (url := self.service.directory / "url").write_text(other.do("env", "DATABASE_URL"))
        self.set("env.CRM_URL", url.read_text())
        write_sources(outside := self.service.directory / "outside", {"a.txt": "neighbour"})
        self.ood("run", self.name, "--", "ln", "-s", str(outside), "uploads/link")
        said = self.export(3)
        self.assertIn(f"CRM_URL, which has the database password of {other.name}", said)
        self.assertIn(f"a symlink points to {outside}", said)
        self.assertNotIn(b"neighbour", self.file.read_bytes())

        self.file.unlink()
        self.ood("database", "remove", self.name, "postgres", "--yes")
        self.ood("database", "add", self.name, "--url-file", str(url))
        self.assertIn(f"which {other.name} has too", self.export(3))
        self.assertNotIn(b"neighbour", self.file.read_bytes())

    def test_edited_archive_gets_no_more_power_and_a_damaged_one_leaves_nothing(self) -> None:
        self.open_shop()
        self.export()
        whole = self.file.read_bytes()
        for content in (whole[: len(whole) // 2], whole.replace(b"ada\n", b"eve\n")):
            self.file.write_bytes(content)
            self.assertIn("archive is damaged", self.refused("init", self.new, str(self.file)))
        self.file.write_bytes(whole)
        self.assertIn("an exported app", self.refused("deploy", self.name, str(self.file)))
        with repack(self.file) as top:
            (top / "databases/postgres.dump").write_text("PGDMP")
        self.refused("init", self.new, str(self.file))
        self.assertEqual(self.leftovers("-new") + self.leftovers("_new"), [])

        self.file.write_bytes(whole)
        with repack(self.file) as top:
            manifest = json.loads((top / "ood-archive.json").read_text())
            wanted = {"user": "root", "confine": False, "allowWrite": ["/etc"], "source": "/root"}
            manifest["settings"] |= {**wanted, "directories": {"/etc": "/etc"}, "mail": True}
            write_sources(top, {"ood-archive.json": manifest})
        self.assertEqual(self.service.run("init", self.new, str(self.file)).returncode, 3)
        settings = self.service.json("config", "-a", self.new)
        self.assertEqual([key for key in wanted if settings[key] == wanted[key]], [])
        self.assertEqual((settings["directories"], settings["mail"]), ({}, False))
        self.ood("start", self.new)
        new = Visitor(self.service, self.new)
        self.assertEqual((new.users(), new.do("write", "server.js", "")), (["ada"], "EACCES"))
        self.ood("database", "add", self.new, "redis")
        self.ood("update", self.new, "--security")

    def test_app_in_its_own_directory_comes_back_with_its_open_sqlite_database(self) -> None:
        directory, target = (self.service.directory / name for name in ("own", "target"))
        git = f'[remote "origin"]\nurl = https://{GIT}@git.invalid/shop.git\n'
        files = {**FILES, ".git/config": git, "plugin/.git/config": git}
        write_sources(directory, files)
        self.service.add(self.name, directory, "-s", "verify", "false")
        with closing(sqlite3.connect(directory / "db.sqlite", isolation_level=None)) as database:
            database.executescript("PRAGMA journal_mode=WAL; CREATE TABLE t AS SELECT 'kept'")
            self.export()
        self.assertNotIn(GIT.encode(), self.file.read_bytes())
        taken = ("init", self.new, str(self.file), "--cwd", str(directory))
        self.assertIn("is not empty", self.refused(*taken))
        new = self.take_back("--cwd", str(target))
        self.assertEqual(new.do("write", "uploads/a.txt", "first"), "done")
        with closing(sqlite3.connect(target / "db.sqlite")) as database:
            self.assertEqual(database.execute("SELECT * FROM t").fetchall(), [("kept",)])

    def test_static_sites_come_back(self) -> None:
        write_sources(self.source, {"index.html": "Hello"})
        target = self.service.directory / "target"
        for source, options in ((("--static",), ("--cwd", str(target))), ((), ())):
            self.ood("init", self.name, *source, str(self.source))
            self.export()
            self.take_back(*options)
            self.assertEqual(get(self.service.http_port, f"{self.new}.localhost").body, b"Hello")
            for name in (self.name, self.new):
                self.ood("delete", name, "--purge", "--yes")
            os.unlink(self.file)
            shutil.rmtree(target, ignore_errors=True)
