"""The web page can do what the command line can."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

import click
import msgspec

from ood.cli.commands import all_commands
from ood.cli.sections import SECTIONS
from ood.errors import DataLossRiskError
from ood.model.data.backups import RestoreResult
from tests.support.webpage import WebPageCase

if TYPE_CHECKING:
    from playwright.sync_api import Route

APP, RELEASES, MACHINES = "#/apps/shop", "#/apps/shop/releases", "#/machines"
CERTIFICATES, USERS, SERVICES, BACKUPS = "#/certificates", "#/users", "#/services", "#/backups"
DATABASES, JOBS, CLONES = "#/apps/shop/database", "#/apps/shop/jobs", "#/apps/shop/clones"
DIAGNOSTICS = "#/apps/shop/deaths"

PLACES = {
    "init": ("#/add", "Install and start"),
    "catalog": ("#/add", "Well-known apps"),
    "start": ("#/", "Start asleep"),
    "stop": ("#/", "Stop shop"),
    "restart": (APP, "Restart"),
    "signal": ("#/apps/shop/workers", "Send a signal"),
    "scale": ("#/apps/shop/workers", "Add a worker"),
    "status": (APP, "online"),
    "config": ("#/apps/shop/all", "Find a setting"),
    "env": ("#/apps/shop/env", "Add a variable"),
    "delete": (APP, "Delete"),
    "rename": (APP, "Rename"),
    "clone": (CLONES, "Clone"),
    "preview list": (CLONES, "Previews"),
    "preview enable": (CLONES, "Change previews"),
    "preview disable": (CLONES, "Disable previews"),
    "cron list": (JOBS, "0 4 * * *"),
    "cron add": (JOBS, "Add cron job"),
    "cron run": (JOBS, "Run invoices now"),
    "cron remove": (JOBS, "Remove invoices"),
    "worker list": (JOBS, "mailer"),
    "worker add": (JOBS, "Add background worker"),
    "worker remove": (JOBS, "Remove mailer"),
    "plan": ("#/apps/shop/plan", "Plan the next deployment"),
    "deploy": (RELEASES, "Deploy"),
    "update": (RELEASES, "Deploy"),
    "audit": (RELEASES, "Scan now"),
    "rollback": (RELEASES, "Roll back to Version 1.0"),
    "releases": (RELEASES, "Version 1.0"),
    "snapshots list": (RELEASES, "ID 20260102-030405"),
    "snapshots take": (RELEASES, "Take a snapshot"),
    "snapshots remove": (RELEASES, "Remove the snapshot 20260102-030405"),
    "log": ("#/apps/shop/log", "Search the log"),
    "why": (DIAGNOSTICS, "Crashes"),
    "traffic": (DIAGNOSTICS, "Routes"),
    "usage": ("#/usage", "Download CSV"),
    "profile": (DIAGNOSTICS, "Record a CPU profile"),
    "report": (DIAGNOSTICS, "Download report"),
    "monit": (APP, "Requests per second"),
    "maintenance": (APP, "Start maintenance"),
    "private": (APP, "Make private"),
    "publish": ("#/apps/asleep", "Publish"),
    "password": ("#/apps/shop/settings", "Add a login"),
    "database list": (APP, "shop_db in PostgreSQL"),
    "database add": (DATABASES, "Add a database"),
    "database dump": (DATABASES, "Download a dump"),
    "database load": (DATABASES, "Load a dump"),
    "database remove": (DATABASES, "Remove"),
    "cert list": (CERTIFICATES, "shop.example"),
    "cert show": (CERTIFICATES, "2027-03-24"),
    "cert add": (CERTIFICATES, "Upload certificate"),
    "cert renew": (CERTIFICATES, "Renew shop.example"),
    "cert revoke": (CERTIFICATES, "Revoke shop.example"),
    "cert remove": (CERTIFICATES, "Remove shop.example"),
    "backup now": (BACKUPS, "Back up now"),
    "backup list": (BACKUPS, "20260102-030405"),
    "backup check": (BACKUPS, "Test latest backup"),
    "restore": (BACKUPS, "Restore from 20260102-030405"),
    "user list": (USERS, "ann"),
    "user add": (USERS, "Add user"),
    "user invite": (USERS, "Invite"),
    "user remove": (USERS, "Remove ann"),
    "token list": (USERS, "developer of shop"),
    "token add": (USERS, "Add token"),
    "token change": (USERS, "Change access of ci"),
    "run": ("#/apps/shop/command", "Run a command"),
    "token revoke": (USERS, "Revoke ci"),
    "node": ("#/about", "Update Node.js"),
    "notify list": ("#/notifications", "Send a test message"),
    "notify add": ("#/notifications", "Add channel"),
    "notify remove": ("#/notifications", "Remove /bin/true"),
    "mail show": ("#/mail", "There is no mail server for apps yet."),
    "mail set": ("#/mail", "Set the mail server"),
    "mail enable": ("#/mail", "Enable mail for shop"),
    "cluster status": (MACHINES, "server2"),
    "cluster invite": (MACHINES, "Add server"),
    "cluster remove": (MACHINES, "Remove server2"),
    "cluster address": (MACHINES, "Add floating IP"),
    "lb show-services": (SERVICES, "db"),
    "lb show-service": (SERVICES, "TCP 10.0.0.1:5432 · connections go to the least busy server"),
    "lb add-service": (SERVICES, "Add service"),
    "lb set-service": (SERVICES, "Change db"),
    "lb remove-service": (SERVICES, "Remove db"),
    "lb show-servers": (SERVICES, "10.0.0.2:5432"),
    "lb show-server": (SERVICES, "Connections"),
    "lb watch": (SERVICES, "Connections"),
    "lb add-server": (SERVICES, "Add a server to db"),
    "lb set-server": (SERVICES, "Weight of 10.0.0.2:5432"),
    "lb remove-server": (SERVICES, "Remove 10.0.0.2:5432"),
}
"""The view for each command, and a label or text to find in it."""
ELSEWHERE = {
    "problems list": "they show on the first page only while there are any, with their buttons",
    "problems silence": "",
    "problems unsilence": "",
    "mail disable": "its button shows only for an app that has mail",
    "chown": "its button shows only with files of another owner",
    "cert dns": "changes two settings, which the page has among the others",
    "cache clear": "for scripts that change what a site shows",
    "shell": "the page has no terminal",
    "ssh-key list": "is about the server's SSH, which its administrator uses anyway",
    "ssh-key add": "",
    "ssh-key remove": "",
    "dismiss": "its button shows only with signs of a break-in",
    "rotate-secrets": "a step of cleaning up after a break-in, which takes a terminal",
    "database shell": "for the server's terminal",
    "import": "reads the files of PM2 in one's home directory",
    "takeover": "needs privileges that the service lacks",
    "export": "for a file in git",
    "apply": "reads a file, and secrets from the terminal's environment",
    "doctor": "also examines the terminal's user; what the service finds needs attention on #/",
    "web": "opens the page",
    "install": "makes the service that has the page",
    "nginx": "is part of the installation, which takes a terminal",
    "backup prune": "runs on the backup server",
    "backup key": "for nobody but root",
    "move": "needs a key to the other machine, which only its user has",
    "standby list": "an app's overview shows its standby",
    "standby add": "is part of setting up servers, which takes a terminal",
    "standby switch": "",
    "standby remove": "",
    "cluster create": "begins the service anew, as the next ones do",
    "cluster join": "",
    "cluster leave": "",
    "cluster recover": "",
    "cluster readmit": "",
    "cluster merge": "is part of repairing servers, which takes a terminal",
    "cluster restore": "",
    "cluster backup": "writes a file on the server",
    "lb set-services": "for scripts, as the next one",
    "lb set-servers": "",
    "lb import": "reads a file of ipvsadm",
    "completion": "for shells",
    "help": "for terminals",
}
"""Commands that aren't on the page, and why."""

CERTIFICATE = {
    "name": "shop.example",
    "names": ["shop.example"],
    "source": "acme",
    "state": "valid",
    "notAfter": "2027-03-24T12:00:00Z",
    "apps": [],
    "trouble": "",
}
BACKUP = {
    "name": "20260102-030405",
    "time": "2026-01-02T03:04:05Z",
    "machine": "server1",
    "sites": [{"name": "shop", "bytes": 1}],
}
COPY = {"name": "20260102-030405", "time": "2026-01-02T03:04:05Z", "size": 1, "apps": ["shop"]}
DATABASE = {"app": "shop", "engine": "postgres", "title": "PostgreSQL", "database": "shop_db"}
TARGET = {"id": "1", "kind": "command", "target": "/bin/true", "events": [], "apps": []}
SERVER = {"id": "one", "host": "10.0.0.2", "port": 5432, "forwarder": "r", "weight": 1}
SERVICE = {"id": "db", "type": "tcp", "host": "10.0.0.1", "port": 5432, "scheduler": "wlc"}
ANSWERS: dict[str, Any] = {
    "**/shop/releases": {"releases": [{"name": "old", "time": COPY["time"], "version": "1.0"}]},
    "**/shop/copies": {"copies": [{**COPY, "gaps": []}]},
    "**/certificates": {"certificates": [CERTIFICATE]},
    "**/databases": {"databases": [DATABASE]},
    "**/notify/targets": {"targets": [TARGET]},
    "**/users": {"users": [{"name": "ann", "readOnly": False}]},
    "**/tokens": {"tokens": [{"name": "ci", "apps": ["shop"]}]},
    "**/backups": {"state": "good", "place": "/backups", "tried": "2026-01-02T03:04:05Z"},
    "**/backups/saved": {"backups": [BACKUP]},
    "**/cluster/addresses": {"addresses": []},
    "**/services?statistics=true": [{**SERVICE, "servers": [SERVER]}],
}
"""Stubbed API responses with one item of each kind."""
MACHINE = """
import("/ui/js/live.js").then(({ cluster, live }) => {
  cluster.machines = [{ name: "server2", address: "10.0.0.2", answers: false, version: "1.0" }];
  live.dispatchEvent(new Event("draw"));
})
"""


def _commands() -> Iterator[str]:
    root = all_commands()
    context = click.Context(root)
    for name in (name for section in SECTIONS.values() for name in section):
        one = root.get_command(context, name)
        if isinstance(one, click.Group):
            yield from (f"{name} {each}" for each in one.list_commands(context))
        else:
            yield name


def _answer(value: Any) -> Callable[[Route], None]:
    return lambda route: route.fulfill(json=value)


class Commands(WebPageCase):
    def test_restore_that_may_lose_data_asks_instead_of_naming_an_option(self) -> None:
        def restore(route: Route) -> None:
            order = route.request.post_data_json or {}
            if (order.get("overwrite"), order.get("only")) == (["shop"], "database"):
                result = RestoreResult(time="", sites=("shop",))
            else:
                error = DataLossRiskError("no copy can be kept")
                failed, causes = {"shop": str(error)}, {"shop": error.message}
                result = RestoreResult(
                    time="", sites=(), failed=failed, causes=causes, unsafe=("shop",)
                )
            route.fulfill(body=msgspec.json.encode({"result": result}) + b"\n")

        page = self.browser.page()
        self.addCleanup(page.context.close)
        for pattern in ("**/backups", "**/backups/saved"):
            page.route(pattern, _answer(ANSWERS[pattern]))
        page.route("**/backups/restore", restore)
        page.goto(self.service.json("web")["url"])
        page.get_by_role("link", name="shop", exact=True).first.wait_for()
        self.show(BACKUPS, page)
        page.get_by_label("Restore from 20260102-030405").click()
        self.assertTrue(self.button("Restore", page.get_by_role("dialog")).is_disabled())
        page.get_by_role("dialog").get_by_label("App").select_option("shop")
        page.get_by_role("dialog").get_by_label("Data").select_option(label="Only the database")
        page.get_by_role("dialog").get_by_role("button", name="Restore", exact=True).click()
        page.get_by_text("no copy can be kept", exact=True).wait_for()
        page.get_by_role("button", name="Restore anyway").click()
        page.get_by_text("shop restored").wait_for()

    def test_every_command_has_a_control_or_is_a_listed_exception(self) -> None:
        self.assertEqual(sorted(_commands()), sorted([*PLACES, *ELSEWHERE]))
        self.service.ood("init", "asleep", "--cwd", str(self.shop), "--script", "server.js")
        self.addCleanup(self.service.ood, "delete", "asleep")
        self.service.ood("private", "asleep")
        tasks = {
            "cronJobs": {"invoices": {"schedule": "0 4 * * *", "command": "true"}},
            "backgroundWorkers": {"mailer": "sleep 600"},
        }
        config = self.api("/apps/shop", "PATCH", tasks)
        self.addCleanup(self.api, "/apps/shop", "PATCH", dict.fromkeys(tasks))
        page = self.browser.page()
        self.addCleanup(page.context.close)
        page.route("**/shop/config", _answer({**config, "previewBranches": ["*"]}))
        for pattern, value in ANSWERS.items():
            page.route(pattern, _answer(value))
        page.goto(self.service.json("web")["url"])
        page.get_by_role("link", name="shop", exact=True).first.wait_for()
        for view in dict.fromkeys(view for view, _ in PLACES.values()):
            self.show(view, page)
            if view == MACHINES:
                page.evaluate(MACHINE)
            elif view == APP:
                page.get_by_label("More actions").first.click()
            for name in {name for place, name in PLACES.values() if place == view}:
                named = page.get_by_label(name, exact=True)
                shown = named.or_(page.get_by_text(name, exact=True)).locator("visible=true")
                shown.first.wait_for()
