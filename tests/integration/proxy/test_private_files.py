"""Sites whose files, sockets and keys the unprivileged edges can't open themselves."""

from __future__ import annotations

import os

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.certs.pki import Authority
from tests.support.http import get
from tests.support.ood import RunningOod, wait_until
from tests.support.ports import free_ports
from tests.support.secureserver import file, secure_server
from tests.support.servers import NodeServer, say

CA = Authority("test CA")


class ClosedTests(SynchronousTestCase):
    """The real service, running as root."""

    def setUp(self) -> None:
        if os.geteuid() != 0:
            raise SkipTest("only root has what others may not open")
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()
        self.home = self.service.directory / "ann"
        self.home.mkdir(mode=0o750)

    def add(self, name: str, *options: str) -> None:
        (port,) = free_ports(1)
        self.service.ood("init", name, *options, "--port", str(port))
        self.service.ood("start", name)

    def ask(self, name: str, path: str = "/") -> tuple[int, bytes]:
        found = get(self.service.http_port, f"{name}.localhost", path)
        return found.status, found.body

    def test_site_in_a_private_home_serves_only_world_readable_files(self) -> None:
        """A site in a private home serves the current version of world-readable files only."""
        site = self.home / "www"
        site.mkdir()
        (site / "index.html").write_text("one")
        (site / "mine.txt").write_text("secret")
        (site / "mine.txt").chmod(0o600)
        self.add("docs", "--static", str(site))
        self.assertEqual((200, b"one"), self.ask("docs"))
        (site / "new").write_text("two")
        (site / "new").rename(site / "index.html")
        self.assertEqual((200, b"two"), self.ask("docs"))
        self.assertEqual(403, self.ask("docs", "/mine.txt")[0])
        self.assertEqual(404, self.ask("docs", "/none.txt")[0])
        site.rename(self.home / "away")
        wait_until(lambda: self.ask("docs")[0] == 503, "the site is away")

    def test_upstreams_work_with_restricted_sockets_and_keys(self) -> None:
        """Upstreams work with a restricted unix socket and with a key that only root can read."""
        path = self.service.directory / "api.sock"
        server = NodeServer(say("one"), path)
        self.addCleanup(server.stop)
        path.chmod(0o660)
        self.add("api", "--upstream", f"unix:{path}")
        status, body = self.ask("api")
        self.assertEqual((200, True), (status, b'"one"' in body))
        cert, key = CA.pair("client.example", client=True)
        for name, content in (("cert.pem", cert), ("key.pem", key)):
            (self.home / name).write_bytes(content)
            (self.home / name).chmod(0o600)
        ca = file(CA.pem)
        secure = secure_server(
            CA.pair("127.0.0.1"), requestCert=True, rejectUnauthorized=True, ca=ca
        )
        self.addCleanup(secure.stop)
        files = f"caFile={ca} certFile={self.home}/cert.pem keyFile={self.home}/key.pem"
        self.add("bank", "--upstream", f"https://127.0.0.1:{secure.where} {files}")
        status, body = self.ask("bank")
        self.assertEqual((200, True), (status, b'"client":"test"' in body), body)
