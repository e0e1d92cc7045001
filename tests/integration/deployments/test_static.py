"""A static site, from ``ood init`` to rollback."""

from __future__ import annotations

import json

from twisted.trial.unittest import SynchronousTestCase

from tests.support.http import get
from tests.support.ood import wait_until
from tests.support.ports import free_ports
from tests.support.sharedservice import shared_service

HOST = "docs.example"


class StaticSiteTests(SynchronousTestCase):
    """The real service, serving only files."""

    def setUp(self) -> None:
        self.service = shared_service(self)
        self.site = self.service.directory / "site"
        self.site.mkdir(mode=0o755)
        (self.site / "index.html").write_text("one")
        (port,) = free_ports(1)
        self.port = port
        self.service.ood("init", HOST, "--static", str(self.site), "--port", str(port))
        self.service.ood("start", HOST)

    def page(self) -> str:
        return get(self.service.http_port, HOST).body.decode()

    def test_deployments_and_rollbacks_change_the_files_served(self) -> None:
        """Deployments and rollbacks change the files served; the site needs no workers."""
        self.assertEqual(self.page(), "one")
        self.service.ood("deploy", HOST)
        (self.site / "index.html").write_text("two")
        self.assertEqual(self.page(), "one")
        self.service.ood("deploy", HOST)
        self.assertEqual(self.page(), "two")
        self.service.ood("rollback", HOST)
        self.assertEqual(self.page(), "one")
        self.assertEqual(get(self.port, "anything").body, b"one")
        status = self.service.json("status", HOST)
        self.assertEqual((status["state"], status["workers"]), ("online", []))
        self.service.ood("stop", HOST)
        self.assertEqual(get(self.service.http_port, HOST).status, 503)
        self.service.ood("delete", HOST, "--purge")  # also removes the build user

    def test_site_without_its_directory_is_errored(self) -> None:
        """A site whose directory is missing is errored, and its status says why."""
        self.site.rename(self.site.with_name("away"))
        status = json.loads(self.service.run("--json", "status", HOST).stdout)
        self.assertEqual(status["state"], "errored")
        self.assertIn("is not a readable directory", status["trouble"][0])
        self.assertEqual(get(self.service.http_port, HOST).status, 503)
        self.site.with_name("away").rename(self.site)
        self.assertEqual(self.page(), "one")

    def test_worker_settings_are_refused_with_a_reason(self) -> None:
        """Worker settings are refused with a reason; the access log shows how pages are served."""
        refused = self.service.run("config", "-a", HOST, "-s", "instances", "2")
        self.assertIn("can't be used for an app of type static", refused.stderr)
        self.assertNotEqual(self.service.run("scale", HOST, "2").returncode, 0)
        self.service.ood("restart", HOST)
        self.service.ood("config", "-a", HOST, "-s", "accessLog", "json")
        (self.site / "lost.html").write_text("<p>nothing here")
        self.service.ood("config", "-a", HOST, "-s", "errorPages.404", "lost.html")
        self.page()
        lost = "<p>nothing here"
        wait_until(lambda: self.missing() == lost, "the site's own page")
        wait_until(lambda: {("static", 3), ("page", len(lost))} <= set(self.log()), "both lines")

    def missing(self) -> str:
        return get(self.service.http_port, HOST, "/none", Accept="text/html").body.decode()

    def log(self) -> list[tuple[str, int]]:
        lines = map(json.loads, self.service.ood("log", HOST, "--access").splitlines())
        return [(line["via"], line["bytes"]) for line in lines]
