"""Every view and dialog works for every role, on loopback and on the public domain."""

from __future__ import annotations

import contextlib
import shutil
from collections import Counter
from functools import partial
from typing import TYPE_CHECKING

from ood.api.operation import Role
from ood.api.types import PREFIX
from ood.common.clock import wall_time
from tests.integration.web.commands import ANSWERS, DATABASE, MACHINE
from tests.integration.web.test_team import NEEDS_ROOT, PASSWORD, TeamCase
from tests.support.authenticator import one_time_code
from tests.support.ood import wait_until
from tests.support.ports import free_ports
from tests.support.tour import PHONE, Tour
from tests.support.webpage import TIDY

if TYPE_CHECKING:
    from playwright.sync_api import Page

DOMAIN = "ood.team.localhost"
FOLLOW = r"^#/(?!apps/(?!blog/)[^/]+/|.*/files/[^~])"
"""All views, but the tabs of only one app, and none of its subdirectories."""
RESULTS = {
    f"{PREFIX}/credentials/recovery-codes": {"codes": ["0123-4567-89ab-cdef-0123"] * 10},
    f"{PREFIX}/users/invited/invitation": {"url": f"https://{DOMAIN}/ui/#…", "seconds": 7200},
}
"""Responses to changes that lead to another dialog."""
OTHER_SERVERS = {
    f"{PREFIX}/databases": {"databases": [{**DATABASE, "app": "blog", "host": "127.0.0.1"}]},
    f"{PREFIX}/apps/blog/databases/postgres/size": {"bytes": 8 << 20},
    f"{PREFIX}/certificates": ANSWERS["**/certificates"],
    f"{PREFIX}/cluster/addresses": {
        "addresses": [{"address": "10.0.0.9", "machines": ["server2"], "troubles": {}}]
    },
    f"{PREFIX}/cluster/invitations": {"host": "10.0.0.1", "token": "x", "expires": "2026-01-02"},
}
"""Responses that would take a database server, a cluster or a certificate authority."""
ACCOUNT = {"server": "smtp.example:587", "user": "ann", "sender": "news@example.org"}
WITH_MAIL = {
    f"{PREFIX}/mail": {
        **dict.fromkeys(("default", "ofAlerts"), ACCOUNT),
        "recipient": "",
        "apps": {"blog": ACCOUNT},
    },
    f"{PREFIX}/apps/blog/mail": {"recipient": "ann", "proposed": {"SMTP_URL": "{smtp.url}"}},
}
NO_DOMAIN = {f"{PREFIX}/account": {"name": "", "webUrl": ""}}
AFTER_TROUBLE = {
    "question": """(await import("/ui/js/deploying.js")).askQuestion({
        message: "blog needs PostgreSQL. Create a database?", option: "database",
        choices: [{ value: "postgres", text: "yes" }, { value: "none", text: "no" }] })""",
    "risk": """(await import("/ui/js/actions.js")).unlessUnsafe("Restore", () =>
        Promise.reject({ code: "unsafe", message: "The snapshot failed." })).catch(() => {})""",
    "losses": """(await import("/ui/js/losses.js")).confirmLosses({
        choices: [{ value: "rule", text: "/admin no longer needs a password" }] }, [])""",
    "intrusion": '(await import("/ui/js/app-dialogs.js")).dismissSigns("blog")',
    "remedy": """(await (await import("/ui/js/remedy-buttons.js"))
        .remedyButton({actions: [{kind: "restart", app: "blog"}]})).click()""",
    "setting": """(await (await import("/ui/js/remedy-buttons.js"))
        .remedyButton({actions: [{kind: "configure", app: "blog",
            settings: [{key: "listenTimeout", value: "2m"}]}]})).click()""",
}
"""Scripts that open the dialogs which appear only when something has gone wrong."""
NOT_OPENED = {
    "builds.js": ["cancelling a migration, which test_unfinished_work opens"],
    "file-dialogs.js": [
        "the result of a restore",
        "the lack of a backup; test_unfinished_work opens both",
    ],
    "file-uploads.js": ["replacing a file, which test_files opens"],
    "erasure.js": ["what remains of an erased app"],
    "terms.js": ["the CA's terms, which test_first_screen opens"],
    "rename.js": ["the notes after a rename"],
    "tab-database.js": ["undoing the loading of a dump"],
}
"""Dialogs that the tour can't reach, by file. Prefer adding what one needs to ``populate``."""


class TourTests(TeamCase):
    if NEEDS_ROOT:
        skip = NEEDS_ROOT
    elif not shutil.which("restic"):
        skip = "restic is not installed"

    tour: Tour

    def setUp(self) -> None:
        super().setUp()
        if not hasattr(self, "tour"):
            self.page.goto("about:blank")  # it would keep drawing
            type(self).tour = Tour(self.browser)
            self.populate()
        self.tour.faults.clear()

    def populate(self) -> None:
        """Give the views something of each kind to show."""
        ood = self.service.ood
        settings = {"webDomain": DOMAIN, "edges": 1, "notify": [{"command": ["/bin/true"]}]}
        self.api("/settings", "PATCH", settings)
        self.add_app("blog")
        ood("clone", "blog", "staging")
        ood("private", "staging")
        changes = {
            "domains": ["www.blog.localhost"],
            "env.GREETING": "hello",
            "skipDetected": ["database:redis"],
            "previewBranches": ["feature/*"],
            "cronJobs": {"invoices": {"schedule": "0 4 * * *", "command": "echo no paper; exit 3"}},
            "backgroundWorkers": {"mailer": "sleep 3600"},
        }
        self.api("/apps/blog", "PATCH", changes)
        (self.source / "session.js").write_text("exports.secret = process.env.SESSION_SECRET;")
        (self.source / ".env.example").write_text("SESSION_SECRET=\n")
        self.commit("new")
        ood("update", "blog")
        self.service.run("deploy", "blog", "--ref", "missing")
        self.service.run("cron", "run", "blog", "invoices")
        self.ask("/", "blog")
        with contextlib.suppress(OSError):
            self.ask("/die", "blog")
        ood("backup", "now")
        self.api("/apps/blog/storage")  # starts the measurement
        self.api("/tokens", "POST", {"name": "ci", "apps": ["blog"]})
        self.api("/users/invited/invitation", "POST", {"apps": ["blog"]})
        balanced = ("-O", "127.0.0.1", "-R", str(free_ports(1)[0]))
        ood("lb", "add-service", *balanced)
        ood("lb", "add-server", *balanced, "-o", "127.0.0.1", "-p", str(self.service.http_port))
        wait_until(lambda: "invoices" in str(self.api("/problems")), "the failed job is a problem")

    def accept(self, page: Page, link: str) -> None:
        page.goto(link.partition("#")[0])
        page.locator("#login").wait_for()
        self.tour.examine(page, "login")
        page.goto("about:blank")
        page.goto(link)
        page.get_by_label("New password").fill(PASSWORD)
        page.get_by_label("Repeat the password").fill(PASSWORD)
        self.tour.examine(page, "invitation")
        key = page.locator("form code").inner_text()
        page.get_by_label("Code from the app").fill(one_time_code(key, wall_time().timestamp()))
        page.get_by_role("button", name="Finish").click()
        page.locator("pre").wait_for()
        self.tour.examine(page, "recovery codes")
        page.get_by_role("button", name="I have saved them").click()

    def log_in(self, page: Page, name: str) -> None:
        page.goto(self.base)
        page.get_by_label("Name").fill(name)
        page.get_by_label("Password").fill(PASSWORD)
        self.tour.examine(page, "login")
        page.get_by_role("button", name="Log in").click()

    def visit(self, name: str, role: Role, *, is_limited: bool) -> None:
        access = {"readOnly": role is Role.VIEWER, "apps": ["blog"] if is_limited else None}
        link = self.api(f"/users/{name}/invitation", "POST", access)["url"]
        for place, enter, key in (("public", self.accept, link), ("loopback", self.log_in, name)):
            page = self.tour.page(f"{name} {place}")
            with page.context:
                enter(page, key)
                page.get_by_role("link", name="blog", exact=True).first.wait_for()
                walk = partial(self.tour.walk, page, role=role, is_limited=is_limited)
                screens = walk(["#/", "#/apps/missing"], FOLLOW, stubs=RESULTS)
                self.assertIn("#/apps/blog/jobs", screens, self.tour.faults)
                if not is_limited:
                    page.evaluate(MACHINE)
                    walk(["#/machines", "#/certificates"], "^$", stubs=OTHER_SERVERS)
                if role is Role.ADMIN:
                    self.open_remaining_dialogs(page)
                    walk(["#/apps/blog/database"], "^$", stubs=OTHER_SERVERS)
                    walk(["#/users"], "^$", stubs=NO_DOMAIN)
                    walk(["#/mail"], "^$", stubs=WITH_MAIL)
                page.set_viewport_size(PHONE)
                page.get_by_role("button", name="Menu").click()
                self.tour.examine(page, "navigation > Menu")

    def open_remaining_dialogs(self, page: Page) -> None:
        for name, script in AFTER_TROUBLE.items():
            page.evaluate(f"async () => void {script}")
            page.get_by_role("dialog").wait_for()
            self.tour.examine(page, f"dialog > {name}")
            page.evaluate(TIDY)

    def assert_no_faults(self) -> None:
        report = [
            f"{fault}\n    {len(places)} times, first for {places[0]}"
            for fault, places in self.tour.faults.items()
        ]
        if report:
            self.fail("\n".join(report))

    def test_administrator_can_open_every_view_and_dialog(self) -> None:
        self.visit("admin", Role.ADMIN, is_limited=False)
        unopened = self.tour.unopened_dialogs()
        counts = Counter(call.partition(":")[0] for call in unopened)
        for call in unopened:
            file = call.partition(":")[0]
            if counts[file] > len(NOT_OPENED.get(file, ())):
                self.tour.faults[f"nothing opens the dialog at {call}"].append("admin")
        self.assert_no_faults()

    def test_developer_can_open_all_that_is_offered(self) -> None:
        self.visit("developer", Role.DEVELOPER, is_limited=True)
        self.assert_no_faults()

    def test_viewer_can_open_all_that_is_offered(self) -> None:
        self.visit("viewer", Role.VIEWER, is_limited=True)
        self.assert_no_faults()

    def test_read_only_user_can_open_all_that_is_offered(self) -> None:
        self.visit("reader", Role.VIEWER, is_limited=False)
        self.assert_no_faults()
