"""The page's forms lose nobody's changes, show no secrets unasked, and report what happened."""

from __future__ import annotations

import gzip
import os
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING, Any

from twisted.trial.unittest import SkipTest

from ood.plugins.ood_databases import SYSTEMD
from tests.support.apps import require_registry
from tests.support.browser import inaccessible
from tests.support.databases import NO_POSTGRES, NO_REDIS
from tests.support.ood import OOD, wait_until
from tests.support.ports import free_port
from tests.support.webpage import WebPageCase, write_app

if TYPE_CHECKING:
    from playwright.sync_api import Locator, Route

SECRET = "hunter2-4711"
EVERYTHING = """
document.documentElement.outerHTML
  + [...document.querySelectorAll("input, textarea")].map((field) => field.value).join()
"""
NEEDS_KEY = """
require('http').createServer((_, response) => {
  response.statusCode = process.env.KEY ? 200 : 500;
  response.end(`${process.env.KEY} ${process.env.REDIS_URL}`);
}).listen(process.env.PORT);
"""
HAS_OWN_SERVER = os.geteuid() == 0 and SYSTEMD.is_dir()


class FormTests(WebPageCase):
    def configure(self, **changes: Any) -> None:
        self.api("/apps/shop", "PATCH", changes)

    def config(self) -> Any:
        return self.api("/apps/shop/config")

    def save(self) -> None:
        self.button("Save").click()
        self.said("Saved")

    def labelled(self, label: str) -> Locator:
        return self.page.get_by_label(label, exact=True)

    def test_form_appears_only_with_its_values(self) -> None:
        self.show("#/")
        held: list[Route] = []
        self.page.route("**/apps/shop/config", held.append)
        self.addCleanup(self.page.unroute, "**/apps/shop/config")
        with self.page.expect_request("**/apps/shop/config"):
            self.page.evaluate("location.hash = '#/apps/shop/all'")
        self.page.locator(".tab[aria-busy]").wait_for(state="attached")
        self.assertEqual(self.page.locator(".setting").count(), 0)
        while not held:
            self.page.evaluate("0")  # lets Playwright call the route's handler
        held[0].continue_()
        self.assertEqual(self.labelled("killTimeout").input_value(), "30s")

    def test_save_keeps_entries_and_items_that_others_have_changed(self) -> None:
        self.addCleanup(self.configure, env=None, domains=None)
        self.configure(env={"A": "1", "B": "2", "C": "3"}, domains=["a.test", "b.test"])
        self.show("#/apps/shop/all")
        self.labelled("domains").fill("a.test\nb.test\nmine.test")
        self.show("#/apps/shop/env")
        self.labelled("Value of A").fill("mine")
        self.button("Remove B").click()
        theirs = {"env.C": "theirs", "env.DATABASE_URL": "theirs"}
        self.configure(domains=["b.test", "theirs.test"], **theirs)
        self.page.get_by_text("Changed elsewhere in the meantime: C, DATABASE_URL").wait_for()
        for view in ("all", "env"):  # a draft remembers what it was based on
            self.show(f"#/apps/shop/{view}")
            self.save()
        config = self.config()
        self.assertEqual(config["env"], {"A": "mine", "C": "theirs", "DATABASE_URL": "theirs"})
        self.assertEqual(config["domains"], ["b.test", "mine.test", "theirs.test"])

    def test_save_is_refused_if_another_change_overtakes_it(self) -> None:
        self.addCleanup(self.configure, env=None)
        self.configure(env={"A": "1"})
        self.show("#/apps/shop/env")
        self.labelled("Value of A").fill("mine")

        def overtake(route: Route) -> None:
            self.configure(env={"A": "theirs"})
            route.continue_()

        self.page.route("**/apps/shop", overtake, times=1)
        self.button("Save").click()
        self.page.get_by_text("Not saved: a setting was changed elsewhere").wait_for()
        self.assertEqual(self.config()["env"], {"A": "theirs"})
        self.button("Discard mine").click()
        self.button("Show A").click()
        self.assertEqual(self.labelled("Value of A").input_value(), "theirs")

    def test_dialog_of_a_balancer_service_keeps_what_others_have_changed(self) -> None:
        def ask(*arguments: object) -> Any:
            script = "async (given) => (await import('/ui/js/api.js')).request(...given)"
            return self.page.evaluate(script, arguments)

        self.show("#/")
        service = {"type": "tcp", "host": "127.0.0.1", "port": free_port(), "scheduler": "wlc"}
        name = ask("POST", "/services", service)["id"]
        self.addCleanup(ask, "DELETE", f"/services/{name}")
        self.show("#/services")
        self.button(f"Change {name}").click()
        self.labelled("Health check").select_option("tcp")
        ask("PUT", f"/services/{name}", {**service, "scheduler": "rr"})
        self.button("Change", self.dialog()).click()
        self.said(f"{name} changed")
        stored = ask("GET", f"/services/{name}")
        self.assertEqual((stored["scheduler"], "check" in stored), ("rr", True))

    def test_secrets_are_absent_until_asked_for_and_survive_a_save(self) -> None:
        require_registry()
        secrets = {
            "env": {"KEY": f"{SECRET}\r\nline", "SHOWN": f"{SECRET}\r\n", "OLD": SECRET},
            "args": ["--token", SECRET],
            "requestHeaders": {"X-Token": SECRET},
            "source": f"https://ann:{SECRET}@localhost/shop.git",
            "onPush": True,
        }
        self.addCleanup(self.configure, **dict.fromkeys(secrets))
        self.configure(**secrets)
        hook = self.api("/apps/shop/push-hook")["secret"]
        for tab in ("", "/releases", "/all", "/env", "/settings"):
            self.show(f"#/apps/shop{tab}")
            everything = self.page.evaluate(EVERYTHING)
            self.assertEqual([text for text in (SECRET, hook) if text in everything], [], tab)
        self.assertEqual(inaccessible(self.page), [])
        self.button("Show the secret").click()
        self.page.get_by_text(hook).wait_for()
        self.show("#/apps/shop/env")
        self.button("Show SHOWN").click()
        self.assertEqual(self.labelled("Value of SHOWN").input_value(), f"{SECRET}\n")
        self.assertFalse(self.button("Save").is_visible(), "looking changes nothing")
        row = self.page.locator(".pair", has=self.labelled("Value of OLD"))
        row.get_by_label("Name").fill("NEW")
        self.save()
        self.assertNotIn(SECRET, self.page.evaluate(EVERYTHING))
        expected = {"KEY": f"{SECRET}\r\nline", "SHOWN": f"{SECRET}\r\n", "NEW": SECRET}
        self.assertEqual(self.config()["env"], expected)
        self.show("#/apps/shop/all")
        self.button("Show args").click()
        self.assertEqual(self.labelled("args").input_value(), f"--token\n{SECRET}")

    def test_shown_commit_can_be_deployed_and_then_rolled_back(self) -> None:
        source = write_app(self.service.directory / "versions", "old")
        git = ["git", "-C", str(source), "-c", "user.name=Ann", "-c", "user.email=ann@shop.test"]
        for text in ("old", "new"):
            write_app(source, text)
            for command in (["init", "-q"], ["add", "."], ["commit", "-qm", f"Say {text}"]):
                subprocess.run([*git, *command], check=True)
        old = subprocess.check_output([*git, "rev-parse", "--short=7", "HEAD~"], text=True).strip()
        self.addCleanup(self.service.run, "delete", "versions", "--purge")
        self.service.ood("init", "versions", f"file://{source}")
        self.page.set_viewport_size({"width": 1280, "height": 300})  # the rows are off screen
        self.addCleanup(self.page.set_viewport_size, {"width": 1280, "height": 800})
        self.show("#/apps/versions/releases")
        self.choose("Deploy")
        self.labelled("Branch, tag or commit").fill(old)
        self.labelled("Branch, tag or commit").press("Enter")
        self.said("versions: built, but not started")
        self.page.get_by_role("row").filter(has_text="Say old").get_by_text(old).wait_for()
        first = self.page.get_by_role("row").filter(has_text="Say new")
        first.locator("button:enabled:visible", has_text="Roll back").click()
        self.button("Roll back", self.dialog()).click()
        self.said("versions is stopped; its next start runs")

    def add(self, name: str) -> Path:
        source = write_app(self.service.directory / name, name)
        (source / "server.js").write_text(NEEDS_KEY)
        self.addCleanup(self.service.run, "delete", name, "--purge")
        self.show("#/add")
        self.labelled("Name").fill(name)
        self.labelled("Source").fill(str(source))
        return source

    def test_new_app_gets_its_variables_and_database(self) -> None:
        require_registry()
        if NO_REDIS:
            raise SkipTest(NO_REDIS)
        source = self.add("whole")
        (source / "client").mkdir()
        (source / "client/package.json").write_text('{"name": "ioredis", "version": "5.0.0"}')
        (source / "package.json").write_text('{"dependencies": {"ioredis": "file:client"}}')
        self.button("Add a variable").click()
        self.labelled("Name").last.fill("KEY")
        self.labelled("Value").fill("given")
        self.assertEqual(inaccessible(self.page), [])
        self.button("Install and start").click()
        self.dialog().get_by_text("The app needs Redis").wait_for()
        self.page.locator(".job .badge", has_text="waiting for your answer").wait_for()
        self.assertEqual(self.page.locator(".job .error:visible").count(), 0)
        box = self.dialog().get_by_role("radio", name="Yes", exact=True).bounding_box()
        assert box is not None
        self.assertEqual(box["width"], box["height"])
        self.button("Continue", self.dialog()).click()
        self.page.get_by_role("heading", name="whole is online").wait_for()
        self.assertRegex(self.ask("/", "whole"), "^given redis://")
        self.show("#/apps/whole/database")
        self.page.locator("dd", has_text="B").filter(has_not_text="REDIS").first.wait_for()

    def test_database_that_is_added_gets_its_tables_or_says_that_it_has_none(self) -> None:
        if NO_POSTGRES or HAS_OWN_SERVER:
            raise SkipTest(NO_POSTGRES or "root's databases would be in this machine's own server")
        for name, statement, said in (
            ("tables", "CREATE TABLE notes (id int);", "tables: deployment succeeded"),
            ("faulty", "CREATE TABLE notes (id tni);", "its database has no tables"),
        ):
            source = write_app(self.service.directory / name, name)
            (source / "schema.sql").write_text(statement)
            self.addCleanup(self.service.run, "delete", name, "--purge")
            self.service.ood("init", name, str(source))
            self.service.ood("start", name)
            self.show(f"#/apps/{name}/database")
            self.button("Add a database").click()
            self.button("Add", self.dialog()).click()
            self.said(said)
        self.service.ood("run", "tables", "--", "psql", "-Xc", "TABLE notes")

    def test_new_app_whose_home_page_fails_is_not_called_a_success(self) -> None:
        self.add("keyless")
        self.button("Install and start").click()
        self.labelled("Value for KEY").wait_for()
        self.button("Install and start").click()
        self.page.get_by_role("heading", name="keyless is installed, but doesn't work").wait_for()
        self.labelled("Result").get_by_text("GET / returned 500").wait_for()
        self.assertEqual(self.page.locator(".badge.ok, .toast.ok").count(), 0)

    def drop_draft(self) -> None:
        self.page.reload()
        self.page.locator("main[data-view]").wait_for()

    def test_adding_an_app_again_promises_nothing_and_risks_no_variables(self) -> None:
        self.addCleanup(self.drop_draft)
        source = str(self.add("twice"))
        self.service.ood("init", "twice", source)
        self.api("/apps/twice", "PATCH", {"env.OLD": "kept"})
        self.show("#/apps/twice")  # until the page knows the app, the form treats it as new
        self.button("More actions").wait_for()  # an unknown app has the heading, too
        self.show("#/add")
        self.labelled("Database").select_option("redis")
        self.button("Install and start").click()
        self.page.get_by_text("twice already exists, without a redis database").first.wait_for()
        self.button("Add a variable").click()
        self.labelled("Name").last.fill("KEY")
        self.labelled("Value").fill("given")
        self.button("Install and start").click()
        self.button("Set KEY").first.wait_for()

    def test_adding_a_user_does_not_replace_one(self) -> None:
        self.api("/users/bob", "PUT", {"password": SECRET, "readOnly": True})
        self.addCleanup(self.service.run, "user", "remove", "bob")
        self.show("#/users")
        self.button("Add user").click()
        self.labelled("Name").fill("bob")
        self.labelled("Password").fill("another one")
        self.button("Add", self.dialog()).click()
        self.dialog().get_by_text("bob already exists").wait_for()
        self.assertEqual(self.api("/users")["users"], [{"name": "bob", "readOnly": True}])

    def test_tab_follows_logins_and_logouts_in_another_tab(self) -> None:
        page = self.browser.page()
        self.addCleanup(page.context.close)
        page.route("**/events?*", lambda route: route.abort())  # as in a background tab
        page.goto(self.service.json("web")["url"])
        page.locator("main[data-view]").wait_for()
        self.show("#/add", page)
        source = page.get_by_label("Source", exact=True)
        source.fill("draft")
        other = page.context.new_page()

        # The session ends, and the same user opens a new link.
        page.context.clear_cookies()
        page.evaluate("location.hash = '#/users'")
        page.locator("#login").wait_for()
        other.goto(self.service.json("web")["url"])
        page.get_by_role("heading", name="Users").wait_for()
        self.show("#/add", page)
        self.assertEqual(source.input_value(), "draft")

        source.fill(SECRET)
        other.get_by_role("button", name="Log out").click()
        page.locator("#login").wait_for()
        self.assertNotIn(SECRET, page.evaluate(EVERYTHING))

    def sql(self, text: str) -> str:
        command = [*OOD, "database", "shell", "shop"]
        env = self.service.environment
        return subprocess.check_output(command, input=text, env=env, text=True)

    def load(self, file: Path) -> None:
        self.page.get_by_text("Load a dump", exact=True).click()
        self.dialog().get_by_label("Dump").set_input_files(file)
        self.button("Load", self.dialog()).click()

    def undo(self) -> None:
        self.button("Undo").click()
        self.button("Undo", self.dialog()).click()
        self.said("shop has its earlier database")

    def test_database_can_be_dumped_loaded_and_removed_with_a_way_back(self) -> None:
        require_registry()
        if NO_POSTGRES or HAS_OWN_SERVER:
            raise SkipTest(NO_POSTGRES or "root's databases would be in this machine's own server")
        self.addCleanup(self.service.run, "database", "remove", "shop", "--yes")
        self.show("#/apps/shop/database")
        self.button("Add a database").click()
        self.button("Add", self.dialog()).click()
        self.said("Database added to shop")
        self.page.locator("dd", has_text=" MB").wait_for()
        self.sql("CREATE TABLE notes (text text); INSERT INTO notes VALUES ('dumped');")
        with self.page.expect_download() as saved:
            self.page.get_by_role("button", name="Download a dump").click()
        self.assertRegex(saved.value.suggested_filename, r"^shop-[\d-]+\.dump$")
        dump = self.service.directory / "shop.dump.gz"
        dump.write_bytes(gzip.compress(saved.value.path().read_bytes()))
        self.sql("UPDATE notes SET text = 'later';")

        broken = self.service.directory / "broken.sql"
        broken.write_text("CREATE TABLE half (id int);\nINSERT INTO nowhere VALUES (1);\n")
        self.load(broken)
        self.page.get_by_role("heading", name="broken.sql was not loaded").wait_for()
        self.assertIn("later", self.sql("TABLE notes;"))

        self.load(dump)
        self.page.get_by_role("heading", name="Loaded shop.dump.gz", exact=True).wait_for()
        self.assertIn("dumped", self.sql("TABLE notes;"))
        self.assertEqual([*self.service.home.glob("run/uploads/*")], [])
        self.assertEqual(inaccessible(self.page), [])
        self.undo()
        self.assertIn("later", self.sql("TABLE notes;"))

        self.page.get_by_role("button", name="Remove: shop").click()
        self.labelled("Type shop to confirm").fill("shop")
        self.button("Remove", self.dialog()).click()
        self.page.get_by_role("heading", name="Removed").wait_for()
        self.page.get_by_text("shop has no database yet").wait_for()
        self.undo()
        self.page.locator("dd", has_text="DATABASE_URL").wait_for()
        self.assertIn("later", self.sql("TABLE notes;"))

    def show_context(self, text: str) -> None:
        """Click in one step: the search's answer may replace the line at any moment."""
        self.page.locator(".l", has_text=text).get_by_role("button").dispatch_event("click")

    def test_found_line_is_shown_among_its_neighbours_of_the_same_second(self) -> None:
        request = '127.0.0.1 - - [02/Jan/2026:03:04:0{} +0000] "GET /{} HTTP/1.1" 200 5'
        paths = [(4, "early"), *((5, f"n{number}.") for number in range(700)), (6, "late")]
        written = self.service.home / "logs/shop/access/current.log"
        written.parent.mkdir()
        written.write_text("".join(f"{request.format(*path)}\n" for path in paths))
        self.show("#/apps/shop/log")
        self.labelled("Stream").select_option("access")
        for number, first, last in ((2, "early", "n52."), (680, "n630.", "late")):
            self.labelled("Search the log").fill(f"/n{number}.")
            self.show_context(f"/n{number}.")
            self.dialog().locator("[aria-current]", has_text=f"/n{number}.").wait_for()
            lines = self.dialog().locator(".what").all_inner_texts()
            self.assertIn(f"/{first} ", lines[0])
            self.assertIn(f"/{last} ", lines[-1])
            self.button("Close").click()
        self.ask("/before-it")
        self.ask("/the-line")
        wait_until(lambda: self.api("/apps/shop/log/search?grep=the-line")["lines"], "it's logged")
        self.labelled("Stream").select_option("")
        self.labelled("Search the log").fill("/the-line")
        self.show_context("/the-line")
        self.dialog().get_by_text("asked for /before-it").wait_for()
