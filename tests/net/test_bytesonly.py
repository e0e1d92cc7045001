"""Streams on which a site's process sends file descriptors along with its data."""

from __future__ import annotations

import os
import socket

from twisted.trial.unittest import SynchronousTestCase

from ood.net.bytesonly import as_bytes_only, refuse_descriptors


class SiftedTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.ours, self.theirs = socket.socketpair()
        self.addCleanup(self.theirs.close)
        self.reader, self.writer = os.pipe()
        self.addCleanup(os.close, self.reader)

    def test_data_is_read_and_attached_descriptors_are_closed(self) -> None:
        """The data is read, and attached descriptors are closed by ood rather than the kernel."""
        ours = as_bytes_only(self.ours)
        self.addCleanup(ours.close)
        socket.send_fds(self.theirs, [b"some"], [self.writer] * 20)
        os.close(self.writer)
        self.assertEqual(ours.recv(100), b"some")
        self.assertEqual(os.read(self.reader, 1), b"")

    def test_descriptors_are_refused_or_discarded(self) -> None:
        """Descriptors are either refused by the kernel or discarded on receipt."""
        ours = refuse_descriptors(self.ours)
        self.addCleanup(ours.close)
        try:
            socket.send_fds(self.theirs, [b"some"], [self.writer])
        except PermissionError:
            self.theirs.send(b"some")
        os.close(self.writer)
        self.assertEqual(ours.recv(100), b"some")
        self.assertEqual(os.read(self.reader, 1), b"")
