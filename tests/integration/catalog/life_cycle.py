"""The steps in an app's life. After each, it has all its data, takes more, and has no finding."""

from __future__ import annotations

import re
from contextlib import closing
from functools import partial
from importlib import import_module
from operator import setitem
from pathlib import Path
from urllib.parse import urljoin

from ood.model.values.units import parse_size_bytes
from ood.recipes.shipped import catalog
from tests.integration.catalog.drivers import Driver
from tests.integration.catalog.memory import peak_of
from tests.integration.catalog.servers import Server
from tests.integration.catalog.visitor import Visitor
from tests.support.mailserver import MailServer
from tests.support.ood import wait_until

START_SECONDS = 300
"""The largest apps load thousands of files."""
BACKUP_SECONDS = 900
REDIRECTS_MAX = 5
MEMORY_MARGIN = 1.5
"""Node.js collects garbage later if memory is plentiful, so its peaks vary."""
SENDER, MAIL_LOGIN = "news@example.org", ("ann@example.org", "1e5 p@ss/{port}&")
TRUE_ADVICE = {"newer_version"}
"""The kinds of advice that the test's own choices deserve."""
SLOW = "slow"
"""The kind of finding that a busy machine deserves, whatever the recipe."""


def driver_for(recipe: str) -> type[Driver]:
    module = import_module(f"{Driver.__module__}.{recipe.replace('-', '_')}")
    driver: type[Driver] = module.App
    return driver


class LifeCycle:
    """:ivar findings: the step after which each cause was first listed.
    :ivar peaks: the most memory that the app used during each step, in bytes.
    """

    def __init__(self, recipe: str, server: Server, backups: Path) -> None:
        self._recipe, self._server, self._backups = recipe, server, backups
        self._name = f"{recipe}.test"
        self._link = ""
        self._is_public = False
        self._data: dict[str, bytes] = {}
        self.findings: dict[str, str] = {}
        self.peaks: dict[str, int] = {}

    def run(self, last: str = "restore") -> None:
        self._server.replace()
        for step in STEPS:
            with peak_of(self._server.app_processes, partial(setitem, self.peaks, step.__name__)):
                step(self)
            self.note_findings(step.__name__)
            if step.__name__ == last:
                break
        assert not self.findings, self.findings
        recipe = catalog()[self._recipe]
        for name, stated in (("install", recipe.install_memory), ("fill", recipe.memory)):
            used = self.peaks[name]
            assert used <= parse_size_bytes(stated) * MEMORY_MARGIN, f"{name}: {used >> 20} MiB"

    def note_findings(self, step: str) -> None:
        listed = self._server.json("problems")
        driver = driver_for(self._recipe)
        advice = (
            note
            for note in listed["advice"]
            if note["apps"] and not note["cause"].endswith(driver.unreachable)
        )
        false_advice = (
            note for note in advice if note["kind"] not in {*TRUE_ADVICE, *driver.advice}
        )
        for finding in (*listed["problems"], *listed["ended"], *false_advice):
            if finding["kind"] != SLOW:
                self.findings.setdefault(f"{finding['kind']}: {finding['cause']}", step)

    def install(self) -> None:
        driver = driver_for(self._recipe)
        options = (*self._server.options, *driver.options)
        for name, value in driver.env.items():
            options += ("-s", f"env.{name}", value)
        self._server.ood("init", self._name, f"app:{self._recipe}@{driver.previous}", *options)

    def start(self) -> None:
        self._server.resolve(self._name)
        self._link = _link_in(self._server.ood("start", self._name))
        if driver_for(self._recipe).starts_open:
            status, output = self._server.attempt("publish", self._name)
            assert status == 1, output

    def set_up(self) -> None:
        self._enter(self._link).set_up()

    def fill(self) -> None:
        owner = self._owner()
        self._add(owner, "installed")
        owner.add_plugin()

    def publish(self) -> None:
        """An app without a login stays private for the rest of its life."""
        status, output = self._server.attempt("publish", self._name)
        self._is_public = driver_for(self._recipe).has_login
        assert status == (0 if self._is_public else 1), output
        self._assert_data(self._owner())
        visitor = Visitor(self._server, self._link)
        assert visitor.attempt("GET", self._link.removeprefix(visitor.origin)).status == 303

    def send_mail(self) -> None:
        """An app whose recipe has variables for mail delivers one, with a login."""
        if not catalog()[self._recipe].mail:
            return
        password = self._backups / "mail-password"
        password.write_text(MAIL_LOGIN[1])
        with closing(self._server.in_network(partial(MailServer, login=MAIL_LOGIN))) as mailbox:
            server = ("--smtp", f"127.0.0.1:{mailbox.port}", "--tls", "none", "--from", SENDER)
            login = ("--user", MAIL_LOGIN[0], "--password-file", str(password))
            self._server.ood("mail", "set", *server, *login)
            self._server.ood("mail", "enable", self._name)
            mailbox.mails.clear()
            self._visitor().send_mail(mailbox)
            assert {mail.sender for mail in mailbox.mails} == {SENDER}
            self._server.ood("mail", "disable", self._name)

    def update(self) -> None:
        newer = driver_for(self._recipe).newer
        change = ("--set", "ref", newer) if newer else ("--unset", "ref")
        self._server.ood("config", "-a", self._name, *change)
        self._server.ood("update", self._name)
        assert self._version() != driver_for(self._recipe).previous
        self._use("updated")

    def roll_back(self) -> None:
        self._server.ood("rollback", self._name, "--data", "--yes")
        assert self._version() == driver_for(self._recipe).previous
        del self._data["updated"]
        self._use("reverted")

    def restart(self) -> None:
        self._server.restart()
        wait_until(self._is_online, "the app is online again", START_SECONDS)
        self._use("restarted")

    def clone(self) -> None:
        name = f"clone.{self._name}"
        self._server.resolve(name)
        clone = self._enter(_link_in(self._server.ood("clone", self._name, name)))
        clone.log_in()
        self._assert_data(clone)
        clone.check_plugin()
        clone.add("stray", b"only in the clone")
        self._use("cloned")
        assert clone.read().keys() ^ self._data.keys() == {"stray", "cloned"}
        self.note_findings("clone")
        self._server.ood("delete", name, "--purge", "--yes")

    def rename(self) -> None:
        name = f"new-{self._name}"
        self._server.resolve(name)
        wait_until(self._is_not_backing_up, "the nightly backup has ended", BACKUP_SECONDS)
        self._server.ood("rename", self._name, name)
        self._name, self._link = name, self._link.replace(self._name, name)
        self._use("renamed")

    def back_up(self) -> None:
        self._server.ood("backup", "--to", f"{self._backups}/repository")
        (self._backups / "key").write_text(self._server.json("backup", "key")["key"])

    def restore(self) -> None:
        self._server.replace()
        self._server.resolve(self._name)
        source = ("--from", f"{self._backups}/repository", "--key-file", f"{self._backups}/key")
        self._server.ood("restore", *source, "--yes")
        self._use("restored")

    def _is_online(self) -> bool:
        return bool(self._server.json("status", self._name)["state"] == "online")

    def _is_not_backing_up(self) -> bool:
        return not self._server.json("status")["backups"]["running"]

    def _version(self) -> str:
        releases = self._server.json("releases", self._name)["releases"]
        return next(str(release["version"]) for release in releases if release["current"])

    def _enter(self, link: str) -> Driver:
        """Follow the link to a private app, which must refuse those who don't have it."""
        owner = driver_for(self._recipe)(self._server, link)
        path = link.removeprefix(owner.origin)
        for _ in range(REDIRECTS_MAX):
            answer = owner.attempt("GET", path)
            if "location" not in answer.headers:
                break
            target = urljoin(owner.origin + path, answer.headers["location"])
            path = target.removeprefix(owner.origin).partition("#")[0]
        assert answer.status in {200, 401}, (path, answer)
        for method in ("GET", "POST"):
            assert Visitor(self._server, link).attempt(method, path).status == 403
        return owner

    def _visitor(self) -> Driver:
        driver = driver_for(self._recipe)
        return driver(self._server, self._link) if self._is_public else self._enter(self._link)

    def _owner(self) -> Driver:
        owner = self._visitor()
        owner.log_in()
        return owner

    def _use(self, label: str) -> None:
        owner = self._owner()
        owner.check_plugin()
        self._add(owner, label)

    def _add(self, owner: Driver, label: str) -> None:
        self._data[label] = f"uploaded when {label}".encode()
        owner.add(label, self._data[label])
        self._assert_data(owner)

    def _assert_data(self, owner: Driver) -> None:
        found = owner.read()
        assert found == self._data, f"{found} instead of {self._data}"


def _link_in(output: str) -> str:
    link = re.search(r"https?://\S+/_ood/enter\?key=[\w-]+", output)
    assert link, output
    return link[0]


STEPS = (
    LifeCycle.install,
    LifeCycle.start,
    LifeCycle.set_up,
    LifeCycle.fill,
    LifeCycle.publish,
    LifeCycle.send_mail,
    LifeCycle.update,
    LifeCycle.roll_back,
    LifeCycle.restart,
    LifeCycle.clone,
    LifeCycle.rename,
    LifeCycle.back_up,
    LifeCycle.restore,
)
