"""A clone has its original's data, and can't reach the original or its customers."""

from __future__ import annotations

import socket
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from tests.integration.clones.support import FILES, ShopCase, Visitor
from tests.support.databases import NO_MARIADB, NO_MONGODB
from tests.support.ood import wait_until
from tests.support.ports import free_ports
from tests.support.sources import write_sources

REFUSED = "ECONNREFUSED"


class CloneTests(ShopCase):
    def test_clone_is_independent_and_isolated(self) -> None:
        (mail,) = free_ports(1)
        self.addCleanup(socket.create_server(("127.0.0.1", mail)).close)
        self.open_shop({"ood.json": {"domains": ["shop.test"]}})
        shop = self.shop
        shop.do("write", "uploads/a.txt", "first")
        clone = self.clone()
        self.assertEqual(Visitor(self.service, clone.name).get().status, 401)
        self.assertEqual(clone.get().headers["X-Robots-Tag"], "noindex")
        self.assertEqual((clone.users("bob"), shop.users("eve")), (["ada", "bob"], ["ada", "eve"]))
        self.assertEqual(clone.do("read", "uploads/a.txt"), "first")
        self.assertEqual(clone.do("write", "uploads/a.txt", "second"), "done")
        self.assertEqual(clone.do("write", shop.do("env", "HOME") + "/a.txt", ""), "EACCES")
        self.assertEqual((clone.do("connect", mail), shop.do("connect", mail)), (REFUSED, "done"))
        self.assertEqual(clone.do("connect", int(shop.do("env", "PORT"))), REFUSED)
        self.assertEqual(self.service.json("status", clone.name)["cloneOf"], shop.name)
        self.ood("delete", clone.name, "--purge", "--yes")
        self.assertEqual(self.leftovers("staging"), [])
        self.assertEqual(
            (shop.users(), shop.do("read", "uploads/a.txt")), (["ada", "eve"], "first")
        )

    def test_branch_migrates_only_the_clone_also_after_a_refresh(self) -> None:
        self.open_shop({}, "--ref", "main")
        self.git("switch", "-c", "next")
        self.commit({"migrations/2.sql": "UPDATE users SET name = upper(name)"})
        clone = self.clone("--ref", "next", "-s", "env.MODE", "test")
        self.assertEqual(clone.users("bob"), ["ADA", "bob"])
        self.shop.users("eve")
        self.shop.do("write", "uploads/a.txt", "later")
        self.clone("--refresh")
        self.assertEqual((clone.users(), clone.do("env", "MODE")), (["ADA", "EVE"], "test"))
        self.assertEqual(clone.do("read", "uploads/a.txt"), "later")
        self.assertIn("ood rollback", self.notes)
        self.assertIn("already exists", self.refused("clone", self.name, clone.name))
        for options in ((), ("--refresh",)):
            self.assertIn("is not a clone", self.refused("clone", clone.name, self.name, *options))
        self.assertEqual(self.shop.users(), ["ada", "eve"])

    def test_variables_env_files_and_builds_lead_to_the_clones_database(self) -> None:
        build = "printenv DATABASE_URL > built.txt"
        self.open_shop({".env": ""}, "-s", "buildCommand", build, "-s", "shared", ".env")
        url = self.shop.do("env", "DATABASE_URL")
        self.commit({"database.json": {"url": url}})
        self.ood("update", self.name)
        self.set("env.DIRECT_URL", url)
        foreign = "mysql://crm:s3cret@127.0.0.1:1/crm"
        self.shop.do("write", ".env", f"READ_URL={url}\nCRM={foreign}\nTITLE=Shop\n")
        clone = self.clone()
        own = clone.do("env", "DATABASE_URL")
        urls = [clone.do("env", name) for name in ("DIRECT_URL", "READ_URL")]
        self.assertEqual({*urls, clone.do("read", "built.txt").strip()}, {own})
        self.assertNotEqual(own, url)
        self.assertRegex(clone.do("read", ".env"), r"^#+\n#+\nTITLE=Shop\n$")
        self.assertEqual(clone.do("env", "CRM"), "mysql://not-cloned.invalid/crm")
        self.assertIn("database in CRM", self.notes)
        for path in (".env", "built.txt", "database.json"):
            self.assertIn(url, self.shop.do("read", path))
        self.staging += "-public"
        self.assertNotIn(
            urlsplit(url).password, self.clone("--no-secrets").do("read", "database.json")
        )

    def test_productions_url_in_an_env_file_does_not_open_its_database(self) -> None:
        self.open_shop()
        clone, url = self.clone("-s", "verify", "false"), self.shop.do("env", "DATABASE_URL")
        (file := self.service.directory / "staging.env").write_text(f"DATABASE_URL={url}\n")
        self.ood("config", "-a", clone.name, "--env-file", str(file))
        self.ood("restart", clone.name)
        self.assertEqual(clone.do("sql", "DELETE FROM users"), "failed")
        said = self.refused("run", clone.name, "--", "node", "migrate.js")
        self.assertIn("Connection refused", said)
        connect = "require('net').connect(new URL(process.env.DATABASE_URL).port, '127.0.0.1')"
        self.commit({"migrate.js": connect})
        self.assertIn("production's database on port", self.refused("update", clone.name))
        self.assertEqual(self.shop.users(), ["ada"])

    def test_database_commands_work_on_a_server_that_goes_with_the_last_clone(self) -> None:
        self.open_shop()
        clone, dump = self.clone(), self.service.directory / "dump"
        port = urlsplit(clone.do("env", "DATABASE_URL")).port
        self.assertNotEqual(port, urlsplit(self.shop.do("env", "DATABASE_URL")).port)
        clone.users("bob")
        self.ood("database", "dump", clone.name, str(dump))
        self.ood("database", "remove", clone.name, "postgres", "--yes")
        self.assertEqual(self.leftovers("postgres-clones"), [])
        self.ood("database", "add", clone.name, "postgres")
        self.ood("database", "load", clone.name, str(dump), "--yes")
        self.assertEqual(clone.users("eve"), ["ada", "bob", "eve"])
        self.clone("--refresh")
        snapshot = self.notes.partition("--snapshot ")[2].split()[0]
        self.ood("rollback", clone.name, "--snapshot", snapshot, "--yes")
        clone.name = f"{self.name}-renamed"
        self.ood("rename", self.staging, clone.name)
        self.service.stop()
        self.service.start()
        wait_until(lambda: clone.get().status == 200, "the clone answers")
        self.assertEqual((clone.users(), self.shop.users()), (["ada", "bob", "eve"], ["ada"]))
        self.assertEqual(self.service.json("status", clone.name)["trouble"], [])
        self.ood("delete", clone.name, "--purge", "--yes")
        self.assertEqual(self.leftovers("postgres-clones"), [])

    def test_other_engines_are_refreshed_and_their_use_is_observed(self) -> None:
        if missing := NO_MARIADB or NO_MONGODB:
            self.skipTest(missing)
        self.open_shop(
            {},
            "--database",
            "mariadb",
            "--database",
            "mongodb",
            "--env",
            "DATABASE_URL={postgres.url}",
        )
        self.clone()
        self.clone("--refresh")
        report = self.ood("update", self.name, "--rehearse")
        for title in ("MariaDB", "MongoDB"):
            self.assertIn(f"not checked: the {title} database", report)

    def test_external_database_is_copied_and_never_replaced(self) -> None:
        self.open_shop()
        (file := self.service.directory / "url").write_text(self.shop.do("env", "DATABASE_URL"))
        self.name = f"{self.name}-admin"
        self.ood("init", self.name, f"file://{self.source}", "--database", "none")
        self.addCleanup(self.service.run, "delete", self.name, "--purge", "--yes")
        self.ood("database", "add", self.name, "--url-file", str(file))
        self.assertEqual(self.clone().users("bob"), ["ada", "bob"])
        self.ood("stop", self.staging)
        address = f"127.0.0.1:{urlsplit(file.read_text()).port}"
        self.ood("config", "-a", self.staging, "-s", "allowOutgoing", address)
        self.ood("database", "remove", self.staging, "postgres", "--yes")
        self.ood("database", "add", self.staging, "--url-file", str(file))
        self.assertIn("isn't its own", self.refused("clone", self.name, self.staging, "--refresh"))
        self.ood("delete", self.staging, "--purge", "--yes")
        self.assertEqual(self.shop.users(), ["ada"])

    def test_clone_has_its_own_signing_keys_also_after_a_refresh(self) -> None:
        signs = "const sign = (cookie) => crypto.createHmac('sha256', process.env.%s || 'dev');\n"
        names = ("SESSION_KEY", "COOKIE_KEY")
        code = "".join(f"{{ {signs % name} }}" for name in names)
        self.open_shop({"server.js": FILES["server.js"] + code}, "--env", "COOKIE_KEY=mine")
        live = [self.shop.do("env", name) for name in names]
        clone = self.clone()
        own = [clone.do("env", name) for name in names]
        self.assertEqual(len({*live, *own, None}), 5)
        self.ood("env", self.staging, "COOKIE_KEY=mine")
        self.ood("clone", self.name, self.staging, "--refresh")
        self.assertEqual(clone.do("env", "SESSION_KEY"), own[0])
        self.assertNotIn(clone.do("env", "COOKIE_KEY"), ("mine", None))

    def test_clone_without_data_or_secrets_starts_empty(self) -> None:
        self.open_shop({}, "--env", "STRIPE_KEY=live")
        self.shop.do("write", "uploads/a.txt", "first")
        clone = self.clone("--no-data", "--no-secrets")
        self.assertEqual((clone.users("bob"), self.shop.users()), (["bob"], ["ada"]))
        self.assertEqual(clone.do("read", "uploads/a.txt"), "ENOENT")
        self.assertIsNone(clone.do("env", "STRIPE_KEY"))

    def test_refresh_takes_the_originals_release_but_keeps_own_env_files(self) -> None:
        own = (".env", ".env.local")  # the original shares only the first
        self.commit({**FILES, **dict.fromkeys((*own, ".env.production"), "KEY=live")})
        self.git("tag", "v1")
        self.open_shop({".env.production": "NEW=1"}, "--ref", "v1", "-s", "shared", ".env")
        clone = self.clone("-s", "shared", '[".env", ".env.local"]')
        (release,) = (self.service.home / "apps" / clone.name).glob("releases/*/server.js")
        for name in own:
            release.with_name(name).write_text("KEY=test")
        self.shop.do("write", ".env", f"KEY=http://{self.name}.localhost/live")
        self.ood("deploy", self.name, "--ref", "main")
        refresh = ("clone", self.name, clone.name, "--refresh")
        for command in (refresh, ("update", clone.name, "--fresh")):
            self.ood(*command)
            texts = [clone.do("read", name) for name in (*own, ".env.production")]
            self.assertEqual(texts, ["KEY=test", "KEY=test", "NEW=1"], command)
            self.assertNotIn("live", clone.do("env", "KEY") or "")
        self.assertIn("cloned with secrets", self.refused(*refresh, "--no-secrets"))

    def test_update_stops_before_it_drops_an_env_file_that_was_edited_in_the_clone(self) -> None:
        self.open_shop({".env": "KEY=live"})
        clone = self.clone()
        (release,) = (self.service.home / "apps" / clone.name).glob("releases/*/server.js")
        release.with_name(".env").write_text("KEY=test")
        self.assertIn("-s shared .env", self.refused("update", clone.name, "--fresh"))
        self.assertEqual(clone.do("read", ".env"), "KEY=test")

    def test_clone_without_secrets_never_gets_a_directorys_env_files(self) -> None:
        write_sources(self.source, {**FILES, "home.txt": "SELECT 1", ".env": "STRIPE=live"})
        self.ood("init", self.name, str(self.source), "--database", "postgres")
        clone = self.clone("--no-data", "--no-secrets")
        self.assertNotIn("live", clone.do("read", ".env"))
        self.clone("--refresh")
        self.assertNotIn("live", clone.do("read", ".env"))
        self.ood("update", clone.name, "--fresh")
        self.assertEqual((clone.do("read", ".env"), clone.do("env", "STRIPE")), ("#" * 11, None))
        self.commit({".env": "TITLE=Shop"})
        self.ood("deploy", clone.name, f"file://{self.source}")
        self.assertEqual(clone.do("read", ".env"), "TITLE=Shop")

    def test_static_site_routes_to_the_clone_of_its_part(self) -> None:
        self.open_shop()
        site, pages = f"{self.name}-www", self.service.directory / "pages"
        pages.mkdir()
        (pages / "index.html").write_text("pages")
        self.ood("init", site, str(pages), "-s", "routes./api", self.name)
        self.set("partOf", site)
        self.ood("start", site)
        self.name = site
        clone = self.clone()
        self.assertEqual(clone.get().body, b"pages")
        self.assertEqual(clone.do("sql", "DELETE FROM users RETURNING name", below="/api/"), "ada")
        self.assertEqual(self.shop.users(), ["ada"])
        self.assertEqual(Visitor(self.service, f"{clone.name}-{self.shop.name}").get().status, 401)

    def test_failed_or_killed_clone_leaves_nothing_and_alerts_nobody(self) -> None:
        self.open_shop()
        self.addCleanup(self.service.run, "delete", self.name, "--purge", "--yes")
        alerts = self.service.directory / "alerts"
        self.ood("config", "-s", "notify", f'[{{"command": ["tee", "-a", "{alerts}"]}}]')
        command = ("clone", self.name, self.staging)
        self.assertIn("nosuch", self.refused(*command, "--ref", "nosuch"))
        self.assertIn("was removed", self.refused(*command, "-s", "nodeArgs", "--require=missing"))
        self.assertEqual(self.leftovers("staging"), [])
        slow = ("--ref", "main", "-s", "releaseCommand", "touch $HOME/begun; sleep 60")
        with ThreadPoolExecutor() as threads:
            threads.submit(self.service.run, *command, *slow)
            files = self.service.home / "apps" / self.staging
            wait_until(lambda: [*files.glob("*/begun")], "the clone migrates")
            self.service.kill()
        self.service.start()
        wait_until(lambda: self.shop.get().status == 200, "the shop answers")
        wait_until(lambda: not self.leftovers("staging"), "the clone is removed")
        self.ood("notify", "--test")
        self.assertNotIn("staging", alerts.read_text() + self.service.run("problems").stdout)
        self.assertEqual(self.shop.users(), ["ada"])
