"""No secret in a setting reaches an output that is shared."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterator, Mapping
from hashlib import sha256
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.api.operation import Role
from ood.api.operations import OPERATIONS
from ood.errors import InvalidError
from ood.model.http.passwords import make_hash
from ood.model.schema import APP_KEYS, SETTINGS_KEYS, parse_value
from ood.model.settings.key import Holds, Key
from tests.support.gitserver import GitServer, commit_sources
from tests.support.http import get
from tests.support.ood import RunningOod, wait_until
from tests.support.ports import free_port
from tests.support.registry import FileServer

MARKER = re.compile(r".{0,90}(?:MARK\d|scrypt).{0,40}", re.IGNORECASE)
SERVER = """
require('http').createServer((request, response) => {
  response.writeHead(request.url === '/' || !process.env.SICK ? 200 : 500).end();
}).listen(process.env.PORT);
"""
SAMPLES: Mapping[Holds, list[Any]] = {
    Holds.LOCATION: ["https://me:%@HOST/", "https://HOST/%"],
    Holds.HTTP: ["/a?k=%", "/%", 'POST /a {"k": "%"}', "401 %", {"/old": "/%"}, {"X-A": "%"}],
    Holds.COMMAND: ["A=% node server.js --k % -p%", {"a": "false %"}],
    Holds.ARGUMENTS: ["--title=%"],
    Holds.TEXT: [{"SK": "sk_%", "SLACK_URL": "https://HOST/%", "TZ": "UTC"}, "%"],
    Holds.CREDENTIALS: ["%", {"a": "%"}, {"ann": make_hash(b"a", bytes(16))}],
}
"""Each setting gets the first value that it accepts, with a marker for ``%``."""
SPECIAL: Mapping[str, Any] = {
    **dict.fromkeys(("installCommand", "buildCommand", "releaseCommand"), "A=% true --k % -p%"),
    "rules": {"/a": {"headers": {"X-A": "%"}}},
    "cronJobs": {"a": {"schedule": "daily", "command": "false %"}},
    "forwardAuth": {"/sso": "auth/%"},
    "notify": [{"webhook": "http://HOST/%"}, {"command": ["/bin/false", "%"]}],
    "smtp": {"host": "smtp.example", "user": "ann", "password": "%"},
    "acmeDnsHook": ["/bin/false", "%"],
    "backupTo": "off",  # it refuses a login, and the status has to name the rest
}


class Inbox(FileServer):
    def __init__(self) -> None:
        super().__init__()
        self.messages = ""

    def post(self, path: str, body: bytes) -> tuple[int, bytes]:
        self.messages += body.decode()
        return 200, b"{}"


class SharedOutputTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.inbox, self.service = Inbox(), RunningOod()
        self.addCleanup(self.inbox.close)
        self.addCleanup(self.service.close)
        self.service.start()
        self.leaks: set[str] = set()

    def marked(self, table: Mapping[str, Key], key: str) -> str:
        marker = f"MARK1{key}{sha256(key.encode()).hexdigest()[:12]}"
        for sample in [SPECIAL[key]] if key in SPECIAL else SAMPLES[table[key].contents]:
            text = sample if isinstance(sample, str) else json.dumps(sample)
            text = text.replace("%", marker).replace("HOST", self.inbox.url.partition("//")[2])
            with contextlib.suppress(InvalidError):
                parse_value(table, key, text)
                return text
        raise self.failureException(f"{key} needs a value in SPECIAL, or holds=Holds.NAMES")

    def options(self, table: Mapping[str, Key]) -> Iterator[str]:
        for key, declared in table.items():
            if not (declared.internal or declared.contents is Holds.NAMES or key == "source"):
                yield from ("-s", key, self.marked(table, key))

    def resetting(self, table: Mapping[str, Key]) -> dict[str, object]:
        """Return the section of a server file that removes the markers."""
        words = [*self.options(table)]
        return {
            key: dict.fromkeys(json.loads(text)) if table[key].kind.entries else None
            for key, text in zip(words[1::3], words[2::3], strict=True)
        }

    def search(self, where: str, text: str) -> None:
        self.leaks.update(f"{where}: {found}" for found in MARKER.findall(text))

    def ood(self, line: str, *more: str, fails: bool = False) -> None:
        done = self.service.run(*line.split(), *more)
        self.assertIn(done.returncode, (0, 1, 3) if fails else (0, 3), done.stdout + done.stderr)
        self.search(f"ood {line}", done.stdout + done.stderr)

    def plant(self) -> None:
        source = self.service.directory / "source"
        commit_sources(source, {"server.js": SERVER, "package.json": {"main": "server.js"}})
        git = GitServer(self, source)
        git.token = "MARK1source"
        self.ood("init auth --upstream", self.inbox.url)
        self.service.ood("config", *self.options(SETTINGS_KEYS))
        self.ood("init shop", git.url.replace("first-secret", git.token), *self.options(APP_KEYS))
        self.addCleanup(self.service.run, "delete", "shop", "--purge")
        self.ood("start shop")
        checks = [{"type": "http", "path": "/a?k=MARK1lb"}, {"send": "MARK1", "expect": "MARK1"}]
        checks += [{"type": "script", "script": ["/bin/false", "MARK1lb"]}]
        services = [{"host": "127.0.0.1", "port": free_port(), "check": one} for one in checks]
        (file := self.service.directory / "services.json").write_text(
            json.dumps({"services": services})
        )
        self.ood(f"apply {file}")

    def cause_failures(self) -> None:
        self.ood("cron run shop a", fails=True)
        self.ood("config -a shop -s env.SICK 1", fails=True)
        self.ood("restart shop", fails=True)
        for key in ("startCommand", "releaseCommand"):
            self.service.ood("config", "-a", "shop", "-s", key, f"A=MARK2a false MARK2{key}")
            self.ood("update shop", fails=True)
        wait_until(lambda: "shop" in self.inbox.messages, "a notification arrives")

    def search_commands(self) -> None:
        file, report = self.service.directory / "server.yaml", self.service.directory / "a.html"
        shop, settings = self.resetting(APP_KEYS), self.resetting(SETTINGS_KEYS)
        file.write_text(json.dumps({"settings": settings, "apps": {"shop": shop}, "services": []}))
        for line in (
            *("export", f"apply {file} --check"),
            *("config --history", "config -a shop --history", "status", "status shop"),
            *("why shop", "problems", "log shop -n 999"),
        ):
            self.ood(line)
            self.ood(line, "--json")
        self.ood("config -a shop --export -")
        self.ood("releases shop")
        self.ood("doctor", fails=True)
        self.ood(f"report shop -o {report}")
        self.search("the report", report.read_text())

    def search_viewers_routes(self) -> None:
        viewer = self.service.json("token", "add", "a", "--app", "shop", "--read-only")["token"]
        admin = (self.service.home / "api-token").read_text().strip()
        for operation in OPERATIONS:
            method, path = operation.route.replace("{app}", "shop").split()
            if method != "GET" or operation.role is not Role.VIEWER or "{" in path:
                continue
            path += "?last=0&seconds=1" if path == "/events" else ""
            login = f"Bearer {viewer if 'shop' in path else admin}"
            answer = get(self.service.api_port, "localhost", f"/api/v1{path}", Authorization=login)
            self.assertNotIn(answer.status, (400, 401, 403), path)
            self.search(path, answer.body.decode())

    def test_no_shared_output_shows_a_secret_of_any_setting(self) -> None:
        self.plant()
        self.cause_failures()
        self.search_commands()
        self.search_viewers_routes()
        self.search("notifications", self.inbox.messages)
        self.search("the service's log", self.service.log())
        if self.leaks:
            self.fail("\n".join(sorted(self.leaks)))
