"""``ood usage`` agrees with what clients measure, on every path and through an app's life."""

from __future__ import annotations

import csv
import json
import shutil
import socket
import ssl
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any

from h2.connection import H2Connection
from h2.events import DataReceived, StreamEnded
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.testing.certificates import make_certificate
from tests.integration.backups.test_restore import RestoreCase
from tests.support.apps import nodes
from tests.support.http import Client
from tests.support.ood import RunningOod, wait_until

APP = """
const fs = require('fs');
const answer = (q, r) => {
  if (q.url === '/huge') return r.end(Buffer.alloc(200e6));
  if (q.url === '/events') return r.write('x'.repeat(50000));
  if (q.url === '/burn') return require('child_process').exec('node burn.js', () => r.end());
  r.setHeader('Content-Type', 'text/html');
  r.end(q.url === '/text' ? 'some text '.repeat(5000) : 'hi');
};
const tls = () => ({ key: fs.readFileSync('key.pem'), cert: fs.readFileSync('chain.pem') });
const server = process.env.OWN_TLS
  ? require('http2').createSecureServer({ ...tls(), allowHTTP1: true }, answer)
  : require('http').createServer(answer);
server.on('upgrade', (q, socket) => {
  socket.write('HTTP/1.1 101 Switching Protocols\\r\\nUpgrade: websocket\\r\\n');
  socket.write('Connection: Upgrade\\r\\n\\r\\n' + 'x'.repeat(50000));
  socket.on('error', () => {}).pipe(socket);
});
server.keepAliveTimeout = 600000;
server.listen(process.env.PORT);
"""
BURN = "while (process.cpuUsage().user + process.cpuUsage().system < 5e5);"
"""Uses half a second of CPU time."""
WEBSOCKET = "Upgrade: websocket\r\nConnection: Upgrade\r\n"
KERNEL_BYTES_MAX = 16 << 20
"""More than the server's send buffer holds; the client's buffer is kept small."""


class Visitors:
    """Sends requests, and counts them and the bytes of their responses by app."""

    def __init__(self, service: RunningOod, cleanup: Callable[[Callable[[], None]], None]) -> None:
        self.service, self._cleanup = service, cleanup
        self.requests, self.received = Counter[str](), Counter[str]()

    def connect(self, app: str = "", protocol: str = "") -> socket.socket:
        port = self.service.https_port if protocol else self.service.http_port
        sock = socket.create_connection(("127.0.0.1", port), timeout=60)
        if protocol:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            context.set_alpn_protocols([protocol])
            sock = context.wrap_socket(sock, server_hostname=f"{app}.localhost")
        self._cleanup(sock.close)
        return sock

    def send(self, sock: socket.socket, app: str, path: str = "/", fields: str = "") -> None:
        sock.sendall(f"GET {path} HTTP/1.1\r\nHost: {app}.localhost\r\n{fields}\r\n".encode())
        self.requests[app] += 1

    def read(self, sock: socket.socket, app: str, until: Callable[[bytes], bool]) -> bytes:
        data = b""
        while not until(data):
            more = sock.recv(1 << 20)
            assert more, data[:300]
            data += more
        self.received[app] += len(data)
        return data

    def get(self, sock: socket.socket, app: str, path: str = "/", fields: str = "") -> bytes:
        self.send(sock, app, path, fields)
        data = self.read(sock, app, _is_complete)
        assert data.startswith(b"HTTP/1.1 200"), data[:300]
        return data

    def get_http2(self, sock: socket.socket, apps: Sequence[str]) -> None:
        """Ask for the apps' home pages in turn, on one connection."""
        h2 = H2Connection()
        h2.initiate_connection()
        for app in apps:
            head = {"method": "GET", "scheme": "https", "authority": f"{app}.localhost"}
            fields = [(f":{name}", value) for name, value in {**head, "path": "/"}.items()]
            h2.send_headers(h2.get_next_available_stream_id(), fields, end_stream=True)
            self.requests[app] += 1
            events: list[object] = []
            while not any(isinstance(event, StreamEnded) for event in events):
                sock.sendall(h2.data_to_send())
                events += h2.receive_data(self.read(sock, app, bool))
            assert any(isinstance(event, DataReceived) and event.data == b"hi" for event in events)


def _is_complete(response: bytes) -> bool:
    head, found, body = response.partition(b"\r\n\r\n")
    _, has_length, rest = head.lower().partition(b"content-length: ")
    if has_length and found:
        return len(body) == int(rest.split()[0])
    return body.endswith(b"0\r\n\r\n")


def add_app(service: RunningOod, name: str, *options: str) -> None:
    directory, certificate = service.directory / name, make_certificate(f"{name}.localhost")
    directory.mkdir()
    (directory / "server.js").write_text(APP)
    (directory / "burn.js").write_text(BURN)
    (directory / "key.pem").write_bytes(certificate.key_pem)
    (directory / "chain.pem").write_bytes(certificate.chain_pem)
    service.add(name, directory, "--script", "server.js", "--instances", "1", *options)


def usage(service: RunningOod) -> dict[str, Any]:
    return {row["app"]: row for row in service.json("usage")["apps"] if not row["deleted"]}


def api(service: RunningOod, path: str, token: str = "", method: str = "GET") -> Any:
    token = token or (service.home / "api-token").read_text().strip()
    with Client(service.api_port, f"127.0.0.1:{service.api_port}") as client:
        headers = {"Authorization": f"Bearer {token}"}
        return json.loads(client.ask(f"/api/v1{path}", method=method, headers=headers).body or "{}")


class UsageTests(SynchronousTestCase):
    def setUp(self) -> None:
        if not nodes():
            raise SkipTest("Node is not installed")
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()
        self.visitors = Visitors(self.service, self.addCleanup)

    def assert_counted(self, open_requests: Sequence[str] = ()) -> None:
        """Compare the usage with the visitors' counts; requests count when they end."""
        rows, visitors = usage(self.service), self.visitors
        counted = {app: rows[app]["requests"] for app in visitors.requests}
        self.assertEqual(counted, dict(visitors.requests - Counter(open_requests)))
        errors = {app: rows[app]["bytesSent"] / size - 1 for app, size in visitors.received.items()}
        self.assertEqual({app: error for app, error in errors.items() if abs(error) > 0.005}, {})

    def test_requests_and_bytes_are_what_clients_measure_on_every_path(self) -> None:
        service, visitors = self.service, self.visitors
        add_app(service, "handed")
        add_app(service, "proxied", "-s", "handoff", "never", "-s", "compress", "true")
        add_app(service, "cached", "-s", "cache", "1h")
        (files := service.directory / "files").mkdir()
        (files / "index.html").write_text("hi")
        (files / "large.bin").write_bytes(bytes(300_000))
        service.ood("init", "files", "--static", str(files))
        service.ood("start", "files")
        apps = ("handed", "proxied", "cached", "files")
        for app in apps:
            kept, secure = visitors.connect(), visitors.connect(app, "http/1.1")
            for _ in range(30):
                visitors.get(kept, app)
                visitors.get(secure, app)
                visitors.get(visitors.connect(), app, fields="Connection: close\r\n")
            visitors.get_http2(visitors.connect(app, "h2"), [app] * 30)
        shared = visitors.connect()
        for app in apps * 20:  # the first app's worker passes the others' requests on
            visitors.get(shared, app)
        visitors.get_http2(visitors.connect("proxied", "h2"), ("proxied", *apps * 20))
        self.assert_counted()

        visitors.get(visitors.connect(), "files", "/large.bin")
        text = visitors.get(visitors.connect(), "proxied", "/text", "Accept-Encoding: gzip\r\n")
        self.assertIn(b"gzip", text)
        for app in apps[:2]:
            for path, fields in (("/", WEBSOCKET), ("/events", "")):
                visitors.send(sock := visitors.connect(), app, path, fields)
                visitors.read(sock, app, lambda data: data.count(b"x") >= 50_000)
        self.assert_counted(open_requests=apps[:2])

    def test_app_that_handles_tls_and_http2_is_counted(self) -> None:
        add_app(self.service, "own", "--env", "OWN_TLS=1", "-s", "tls", "passthrough")
        self.visitors.get_http2(self.visitors.connect("own", "h2"), ["own"] * 30)
        self.visitors.get(self.visitors.connect("own", "http/1.1"), "own")
        self.assert_counted()

    def test_aborted_download_counts_only_what_has_left(self) -> None:
        add_app(self.service, "handed")
        add_app(self.service, "proxied", "-s", "handoff", "never")
        for app in ("handed", "proxied"):
            with self.visitors.connect() as sock:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
                self.visitors.send(sock, app, "/huge")
                self.visitors.read(sock, app, lambda data: len(data) > 20e6)
            wait_until(lambda: usage(self.service)[app]["requests"] == 1, "the abort")  # noqa: B023
            unread = usage(self.service)[app]["bytesSent"] - self.visitors.received[app]
            self.assertIn(unread, range(KERNEL_BYTES_MAX), (app, unread))

    def test_cpu_time_includes_processes_that_have_ended(self) -> None:
        service = self.service
        add_app(service, "shop")
        service.ood("cron", "add", "shop", "0 4 1 1 *", "node burn.js", "--name", "burn")
        for burn in (
            lambda: self.visitors.get(self.visitors.connect(), "shop", "/burn"),
            lambda: service.ood("run", "shop", "--", "node", "burn.js"),
            lambda: service.ood("cron", "run", "shop", "burn"),
            lambda: (self.visitors.get(self.visitors.connect(), "shop", "/burn"), self.stop_shop()),
        ):
            before = usage(service)["shop"]["cpuSeconds"]
            burn()
            used = usage(service)["shop"]["cpuSeconds"] - before
            self.assertTrue(0.45 < used < 0.9, used)

    def stop_shop(self) -> None:
        self.service.ood("stop", "shop")

    def test_counts_survive_restarts_upgrades_and_renames(self) -> None:
        service, visitors = self.service, self.visitors
        add_app(service, "handed")
        add_app(service, "proxied", "-s", "handoff", "never")

        def visit() -> dict[str, socket.socket]:
            socks = {app: visitors.connect() for app in ("handed", "proxied")}
            for app in [*socks] * 10:
                visitors.get(socks[app], app)
            return socks

        visit()
        service.ood("restart", "handed")
        kept = visit()
        cpu = usage(service)["handed"]["cpuSeconds"]
        api(service, "/renew", method="POST")
        wait_until(lambda: service.log().count("is ready: HTTP") == 2, "the upgrade")
        for app, sock in kept.items():  # the earlier service's proxy process has one of them
            visitors.get(sock, app, "/text")
        wait_until(lambda: usage(service)["proxied"]["requests"] == 21, "its last report")
        self.assert_counted()
        self.assertLess(usage(service)["handed"]["cpuSeconds"], cpu * 1.5)
        visit()
        service.stop()
        service.start()
        visit()
        service.ood("rename", "proxied", "store")
        for counter in (visitors.requests, visitors.received):
            counter["store"] = counter.pop("proxied")
        self.assert_counted()
        row = usage(service)["handed"]
        self.assertTrue(row["memoryBytes"] and row["diskBytes"] and row["servedPercent"] < 100, row)

    def test_limited_token_sees_neither_other_apps_nor_a_deleted_namesake(self) -> None:
        service = self.service
        for name in ("shop", "2027-01"):
            add_app(service, name)
            self.visitors.get(self.visitors.connect(), name)
        service.ood("delete", "shop")
        service.add("shop", service.directory / "shop", "--script", "server.js")
        token = service.json("token", "add", "new", "--app", "shop", "--read-only")["token"]
        seen = api(service, "/usage?csv=true", token)
        self.assertEqual([(row["app"], row["requests"]) for row in seen["apps"]], [("shop", 0)])
        self.assertEqual(len(seen["csv"].splitlines()), 2)
        self.assertEqual(api(service, "/usage?apps=2027-01", token)["error"]["code"], "not_found")
        rows = csv.DictReader(service.ood("usage", "--csv").splitlines())
        self.assertEqual(
            [(row["app"], row["requests"], row["deleted"]) for row in rows],
            [("'2027-01", "1", "no"), ("shop", "1", "yes"), ("shop", "0", "no")],
        )
        self.assertRegex(service.ood("usage", "shop"), r"shop \(deleted\) +1 ")


class RestoreTests(RestoreCase):
    def test_usage_is_restored_on_a_new_server(self) -> None:
        visitors = Visitors(self.old, self.addCleanup)
        for name in ("shop", "gone"):
            self.site(name)
            visitors.get(visitors.connect(), name)
        self.old.ood("delete", "gone")
        self.back_up()
        self.old.stop()
        shutil.rmtree(self.old.directory / "shop")
        new = self.machine()
        new.ood(*self.from_backup(), "--yes")
        visitors.service = new
        visitors.get(visitors.connect(), "shop")
        rows = new.json("usage")["apps"]
        self.assertEqual(
            [(row["app"], row["requests"], bool(row["deleted"])) for row in rows],
            [("gone", 1, True), ("shop", 2, False)],
        )
        self.assertGreater(rows[1]["unrecordedSeconds"], 0)
