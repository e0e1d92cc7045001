"""The opener gives edges the files that sites need but edges can't open, and no others."""

from __future__ import annotations

import errno
import os
import socket
import tempfile
from functools import partial
from pathlib import Path
from shutil import chown, rmtree
from typing import Any
from unittest import mock

import psutil
from twisted.internet.task import Clock
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.common import userfiles
from ood.net.fdchannel import close_all
from ood.proxy.external.resolver import SocketAddress, start_connecting
from ood.proxy.ipc.opener import (
    OpenerClient,
    OpenKind,
    OpenReplyMessage,
    OpenRequestMessage,
    decode_answer,
    encode,
)
from ood.proxy.static.files import DocumentRoot, UnreadableError
from ood.proxy.tls.upstream import TlsFileReader
from ood.proxysupervisor.opener import server
from ood.proxysupervisor.opener.server import OpenerServer
from tests.support.proxy_privileges import as_proxy_process, forked


class ClosedTestCase(SynchronousTestCase):
    """A directory that only root may enter."""

    def setUp(self) -> None:
        if os.geteuid() != 0:
            raise SkipTest("only root has what others may not open")
        top = Path(tempfile.mkdtemp(prefix="ood-opener-"))
        self.addCleanup(rmtree, top)
        top.chmod(0o755)
        self.home = top / "ann"
        self.home.mkdir(mode=0o750)
        self.open = top / "open"
        self.open.mkdir(mode=0o755)


class EdgeTests(ClosedTestCase):
    """Edge code running with an edge's privileges, against a separate opener process."""

    def opener(self, **openable: str) -> OpenerClient:
        """Start an opener server that allows only ``openable``; return its client."""
        opener_server = OpenerServer()
        opener_server.openable = {kind: {place} for kind, place in openable.items()}  # type: ignore[misc]
        asking = opener_server.admit()

        def serve() -> None:
            asking.close()
            while True:
                for edge, asked in opener_server.wait():
                    if not asked:
                        return  # the test is over
                    opener_server.answer(edge, asked)

        pid = forked(serve)
        opener_server.close()
        self.addCleanup(os.waitpid, pid, 0)
        self.addCleanup(asking.close)
        return OpenerClient(Clock(), asking)

    def site(self, root: Path) -> None:
        (root / "sub").mkdir(parents=True)
        (root / "a.txt").write_text("hello")
        (root / "sub" / "b.txt").write_text("hello")
        (root / "a.txt.gz").write_text("packed")
        (root / "mine.txt").write_text("secret")
        (root / "mine.txt").chmod(0o600)
        (root / ".env").write_text("secret")
        (self.home / "diary.txt").write_text("secret")
        (root / "out.txt").symlink_to(self.home / "diary.txt")

    def check_site(self, root: Path) -> None:
        """Check that world-readable files are served, and nothing else."""
        opener = self.opener(site=str(root))

        def look(path: bytes) -> Any:
            """Return a file's content and encoding, or None for a directory."""
            with DocumentRoot(str(root), partial(opener.open_static_file, str(root))) as found:
                file = found.open(path)
                if file is None:
                    return None
                coding = found.use_precompressed(path, file, [("br", b".br"), ("gzip", b".gz")])
                return file.read(0, 100), coding

        self.assertIsInstance(as_proxy_process(DocumentRoot, str(root)), PermissionError)
        self.assertEqual((b"packed", "gzip"), as_proxy_process(look, b"a.txt"))
        self.assertEqual((b"hello", ""), as_proxy_process(look, b"sub/b.txt"))
        (root / "link").symlink_to("sub")
        self.assertEqual(
            b"sub/b.txt", as_proxy_process(opener.open_static_file, str(root), b"link/b.txt")[1]
        )
        self.assertIsNone(as_proxy_process(look, b""))
        self.assertIsNone(as_proxy_process(look, b"sub"))
        self.assertIsInstance(as_proxy_process(look, b"mine.txt"), UnreadableError)
        for path in (b"gone", b"out.txt", b"../diary.txt", b".env", b"a\0", b"x" * 9000):
            self.assertIsInstance(as_proxy_process(look, path), FileNotFoundError, path)
        found = as_proxy_process(opener.open_static_file, str(self.home), b"diary.txt")
        self.assertIsInstance(found, PermissionError)
        rmtree(root)
        found = as_proxy_process(opener.open_static_file, str(root), b"a.txt")
        self.assertIsInstance(found, NotADirectoryError)

    def test_a_site_below_a_closed_directory(self) -> None:
        """World-readable files are served from a site below a private directory."""
        self.site(self.home / "www")
        self.check_site(self.home / "www")

    def test_a_closed_site(self) -> None:
        """World-readable files are served from a site whose own directory is private."""
        root = self.open / "www"
        self.site(root)
        root.chmod(0o750)
        self.check_site(root)

    def test_a_link_to_a_closed_site(self) -> None:
        """A symlink, which anyone could own, doesn't turn a private directory into a site."""
        self.site(self.home / "www")
        (self.open / "www").symlink_to(self.home / "www")
        opener = self.opener(site=str(self.open / "www"))
        found = as_proxy_process(opener.open_static_file, str(self.open / "www"), b"a.txt")
        self.assertIsInstance(found, NotADirectoryError)

    def test_a_closed_socket(self) -> None:
        """An edge can connect to a private socket only if it is allowed."""
        path, other = self.open / "api.sock", self.open / "other.sock"
        opener = self.opener(socket=str(path))

        def talk(place: Path) -> bool:
            sock = start_connecting(SocketAddress(socket.AF_UNIX, str(place)), opener)
            sock.send(b"hello")
            return sock.getblocking()

        listening = [socket.socket(socket.AF_UNIX) for _ in range(2)]
        for place, sock in zip((path, other), listening, strict=True):
            self.addCleanup(sock.close)
            sock.bind(str(place))
            place.chmod(0o660)
            sock.listen()
            found = as_proxy_process(start_connecting, SocketAddress(socket.AF_UNIX, str(place)))
            self.assertIsInstance(found, PermissionError)
        self.assertIs(False, as_proxy_process(talk, path))
        with listening[0].accept()[0] as accepted:
            self.assertEqual(b"hello", accepted.recv(100))
        self.assertIsInstance(as_proxy_process(talk, other), PermissionError)
        path.unlink()
        self.assertIsInstance(
            as_proxy_process(opener.connect_unix_socket, str(path)), FileNotFoundError
        )

    def test_symlink_of_a_site_cannot_reach_a_socket_of_root(self) -> None:
        """A symlink in a site's directory can't be used to connect to root's socket."""
        site = self.open / "site"
        site.mkdir()
        for place in (self.home / "root.sock", site / "own.sock"):
            sock = socket.socket(socket.AF_UNIX)
            self.addCleanup(sock.close)
            sock.bind(str(place))
            place.chmod(0o600)
            sock.listen()
        link = site / "api.sock"
        link.symlink_to(self.home / "root.sock")
        for path in (site, site / "own.sock"):
            chown(path, "nobody")
        opener = self.opener(socket=str(link))
        self.assertIsInstance(
            as_proxy_process(opener.connect_unix_socket, str(link)), PermissionError
        )
        link.unlink()
        link.symlink_to(site / "own.sock")
        self.assertIsInstance(as_proxy_process(opener.connect_unix_socket, str(link)), int)

    def test_a_closed_key(self) -> None:
        """An allowed TLS file can be read wherever it is; other files can't."""
        for directory in (self.home, self.open):
            key, other = directory / "key.pem", directory / "other.pem"
            for one in (key, other):
                one.write_text("key")
                one.chmod(0o600)
            files = TlsFileReader(self.opener(tls=str(key)))
            self.assertEqual(b"key", as_proxy_process(files.read, str(key)))
            found = as_proxy_process(files.status, str(key))
            self.assertEqual(key.stat().st_mtime_ns, found.st_mtime_ns)
            self.assertIsInstance(as_proxy_process(files.read, str(other)), PermissionError)
            self.assertIsInstance(as_proxy_process(TlsFileReader().read, str(key)), PermissionError)


class ServerTests(ClosedTestCase):
    """The opener server, driven step by step."""

    def setUp(self) -> None:
        super().setUp()
        before = set(psutil.Process().children())
        self.addCleanup(self.reap, before)
        self.server = OpenerServer()
        self.addCleanup(self.server.close)
        self.edge = self.server.admit()
        self.addCleanup(self.edge.close)
        self.key, self.pipe = self.home / "key.pem", self.home / "pipe"
        self.key.write_text("key")
        os.mkfifo(self.pipe)
        self.server.openable = {"tls": {str(self.key), str(self.pipe)}}

    @staticmethod
    def reap(before: set[psutil.Process]) -> None:
        for one in set(psutil.Process().children()) - before:
            os.waitpid(one.pid, 0)

    def turn(self) -> None:
        for asked in self.server.wait():
            self.server.answer(*asked)

    def ask(self, place: Path, kind: OpenKind = "tls") -> int:
        """Send a request and return the answer's errno."""
        self.edge.send(encode(OpenRequestMessage(7, kind, str(place))))
        self.turn()
        data, descriptors, _, _ = socket.recv_fds(self.edge, 100, 1)
        answer = decode_answer(data)
        self.assertEqual((7, not answer.error), (answer.number, bool(descriptors)))
        close_all(descriptors)
        return answer.error

    def test_a_disk_that_hangs(self) -> None:
        """A hung path isn't retried until it responds, and other paths are still served."""
        with (
            mock.patch.object(server, "OPEN_SECONDS", 0.05),
            mock.patch.object(userfiles, "FILE_FLAGS", os.O_CLOEXEC),  # open waits for a writer
        ):
            self.assertEqual(errno.ETIMEDOUT, self.ask(self.pipe))
        with mock.patch.object(server, "OPEN_SECONDS", 60):
            self.assertEqual(0, self.ask(self.key))
            self.assertEqual(errno.ETIMEDOUT, self.ask(self.pipe))
            os.close(os.open(self.pipe, os.O_WRONLY))
            self.turn()
            self.assertEqual(errno.EINVAL, self.ask(self.pipe), "it is no file")

    def test_many_that_hang(self) -> None:
        """With too many hung opens, requests fail at once so that edges don't wait."""
        pipes = [self.home / str(number) for number in range(server.STUCK_MAX)]
        for pipe in pipes:
            os.mkfifo(pipe)
        self.server.openable = {"tls": {*map(str, pipes), str(self.key)}}
        with (
            mock.patch.object(server, "OPEN_SECONDS", 0.05),
            mock.patch.object(userfiles, "FILE_FLAGS", os.O_CLOEXEC),
        ):
            for pipe in pipes:
                self.assertEqual(errno.ETIMEDOUT, self.ask(pipe))
            self.assertEqual(errno.ETIMEDOUT, self.ask(self.key))
        for pipe in pipes:
            os.close(os.open(pipe, os.O_WRONLY))
        with mock.patch.object(server, "OPEN_SECONDS", 60):
            while error := self.ask(self.key):
                self.assertEqual(errno.ETIMEDOUT, error)

    def test_a_helper_that_died(self) -> None:
        """A helper process that died is replaced after one failed request."""
        before = set(psutil.Process().children())
        self.assertEqual(0, self.ask(self.key))
        (one,) = set(psutil.Process().children()) - before
        one.kill()
        one.wait()
        self.assertEqual(errno.EIO, self.ask(self.key))
        self.assertEqual(0, self.ask(self.key))

    def test_what_is_no_request(self) -> None:
        """An edge that sends garbage is disconnected, and others are still served."""
        for data in (b"x", encode([1, "shell", "/bin/sh", b""]), b"\x94" + bytes(20_000)):
            other = self.server.admit()
            other.send(data)
            self.turn()
            self.assertEqual(b"", other.recv(100))
            other.close()
        self.assertEqual(0, self.ask(self.key))
        self.assertEqual(errno.EACCES, self.ask(self.key, "socket"))

    def test_who_does_not_listen(self) -> None:
        """An edge that never reads its answers is dropped without blocking others."""
        greedy = self.server.admit()
        self.addCleanup(greedy.close)
        greedy.setblocking(False)
        with self.assertRaises(ConnectionError):
            while True:
                greedy.send(encode(OpenRequestMessage(1, "tls", "/other")))
                self.turn()
        self.assertEqual(0, self.ask(self.key))


class AnswerTests(SynchronousTestCase):
    """The edge's handling of answers."""

    def setUp(self) -> None:
        self.ours, self.theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.addCleanup(self.ours.close)
        self.addCleanup(self.theirs.close)
        self.opener = OpenerClient(Clock(), self.ours)

    def test_a_late_answer(self) -> None:
        """A late answer to an abandoned request isn't mistaken for the next answer."""
        with open("/dev/null") as late, open("/dev/zero") as due:
            socket.send_fds(self.theirs, [encode(OpenReplyMessage(0))], [late.fileno()])
            socket.send_fds(self.theirs, [encode(OpenReplyMessage(1))], [due.fileno()])
            with open(self.opener.open_tls_file("/key")) as found:
                self.assertEqual(os.fstat(due.fileno()).st_rdev, os.fstat(found.fileno()).st_rdev)

    def test_request_fails_on_timeout_or_without_a_server(self) -> None:
        """A request fails if it times out or the server is gone."""
        with mock.patch("ood.proxy.ipc.opener.ANSWER_SECONDS", 0.01):
            opener = OpenerClient(Clock(), self.ours)
        error = self.assertRaises(TimeoutError, opener.open_tls_file, "/key")
        self.assertTrue(error.strerror)
        self.theirs.close()
        self.assertRaises(OSError, opener.open_tls_file, "/key")
