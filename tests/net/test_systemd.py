"""Notifications to systemd, and sockets inherited from it."""

from __future__ import annotations

import fcntl
import itertools
import os
import socket

from twisted.logger import LogLevel, capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from ood.net import systemd
from ood.net.listen import bind, bind_public
from ood.net.systemd import SystemdNotifier, fdstore_name
from tests.support.ports import free_port
from tests.support.systemd import Systemd

LOOPBACK = "127.0.0.1"
PID = 4321


class SupervisorTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.systemd = Systemd()
        self.addCleanup(self.systemd.close)

    def passed(self, *sockets: socket.socket) -> SystemdNotifier:
        """Return a notifier that has inherited duplicates of ``sockets``."""
        # A thread that waits in accept() reserves a number, which /proc doesn't list.
        for first in itertools.count(max(map(int, os.listdir("/proc/self/fd")))):
            copies = [fcntl.fcntl(sock, fcntl.F_DUPFD, first) for sock in sockets]
            if copies == [*range(first, first + len(sockets))]:
                break
            for copy in copies:
                os.close(copy)
        self.patch(systemd, "FIRST_DESCRIPTOR", first)
        self.environ = {
            "PATH": "/bin",
            "NOTIFY_SOCKET": self.systemd.path,
            "LISTEN_PID": str(PID),
            "LISTEN_FDS": str(len(sockets)),
            "LISTEN_FDNAMES": "stored",
        }
        return SystemdNotifier(self.environ, PID)

    def test_variables_of_systemd_are_removed_from_the_environment(self) -> None:
        """systemd's variables are removed from the environment, so children don't inherit them."""
        with bind(LOOPBACK, 0, what="test") as sock:
            self.passed(sock).release_unused()
        self.assertEqual(self.environ, {"PATH": "/bin"})

    def test_readiness_and_shutdown_are_reported(self) -> None:
        """Readiness and shutdown are reported in the sd_notify format."""
        known = SystemdNotifier({"NOTIFY_SOCKET": self.systemd.path}, PID)
        known.ready()
        known.stopping()
        self.assertEqual([self.systemd.hear(), self.systemd.hear()], [["READY=1"], ["STOPPING=1"]])
        known.stopping(300)  # apps have a longer killTimeout than the unit allows for
        self.assertEqual(self.systemd.hear(), ["STOPPING=1", "EXTEND_TIMEOUT_USEC=300000000"])

    def test_nothing_happens_without_systemd(self) -> None:
        """Without systemd, or with variables for another process, nothing happens."""
        alone = SystemdNotifier({"LISTEN_PID": "1", "LISTEN_FDS": "2"}, PID)
        alone.ready()
        with bind(LOOPBACK, 0, what="test") as sock:
            alone.keep(sock)
        self.assertIsNone(alone.take(LOOPBACK, 80))

    def test_warning_is_logged_if_systemd_does_not_listen(self) -> None:
        with capturedLogs() as events:
            SystemdNotifier({"NOTIFY_SOCKET": self.systemd.path + "x"}, PID).ready()
        (event,) = events
        self.assertEqual((event["log_level"], event["state"]), (LogLevel.warn, "READY=1"))

    def test_next_process_reuses_the_stored_sockets(self) -> None:
        """New public sockets go to the descriptor store, and the next process reuses them."""
        known = SystemdNotifier({"NOTIFY_SOCKET": self.systemd.path}, PID)
        before = bind_public(0, what="test", systemd=known)
        names = [fdstore_name(sock) for sock in before]
        for name in names:
            self.assertEqual(self.systemd.hear(), ["FDSTORE=1", f"FDNAME={name}"])
        self.assertEqual(list(self.systemd.kept), names)
        port = before[0].getsockname()[1]
        next_one = self.passed(*before)
        # The port is still bound, so this only succeeds with the inherited sockets.
        after = bind_public(port, what="test", systemd=next_one)
        for sock in before:
            sock.close()
        with socket.create_connection((LOOPBACK, port)):
            pass
        self.assertEqual([sock.getsockname()[1] for sock in after], [port] * len(after))
        self.assertFalse(any(sock.get_inheritable() or sock.getblocking() for sock in after))
        for sock in after:
            sock.close()

    def test_port_moves_to_loopback_while_systemd_still_holds_it(self) -> None:
        port = free_port()
        before = bind_public(port, what="test")
        after = bind_public(port, what="test", systemd=self.passed(*before), loopback=True)
        for sock in (*before, *after):
            self.addCleanup(sock.close)
        self.assertLessEqual({sock.getsockname()[0] for sock in after}, {LOOPBACK, "::1"})
        self.assertEqual(self.systemd.hear(), ["FDSTOREREMOVE=1", f"FDNAME=ood-ipv4-{port}"])
        self.assertEqual(self.systemd.hear(), ["FDSTORE=1", f"FDNAME=ood-ipv4-{port}"])

    def test_unused_inherited_socket_is_closed_and_removed(self) -> None:
        """An unused inherited socket is closed and removed from the descriptor store."""
        with bind(LOOPBACK, 0, what="test") as sock:
            port = sock.getsockname()[1]
            known = self.passed(sock)
            self.assertIsNone(known.take(LOOPBACK, port + 1))
            known.release_unused()
        self.assertEqual(self.systemd.hear(), ["FDSTOREREMOVE=1", f"FDNAME=ood-ipv4-{port}"])
        with socket.socket() as client:
            self.assertNotEqual(client.connect_ex((LOOPBACK, port)), 0)

    def test_inherited_descriptor_that_is_no_listener_is_closed(self) -> None:
        """An inherited descriptor that isn't a listening TCP socket is closed."""
        one, other = socket.socketpair()
        with one, other:
            known = self.passed(one)
            self.assertIsNone(known.take(LOOPBACK, 80))
            self.assertRaises(OSError, os.fstat, systemd.FIRST_DESCRIPTOR)
