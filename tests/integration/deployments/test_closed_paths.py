"""Sites whose former hosts restricted some paths, under the real service."""

from __future__ import annotations

import json
import re
import shlex
import shutil
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from tests.support.http import get
from tests.support.ood import wait_until
from tests.support.sharedservice import shared_service
from tests.support.sources import write_sources

HOST = "club.example"
LOGIN = {"_headers": "/members/*\n  Basic-Auth: ann:secret"}
STAFF = {"staff/.htaccess": "AuthType Basic\nRequire valid-user"}
PAGES = dict.fromkeys(("index.html", "members/index.html", "staff/index.html", "fees.csv"), "Club")
SECRETS = dict.fromkeys(("config.php", "backup.sql", "prod.env"), "secret")
SERVER = "require('http').createServer((_, response) => response.end()).listen(process.env.PORT);"


class ClosedPathTests(SynchronousTestCase):
    def start(self, files: dict[str, Any], *options: str) -> str:
        self.service = shared_service(self)
        self.source = self.service.directory / "source"
        write_sources(self.source, files)
        added = self.service.ood("init", HOST, *options, str(self.source))
        return added + self.service.ood("start", HOST)

    def statuses(self, *paths: str) -> list[int]:
        return [get(self.service.http_port, HOST, path).status for path in paths]

    def steps(self) -> list[str]:
        return re.findall(r"ood config .*openPaths.*", self.service.ood("status", HOST))

    def publish_as_before(self) -> None:
        """Leave the app as an ood that closed nothing would have."""
        file = self.service.home / "config.json"
        document = json.loads(file.read_text())
        app = document["apps"][HOST]
        del app["closedPaths"]
        app["origins"] = {k: v for k, v in app.get("origins", {}).items() if "closed" not in k}
        file.write_text(json.dumps(document))
        self.service.ood("config", "--reload")
        self.assertEqual(self.statuses("/members/"), [200])

    def assert_asks(self, *command: str) -> None:
        done = self.service.run(*command)
        self.assertIn("visitors are refused at /members", done.stderr)
        self.assertEqual((done.returncode, self.statuses("/members/")), (1, [200]))
        self.service.ood(*command, *re.findall(r"--accept-loss \S+", done.stderr)[0].split())
        self.assertEqual(self.statuses("/members/"), [403])

    def check_club(self, *options: str) -> None:
        self.start(PAGES | SECRETS | LOGIN | STAFF, *options)
        self.assertEqual(
            self.statuses("/", "/fees.csv", "/members/", "/staff/"), [200, 200, 403, 403]
        )
        self.assertEqual({*self.statuses(*(f"/{name}" for name in SECRETS | LOGIN))}, {404})
        members, _ = self.steps()
        self.service.ood(*shlex.split(members)[1:])
        self.service.ood(
            "config", "-a", HOST, "-s", "rules./staff", '{"allow": ["127.0.0.1", "::1"]}'
        )
        self.assertEqual((self.statuses("/members/", "/staff/"), self.steps()), ([200, 200], []))

    def test_logins_are_closed_until_the_administrator_decides(self) -> None:
        self.check_club()

    def test_served_directory_is_closed_alike(self) -> None:
        self.check_club("--static")

    def test_middleware_closes_the_site_and_stays_hidden(self) -> None:
        self.start(PAGES | {"middleware.js": "export default (request) => new Response('No');"})
        self.assertEqual(self.statuses("/", "/middleware.js"), [403, 403])
        self.service.ood(*shlex.split(self.steps()[0])[1:])
        self.assertEqual(self.statuses("/", "/middleware.js"), [200, 404])

    def test_forced_rules_hide_existing_files(self) -> None:
        self.start(PAGES | {"soon.html": "Soon", "_redirects": "/* /soon.html 200!"})
        self.assertEqual(get(self.service.http_port, HOST, "/").body, b"Soon")
        write_sources(self.source, {"_redirects": "/staff/* /soon.html 404!"})
        self.service.ood("update", HOST)
        self.assertEqual(self.statuses("/members/", "/staff/"), [200, 403])

    def test_later_restriction_closes_a_server_and_outlasts_a_rollback(self) -> None:
        self.start({"server.js": SERVER})
        write_sources(self.source, {"public/_redirects": "/members/* 200! Role=member"})
        self.service.ood("update", HOST)
        self.assertEqual(self.statuses("/", "/members/", "/Members;a/"), [200, 403, 403])
        self.service.ood("rollback", HOST)
        self.assertEqual(self.statuses("/", "/members/"), [200, 403])

    def test_path_stays_closed_unless_the_source_that_had_its_file_deletes_it(self) -> None:
        self.start(PAGES | STAFF | LOGIN)
        (self.source / "_headers").unlink()
        self.service.ood("update", HOST)
        self.assertEqual(self.statuses("/members/", "/staff/"), [200, 403])
        write_sources(other := self.service.directory / "other", PAGES)
        for source in (shutil.make_archive(str(other), "gztar", other), other, other):
            self.service.ood("deploy", HOST, str(source))
            self.assertEqual(self.statuses("/members/", "/staff/"), [200, 403])

    def test_public_site_is_asked_at_its_next_deployment(self) -> None:
        self.start(PAGES | LOGIN)
        self.publish_as_before()
        write_sources(self.source, {"news.html": ""})
        self.assert_asks("update", HOST)

    def test_public_directory_is_asked_at_its_next_restart_and_then_followed(self) -> None:
        self.start(PAGES | LOGIN, "--static")
        self.publish_as_before()
        self.assert_asks("restart", HOST)
        write_sources(self.source, STAFF)
        self.service.ood("restart", HOST)
        self.assertEqual(self.statuses("/staff/"), [403])

    def test_other_directory_is_read_before_it_is_served(self) -> None:
        self.start(PAGES, "--static")
        write_sources(other := self.service.directory / "other", PAGES | STAFF)
        self.service.ood("config", "-a", HOST, "-s", "cwd", str(other))
        self.assertEqual(self.statuses("/", "/staff/"), [200, 403])

    def test_restrictions_that_are_copied_into_a_running_directory_apply(self) -> None:
        self.start(PAGES, "--static")
        rules = {"rules": {"/members": {"allow": ["192.0.2.1"]}}}
        write_sources(self.source, STAFF | {"ood.json": json.dumps(rules)})
        paths = ("/", "/members/", "/staff/")
        wait_until(lambda: self.statuses(*paths) == [200, 403, 403], "both are closed", 30)

    def check_download(self, *options: str) -> None:
        files = {"index.html": '<a href="tool.py">Tool</a>', "tool.py": "", "deploy.py": ""}
        [command] = {*re.findall(r"ood config .*publicFiles.*", self.start(files, *options))}
        self.service.ood(*shlex.split(command)[1:])
        self.assertEqual(self.statuses("/tool.py", "/deploy.py"), [200, 404])
        self.assertNotIn("publicFiles", self.service.ood("status", HOST))

    def test_linked_download_is_reported_with_the_command_that_publishes_it(self) -> None:
        self.check_download()

    def test_linked_download_of_a_served_directory_is_reported_alike(self) -> None:
        self.check_download("--static")
