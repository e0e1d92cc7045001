"""What edges inherit from the helper process that forks them."""

from __future__ import annotations

import os
import re
import secrets
import subprocess
import sys
from pathlib import Path
from socket import AF_UNIX, SOCK_SEQPACKET, socketpair

from msgspec.structs import replace
from psutil import Process
from twisted.trial.unittest import SynchronousTestCase

from ood.errors import StartupError
from ood.proxy.ipc.messages import Begin
from ood.proxysupervisor import helper
from ood.proxysupervisor.helper import ForkServer, start_helper
from tests.procmon.test_fdstore import saved

BEGIN = Begin(1, b"", (0, 0), 100)
NO_MORE_IMPORTS = """
import sys
from ood.proxysupervisor.helper import start_helper
from socket import socketpair
from ood.proxy.ipc.messages import Begin

_, store = start_helper()
store.end()
sys.meta_path.clear()
launch, store = start_helper()
ours, theirs = socketpair()
with theirs:
    kill = launch(theirs, Begin(1, b"", (0, 0), 100))
said = ours.recv(100)
kill()
launch.close()
store.end()
sys.exit(not said)
"""


def writable_memory(pid: int) -> bytes:
    maps = Path(f"/proc/{pid}/maps").read_text()
    with open(f"/proc/{pid}/mem", "rb", buffering=0) as file:
        found = []
        for begin, end in re.findall(r"^(\w+)-(\w+) rw", maps, re.MULTILINE):
            file.seek(int(begin, 16))
            found.append(file.read(int(end, 16) - int(begin, 16)))
    return b"".join(found)


class LateAnswerTests(SynchronousTestCase):
    def test_late_answer_is_not_taken_for_the_next_one(self) -> None:
        """An answer that comes after its timeout isn't taken for the next one."""
        self.patch(helper, "ANSWER_SECONDS", 0.001)
        ours, theirs = socketpair(AF_UNIX, SOCK_SEQPACKET)
        with ours, theirs, subprocess.Popen(["cat"], stdin=subprocess.PIPE) as edge:
            launch = ForkServer(ours)
            self.assertRaises(StartupError, launch, theirs, BEGIN)
            theirs.send(b"0")
            theirs.send(b"%d" % edge.pid)
            launch(theirs, BEGIN)()
            self.assertEqual(-9, edge.wait())


class HelperTests(SynchronousTestCase):
    def test_edge_inherits_no_descriptors_or_tokens_of_workers(self) -> None:
        """An edge inherits neither the helper's stored descriptors nor workers' tokens."""
        score = Path(self.mktemp())
        score.write_text("5")
        self.patch(helper, "OOM_SCORE", score)  # the real one may be read-only
        reader, writer = os.pipe()
        launch, store = start_helper()
        token = secrets.token_hex()  # after the fork, or the helper would have it
        ours, theirs = socketpair()
        with ours, theirs:
            store.keep(replace(saved(os.getpid(), reader, writer), token=token))
            kill = launch(theirs, BEGIN)
            self.addCleanup(store.end)
            self.addCleanup(launch.close)
            self.addCleanup(kill)
            self.assertTrue(ours.recv(100), "it has started")
            self.assertEqual(score.read_text(), "5", "the kernel may kill it as before")
            (edge,) = Process(store.pid).children()
            pipe = os.readlink(f"/proc/self/fd/{reader}")
            kept, had = (
                [os.readlink(one) for one in Path(f"/proc/{pid}/fd").iterdir()]
                for pid in (store.pid, edge.pid)
            )
            self.assertIn(pipe, kept)
            self.assertNotIn(pipe, had)
            self.assertFalse(token.encode() in writable_memory(edge.pid), "the token")
        os.close(reader)
        os.close(writer)

    def test_edge_needs_no_imports_beyond_those_of_the_helper(self) -> None:
        """An edge needs no imports beyond the helper's, which all edges share."""
        subprocess.run([sys.executable, "-c", NO_MORE_IMPORTS], check=True)
