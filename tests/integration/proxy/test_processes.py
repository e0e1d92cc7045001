"""The edge processes: their privileges, their shared state, and what happens when one dies."""

from __future__ import annotations

import os
import signal
import socket
import ssl
from pathlib import Path

import psutil
from twisted.trial.unittest import SynchronousTestCase

from tests.support.http import Answer, Client, get
from tests.support.ipv6 import IPV4
from tests.support.load import SERVER, Load
from tests.support.ood import RunningOod, is_alive, wait_until
from tests.support.unverified import unverified

KEEP_ALIVE, SHORT = 8, 4
COPY_BYTES = 2_000
"""More than a short page takes in one edge's cache, but less than in two."""


class ProxyProcessTests(SynchronousTestCase):
    """The real service with two edges and an app with two workers."""

    def setUp(self) -> None:
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()
        self.service.ood("config", "--set", "edges", "2")
        self.service.add_script("site", SERVER, "--instances", "2")
        self.service.ood("start", "site")

    def edges(self) -> list[psutil.Process]:
        """Return the edges, which are the children of the service's first child."""
        children = psutil.Process(self.service.pid).children()
        server = min(children, key=lambda one: one.create_time())  # pids can wrap around
        return [one for one in server.children() if is_alive(one)]

    def until_two(self, *without: int) -> None:
        """Wait until there are two edges, neither with a pid in ``without``."""

        def there() -> bool:
            found = {one.pid for one in self.edges()}
            return len(found) == 2 and found.isdisjoint(without)

        wait_until(there, "there are two edges")

    def test_edges_have_no_privileges_and_cannot_gain_any(self) -> None:
        certificate = self.service.home / "certs"
        for edge in self.edges():
            status = Path(f"/proc/{edge.pid}/status").read_text()
            fields = dict(line.split(":\t", 1) for line in status.splitlines() if ":\t" in line)
            self.assertEqual(fields["NoNewPrivs"], "1")
            self.assertEqual({fields[name] for name in ("CapEff", "CapPrm", "CapInh")}, {"0" * 16})
            if os.getuid() != 0:
                continue
            self.assertNotIn("0", fields["Uid"].split() + fields["Gid"].split())
            uid, gid = edge.uids().real, edge.gids().real
            self.assertFalse(reads(certificate, uid, gid))
            self.assertFalse(reads(self.service.home / "api-token", uid, gid))

    def test_killed_edge_is_replaced_while_the_other_serves(self) -> None:
        """A killed edge is replaced; the other serves meanwhile, and handed-off clients stay."""
        clients = [Client(self.service.http_port, "site.localhost") for _ in range(8)]
        for client in clients:
            self.assertEqual(client.ask("/a").body, b"/a 0")
        for victim in self.edges():
            os.kill(victim.pid, signal.SIGKILL)
            self.assertEqual(self.get().status, 200)
            self.until_two(victim.pid)
        for client in clients:
            self.assertEqual(client.ask("/b").body, b"/b 0")

    def test_all_edges_serve_a_cached_page_while_its_app_is_down(self) -> None:
        """All edges serve a cached page while its app is down; a restart invalidates it."""
        self.service.ood("config", "-a", "site", "-s", "cache", "true")
        self.assertEqual(self.page(), b"/page 0")
        wait_until(lambda: self.stored() > COPY_BYTES, "both edges have it")
        script = self.service.directory / "site" / "server.js"
        script.write_text("process.exit(1)")
        for worker in self.service.json("status", "site")["workers"]:
            os.kill(worker["pid"], signal.SIGKILL)
        self.assertEqual({self.page() for _ in range(20)}, {b"/page 0"})
        script.write_text(SERVER.replace("${request.url}", "new ${request.url}"))
        self.service.ood("restart", "site")
        self.assertEqual(self.page(), b"new /page 0")
        self.service.ood("cache", "clear", "site", "/page")
        wait_until(lambda: self.stored() == 0, "it is forgotten")

    def page(self) -> bytes:
        return get(self.service.http_port, "site.localhost", "/page", address=IPV4).body

    def stored(self) -> int:
        """Return the total memory used by the edges' caches."""
        return int(self.service.json("status", "site")["cache"]["memoryBytes"])

    def test_unresponsive_edge_is_replaced(self) -> None:
        victim = self.edges()[0]
        os.kill(victim.pid, signal.SIGSTOP)
        self.until_two(victim.pid)
        self.assertEqual(self.get().status, 200)

    def test_fewer_and_more(self) -> None:
        """Changing the number of edges under load fails no request and closes no connection."""
        load = Load(self.service.http_port, KEEP_ALIVE, SHORT)
        load.start()
        try:
            for count in (1, 3, 2):
                self.service.ood("config", "--set", "edges", str(count))
                wait_until(lambda: len(self.edges()) == count, f"there are {count} edges")  # noqa: B023
                enough = load.requests + KEEP_ALIVE
                wait_until(lambda: load.requests > enough, "the load goes on")  # noqa: B023
        finally:
            load.stop()
        self.assertEqual((load.failures[:5], load.closes), ([], 0), load.requests)

    def test_rate_limits_and_tls_sessions_are_shared_by_all_edges(self) -> None:
        self.service.ood("config", "-a", "site", "-s", "rateLimit", "5/h")
        statuses = [self.get().status for _ in range(12)]
        self.assertEqual((statuses.count(200), statuses.count(429)), (5, 7))
        self.service.ood("config", "-a", "site", "-s", "rateLimit", "1000/s")
        context = unverified()
        context.maximum_version = ssl.TLSVersion.TLSv1_2  # ticket arrives in the handshake
        session, resumed = None, []
        for _ in range(8):
            with (
                socket.create_connection(("127.0.0.1", self.service.https_port)) as sock,
                context.wrap_socket(sock, server_hostname="site.localhost", session=session) as tls,
            ):
                session = tls.session
                resumed.append(tls.session_reused)
        self.assertEqual(resumed, [False, *[True] * 7])

    def test_counters_are_summed_and_survive_the_death_of_an_edge(self) -> None:
        self.service.ood("config", "--set", "metricsAccess", "loopback")
        for _ in range(10):
            self.get(Connection="close")
        wait_until(lambda: self.proxied() == 10, "all requests are counted")
        for victim in self.edges():
            os.kill(victim.pid, signal.SIGKILL)
            self.until_two(victim.pid)
        self.assertEqual(self.proxied(), 10)

    def get(self, **headers: str) -> Answer:
        return get(self.service.http_port, "site.localhost", address=IPV4, **headers)

    def proxied(self) -> int:
        """Return the number of proxied requests."""
        port = self.service.api_port
        text = get(port, f"127.0.0.1:{port}", "/metrics").body.decode()
        return round(float(text.partition("\nood_http_proxied_requests_total ")[2].split()[0]))


def reads(path: Path, uid: int, gid: int) -> bool:
    """Return whether a process with this uid and gid can read ``path``."""
    pid = os.fork()
    if pid == 0:
        status = 1
        try:
            os.setgroups([])
            os.setgid(gid)
            os.setuid(uid)
            status = 0 if os.access(path, os.R_OK) else 2
        finally:
            os._exit(status)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 0
