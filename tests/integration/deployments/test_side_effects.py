"""A switch carries along what an app has, and stops before it would lose the rest."""

from __future__ import annotations

import re
import shlex
import shutil
import subprocess
from itertools import count
from urllib.parse import urlsplit
from urllib.request import ProxyHandler, Request, build_opener

from twisted.trial.unittest import SynchronousTestCase

from ood.model.deployment.release import SWITCHING
from tests.support.http import get
from tests.support.ood import wait_until
from tests.support.sharedservice import shared_service
from tests.support.sources import write_sources
from tests.support.terminal import Terminal

HOST = "effects.example"
SERVER = """require('http').createServer((_, out) =>
  out.end(['VERSION', process.env.MODE, ...process.argv.slice(2)].join(' ').trim())
).listen(process.env.PORT)"""
CLOSED = {"rules": {"/admin": {"allow": ["192.0.2.1"]}}}
COUNTED = "echo >> $HOME/migrated"
PAGE = '<div id="root"></div><script type="module" src="/assets/a.js"></script>'


def version(name, **files):
    package = {"scripts": {"start": "node server.js"}}
    return {"package.json": package, "server.js": SERVER.replace("VERSION", name), **files}


def configured(name, config):
    return version(name, **{"ood.json": config})


class SideEffectCase(SynchronousTestCase):
    def setUp(self):
        self.service = shared_service(self)
        self.ood, self.repository = self.service.ood, self.service.directory / "repository"
        self.url, self.numbers = f"file://{self.repository}", count()

    def commit(self, files):
        self.repository.mkdir(exist_ok=True)
        git = ("git", "-C", self.repository, "-c", "user.name=A", "-c", "user.email=a@a.test")
        subprocess.run((*git, "init", "-qb", "main"), check=True, capture_output=True)
        subprocess.run((*git, "rm", "-qr", "--ignore-unmatch", "."), check=True)
        write_sources(self.repository, files)
        subprocess.run((*git, "add", "."), check=True)
        subprocess.run((*git, "commit", "-qm", "Change"), check=True)

    def start(self, files, *options):
        self.commit(files)
        self.ood("init", HOST, self.url, *options)
        self.ood("start", HOST)

    def update(self, files):
        self.commit(files)
        self.quietly("update", HOST)

    def pack(self, files):
        directory = self.service.directory / f"packed{next(self.numbers)}"
        write_sources(directory, files)
        return shutil.make_archive(str(directory), "gztar", directory)

    def quietly(self, *arguments):
        output = self.ood(*arguments)
        self.assertNotIn("warning", output.lower())
        return output

    def answering(self, answer, *arguments):
        with Terminal(*arguments, environment=self.service.environment, width=200) as terminal:
            terminal.until(r"Continue anyway\?")
            terminal.press(f"{answer}\n")
            return terminal.ended(), terminal.seen

    def refused(self, *arguments):
        """Return the error of a command that stops, and the option that accepts its loss."""
        done = self.service.run(*arguments)
        self.assertEqual(done.returncode, 1, done.stdout)
        return done.stderr, re.search(r"--accept-loss \S+", done.stderr)[0].split()

    def follow(self, command):
        self.quietly(*shlex.split(command)[1:])

    def status(self, path):
        return get(self.service.http_port, HOST, path).status

    def served(self):
        return get(self.service.http_port, HOST).body.decode(), self.status("/admin")

    def migrations(self):
        return len((self.service.home / "apps" / HOST / "data/migrated").read_text())


class CarriedTests(SideEffectCase):
    def test_settings_outlast_sources_without_their_file_until_a_commit_deletes_it(self):
        self.start(configured("1", CLOSED | {"env": {"MODE": "on"}, "releaseCommand": COUNTED}))
        self.quietly("deploy", HOST, self.pack(version("2")), "--prebuilt")
        self.assertEqual((self.served(), self.migrations()), (("2 on", 403), 2))
        self.quietly("deploy", HOST, self.pack(version("3")))
        self.assertEqual((self.served(), self.migrations()), (("3 on", 403), 3))
        self.commit(version("4"))
        self.quietly("deploy", HOST, self.url)
        self.assertEqual((self.served(), self.migrations()), (("4", 200), 3))

    def test_commands_of_a_procfile_stay_until_an_artifact_has_its_own(self):
        self.start(version("1", Procfile=f"web: MODE=on node server.js web\nrelease: {COUNTED}"))
        for number in (2, 3):
            self.quietly("deploy", HOST, self.pack(version("2")), "--prebuilt")
            self.assertEqual((self.served()[0], self.migrations()), ("2 on web", number))
        own = version("4", Procfile="web: MODE=off node server.js own\nrelease: true")
        self.quietly("deploy", HOST, self.pack(own), "--prebuilt")
        self.assertEqual((self.served()[0], self.migrations()), ("4 off own", 3))
        self.quietly("deploy", HOST, self.pack(version("5")), "--prebuilt")
        self.quietly("deploy", HOST, self.url)
        self.assertEqual((self.served()[0], self.migrations()), ("1 on web", 4))

    def test_rollbacks_and_restores_keep_a_later_rule_until_it_is_removed(self):
        self.start(version("1"))
        self.update(version("2"))
        self.update(configured("3", CLOSED))
        self.quietly("rollback", HOST, "--data", "--yes")
        self.ood("config", "-a", HOST, "-s", "compress", "true")
        self.assertEqual(self.served(), ("2", 403))
        output = self.quietly("rollback", HOST)
        self.assertEqual(self.served(), ("1", 403))
        self.quietly("deploy", HOST, self.pack(version("4")), "--prebuilt")
        self.assertEqual(self.served(), ("4", 403))
        self.follow(output.partition("to remove them: ")[2].splitlines()[0])
        wait_until(lambda: self.served() == ("4", 200), "the rule is gone")

    def test_commit_that_reverts_a_rule_ends_it_after_a_rollback(self):
        self.start(version("1"))
        self.update(configured("2", CLOSED))
        self.quietly("rollback", HOST)
        self.assertEqual(self.served(), ("1", 403))
        self.update(version("3"))
        self.assertEqual(self.served(), ("3", 200))

    def test_other_source_ends_a_kept_rule_only_with_consent(self):
        self.start(version("1"))
        self.update(configured("2", CLOSED))
        self.quietly("rollback", HOST)
        self.refused("deploy", HOST, self.pack(configured("3", {})))
        self.assertEqual(self.served(), ("1", 403))

    def test_artifact_of_a_site_keeps_its_fallback(self):
        files = {"dist/index.html": "home", "dist/about.html": "about"}
        self.start(files | {"package.json": {"scripts": {"start": "serve -s dist"}}})
        self.assertEqual(self.status("/users/1"), 200)
        self.quietly("deploy", HOST, self.pack(files), "--prebuilt")
        self.assertEqual(self.status("/users/1"), 200)

    def test_new_artifact_of_a_single_page_app_serves_deep_links(self):
        files = {"dist/index.html": PAGE, "dist/assets/a.js": ""}
        self.ood("init", HOST, self.pack(files), "--prebuilt")
        self.ood("start", HOST)
        self.assertEqual(self.status("/users/1"), 200)

    def test_new_artifact_takes_a_fallback_without_a_type(self):
        artifact = self.pack({"dist/index.html": "home"})
        self.ood("init", HOST, artifact, "--prebuilt", "-s", "fallback", "index.html")
        self.ood("start", HOST)
        self.assertEqual(self.status("/users/1"), 200)

    def test_detected_site_with_several_pages_gets_a_fallback_only_as_a_setting(self):
        files = {"dist/index.html": PAGE, "dist/a/index.html": PAGE, "dist/assets/a.js": ""}
        self.ood("init", HOST, self.pack(files), "--prebuilt")
        self.ood("start", HOST)
        self.assertEqual(self.status("/users/1"), 404)
        self.ood("config", "-a", HOST, "-s", "fallback", "index.html")
        self.quietly("deploy", HOST, self.pack(files), "--prebuilt")
        self.assertEqual(self.status("/users/1"), 200)


class LossTests(SideEffectCase):
    def setUp(self):
        super().setUp()
        self.start(configured("1", CLOSED | {"releaseCommand": COUNTED}))
        self.opening = ("deploy", HOST, self.pack(configured("2", {"releaseCommand": COUNTED})))

    def test_terminal_asks_before_the_release_command(self):
        status, output = self.answering("n", *self.opening)
        self.assertIn("/admin is now open", output)
        self.assertEqual((status, self.served(), self.migrations()), (1, ("1", 403), 1))
        self.assertEqual(self.answering("y", *self.opening)[0], 0)
        self.assertEqual(self.served(), ("2", 200))

    def test_script_stops_until_it_accepts_exactly_that_loss(self):
        error, option = self.refused(*self.opening)
        self.assertIn("/admin is now open", error)
        self.refused(*self.opening, "--accept-loss", "0123456789ab")
        self.assertEqual((self.served(), self.migrations()), (("1", 403), 1))
        self.assertEqual(self.service.json("problems")["problems"], [])
        self.ood(*self.opening, *option)
        self.assertEqual(self.served(), ("2", 200))

    def test_api_stops_until_a_header_accepts_the_loss(self):
        token = self.service.json("token", "add", "ci", "--app", HOST)["token"]
        self.addCleanup(self.ood, "token", "revoke", "ci")
        url = f"http://127.0.0.1:{self.service.api_port}/api/v1/apps/{HOST}/deploy"
        curl = ("curl", "-sS", "--noproxy", "*", "-H", f"Authorization: Bearer {token}", url)
        self.repository = self.service.directory / "fork"
        self.commit(configured("2", {"releaseCommand": COUNTED}))
        self.ood("config", "-a", HOST, "-s", "source", f"file://{self.repository}")
        curl += ("-H", "Accept: text/plain", "-H", "Content-Type: application/json", "-d", "{}")
        done = subprocess.run(curl, capture_output=True, text=True, check=False)
        self.assertEqual((done.returncode != 0, self.served()), (True, ("1", 403)))
        header = re.search(r"Ood-Losses: \S+", done.stdout)[0]
        subprocess.run((*curl, "-H", header), capture_output=True, check=True)
        self.assertEqual(self.served(), ("2", 200))

    def test_push_stops_once_and_leaves_the_decision_to_a_terminal(self):
        self.repository = self.service.directory / "fork"
        self.commit(configured("2", {"releaseCommand": COUNTED}))
        self.ood("config", "-a", HOST, "-s", "source", f"file://{self.repository}")
        hook = self.service.json("deploy", HOST, "--on-push")
        url = f"http://127.0.0.1:{self.service.http_port}{urlsplit(hook['url']).path}"
        push = Request(url, b"", {"Host": HOST, "X-Gitlab-Token": hook["secret"]})
        build_opener(ProxyHandler({})).open(push).close()
        wait_until(lambda: "side effects" in self.ood("log", HOST), "the push has failed")
        [problem] = self.service.json("problems")["problems"]
        self.assertEqual((self.served(), self.migrations()), (("1", 403), 1))
        self.assertEqual(self.answering("y", *problem["command"].split()[1:])[0], 0)
        self.assertEqual(self.service.json("problems")["problems"], [])

    def test_restore_asks_about_a_rule_that_contradicts_the_present_one(self):
        self.update(configured("2", {"rules": {"/admin": {"allow": ["192.0.2.2"]}}}))
        restore = ("rollback", HOST, "--data")
        with Terminal(*restore, environment=self.service.environment) as terminal:
            status = terminal.ended({r"Roll back\? \S+ ": "y", r"anyway\? \S+ ": "n"})
        self.assertEqual((status, self.served()[0]), (1, "2"))
        error, option = self.refused(*restore, "--yes", "--overwrite")
        self.assertIn("open to 192.0.2.1", error)
        self.assertEqual(self.served()[0], "2")
        self.ood(*restore, "--yes", *option)
        self.assertEqual(self.served()[0], "1")


class LockFileTests(SideEffectCase):
    def locked(self, name, *dependencies):
        package = {"scripts": {"start": "node server.js"}}
        package["dependencies"] = {each: f"file:{each}" for each in dependencies}
        files = {
            f"{each}/package.json": {"name": each, "version": "1.0.0"} for each in dependencies
        }
        lock = {"lockfileVersion": 3, "packages": {"": {}}}
        return version(name, **{"package.json": package, "package-lock.json": lock}, **files)

    def test_update_stops_once_before_it_drops_the_lock_file(self):
        self.start(self.locked("1"))
        self.commit(self.locked("2", "one"))
        error, option = self.refused("update", HOST)
        self.assertIn("package-lock.json doesn't match", error)
        self.assertEqual(self.served()[0], "1")
        self.ood("update", HOST, *option)
        self.commit(self.locked("3", "one", "two"))
        self.ood("update", HOST)
        self.assertEqual(self.served()[0], "3")


class ComponentTests(SideEffectCase):
    locked = LockFileTests.locked

    def setUp(self):
        super().setUp()
        self.api = f"api-{HOST}"
        self.start(self.locked("1"))
        self.ood("init", self.api, self.url, "-s", "installCommand", "true")
        self.ood("config", "-a", self.api, "-s", "partOf", HOST)

    def test_app_stops_before_its_component_migrates(self):
        migrated = self.service.home / "apps" / self.api / "data/migrated"
        self.ood("config", "-a", self.api, "-s", "releaseCommand", COUNTED)
        self.commit(self.locked("2", "one"))
        error, option = self.refused("update", HOST)
        self.assertIn("package-lock.json doesn't match", error)
        self.assertFalse(migrated.exists())
        self.ood("update", HOST, *option)
        self.assertEqual((self.served()[0], migrated.read_text()), ("2", "\n"))

    def test_app_stops_before_its_component_switches(self):
        release = self.service.json("status", HOST)["release"]
        (self.service.home / "apps" / HOST / "releases" / release / "server.js").unlink()
        write_sources(self.service.home / "apps" / HOST / "releases" / release, version("edited"))
        self.commit(self.locked("2"))
        done = self.service.run("update", HOST)
        self.assertIn("--accept-loss", done.stderr)
        self.assertNotIn(f"{self.api}: {SWITCHING}", done.stdout + done.stderr)


class ColumnTests(SideEffectCase):
    def migrating(self, name, statement):
        return configured(name, {"releaseCommand": f'psql "$DATABASE_URL" -c "{statement}"'})

    def test_only_a_rollback_across_a_removed_column_asks(self):
        self.start(self.migrating("1", "CREATE TABLE orders (name text)"), "--database", "postgres")
        self.update(self.migrating("2", "ALTER TABLE orders ADD note text"))
        self.quietly("rollback", HOST)
        self.update(self.migrating("3", "ALTER TABLE orders RENAME name TO title"))
        status, output = self.answering("n", "rollback", HOST)
        self.assertIn("lacks orders.name, so", output)
        self.assertEqual((status, self.served()[0]), (1, "3"))
        self.ood("rollback", HOST, *self.refused("rollback", HOST, "--yes")[1])
        self.assertEqual(self.served()[0], "1")

    def test_restore_of_an_older_database_stops_first(self):
        self.start(self.migrating("1", "CREATE TABLE orders (name text)"), "--database", "postgres")
        place = self.service.directory / "backups"
        place.with_suffix(".key").write_text("a recovery key that is long enough")
        self.ood("backup", "--to", str(place), "--key-file", f"{place}.key")
        self.update(self.migrating("2", "ALTER TABLE orders ADD note text"))
        done = self.service.run("restore", HOST, "--only", "database", "--yes")
        self.assertIn("may not match its database", done.stderr)
        self.ood("run", HOST, "--", "sh", "-c", 'psql "$DATABASE_URL" -c "SELECT note FROM orders"')
