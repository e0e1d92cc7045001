"""The descriptor store, which holds a dead service's workers until the next service starts."""

from __future__ import annotations

import contextlib
import os
import select
import signal
import socket
import subprocess
import sys
import tempfile
from pathlib import Path
from shutil import rmtree
from unittest.mock import patch

from twisted.trial.unittest import SynchronousTestCase

from ood.errors import StartupError
from ood.model.document import App
from ood.procmon.core.join import ProcessStats
from ood.procmon.fdstore import process
from ood.procmon.fdstore.store import FdStore
from ood.procmon.upgrade import UNKNOWN, SavedEndpoint, SavedWorker
from ood.proxy.ipc.messages import Begin
from ood.proxysupervisor import helper
from ood.proxysupervisor.helper import start_helper
from ood.system import processes
from tests.support.ood import PATIENCE_SECONDS

OUTPUT = 1
POLITE = """
import signal, subprocess, sys
signal.signal(signal.SIGUSR2, lambda *_: sys.exit(3))
subprocess.run(["sh", "-c", "sleep 600 >/dev/null & echo $!"], start_new_session=True)
while True:
    signal.pause()
"""


def saved(pid: int, output: int, channel: int) -> SavedWorker:
    """Return a saved worker with one output and one joined process."""
    endpoint = SavedEndpoint(channel, pid, b"", UNKNOWN, (), ProcessStats())
    return SavedWorker(
        name="site",
        app=App(stop_signal="SIGUSR2"),
        mode="guard",
        instance=0,
        number=0,
        serial=1,
        token="token",
        pid=pid,
        started=0.0,
        outputs={OUTPUT: output},
        ipc=None,
        own_port=None,
        endpoints=(endpoint,),
    )


def started() -> FdStore:
    """Start a helper without edges and return its store."""
    launch, store = start_helper()
    launch.close()
    return store


def lose(store: FdStore) -> None:
    """Make a store believe that its service has died."""
    with socket.socket(fileno=os.dup(store.fileno())) as sock:
        sock.shutdown(socket.SHUT_RDWR)


class FdStoreTests(SynchronousTestCase):
    """A real store process, with the test acting as the service."""

    def setUp(self) -> None:
        self.run_directory = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.addCleanup(rmtree, self.run_directory)

    def test_each_new_service_gets_the_channel_and_missed_output(self) -> None:
        """Each new service gets the worker's open channel and the output written in between."""
        reader, writer = os.pipe()
        ours, theirs = socket.socketpair()
        worker = saved(os.getpid(), reader, ours.fileno())
        store = started()
        store.keep(worker)
        store.keep_joining("/run/site.0", (writer, writer))
        store.become_current(self.run_directory)
        os.close(reader)
        ours.close()
        for text in (b"first\n", b"second\n"):
            lose(store)
            os.write(writer, text)
            store, before = started(), store
            left = store.recover_after_crash(self.run_directory)
            self.assertEqual([*left.joining], ["/run/site.0"])
            (worker,) = left.workers
            written = b""
            for descriptor in (worker.unread[OUTPUT], worker.outputs[OUTPUT]):
                os.set_blocking(descriptor, False)
                with contextlib.suppress(BlockingIOError):
                    written += os.read(descriptor, 100)
            self.assertEqual(written, text)
            os.write(worker.endpoints[0].channel, b"hello")
            self.assertEqual(theirs.recv(10), b"hello")
            store.keep(worker)
            store.keep_joining("/run/site.0", left.joining["/run/site.0"])
            store.become_current(self.run_directory)
            os.waitpid(before.pid, 0)  # the old store is done
            for descriptor in (*worker.descriptors(), *worker.unread.values()):
                os.close(descriptor)
        store.forget(worker.token)
        store.end()
        self.assertEqual(theirs.recv(10), b"")
        theirs.close()
        os.close(writer)

    def test_next_is_killed_too(self) -> None:
        """Nothing is lost if the next service dies before it has taken over."""
        reader, writer = os.pipe()
        store = started()
        store.keep(saved(os.getpid(), reader, writer))
        store.become_current(self.run_directory)
        lose(store)
        found = []
        for text in (b"first\n", b"second\n"):
            os.write(writer, text)
            following = started()
            (worker,) = following.recover_after_crash(self.run_directory).workers
            with open(worker.unread[OUTPUT], "rb") as unread:
                found.append(unread.read())
            for descriptor in worker.descriptors():
                os.close(descriptor)
            if len(found) == 2:
                following.become_current(self.run_directory)
            lose(following)
            os.waitpid(following.pid, 0)
            del following
        os.waitpid(store.pid, 0)
        self.assertEqual(found, [b"first\n", b"first\nsecond\n"])
        os.close(reader)
        os.close(writer)

    def test_killed_while_forking(self) -> None:
        """The store outlives a service that dies before it has read the pid of a new edge."""
        reader, writer = os.pipe()
        self.addCleanup(os.close, reader)
        self.addCleanup(os.close, writer)
        self.patch(helper, "run_proxy_process", lambda *_: None)
        for answered in (False, True):
            launch, store = start_helper()
            store.keep(saved(os.getpid(), reader, writer))
            store.become_current(self.run_directory)

            def die(sock: socket.socket, _size: int, answered: bool = answered) -> bytes:
                if answered:
                    select.select([sock], [], [], PATIENCE_SECONDS)
                sock.close()
                return b""

            ours, theirs = socket.socketpair()
            dying = patch.object(socket.socket, "recv", die)
            with ours, theirs, dying, self.assertRaises(StartupError):
                launch(theirs, Begin(1, b"", (0, 0), 100))
            lose(store)
            following = started()
            left = following.recover_after_crash(self.run_directory)
            following.become_current(self.run_directory)
            following.end()
            os.waitpid(store.pid, 0)
            (worker,) = left.workers
            for descriptor in (*worker.descriptors(), *worker.unread.values()):
                os.close(descriptor)

    def test_store_without_workers_exits_and_releases_its_ports(self) -> None:
        store = started()
        with socket.create_server(("127.0.0.1", 0)) as sock:
            store.keep_listening([sock.fileno()])
            port = sock.getsockname()[1]
        store.become_current(self.run_directory)
        lose(store)
        os.waitpid(store.pid, 0)
        with socket.create_server(("127.0.0.1", port)):
            pass

    def test_workers_are_ended_if_no_service_comes(self) -> None:
        """If no service comes, the worker gets its stop signal and its children are ended too."""
        self.patch(process, "ORPHAN_SECONDS", 0.0)
        with subprocess.Popen(
            [sys.executable, "-c", POLITE],
            env={**os.environ, "OOD_TOKEN": "token"},
            stdout=subprocess.PIPE,
            start_new_session=True,
        ) as program:
            self.addCleanup(program.kill)
            assert program.stdout is not None
            child = processes.read(int(program.stdout.readline()))
            assert child is not None
            self.addCleanup(processes.send_signal, [child], signal.SIGKILL)
            ours, theirs = socket.socketpair()
            store = started()
            store.keep(saved(program.pid, program.stdout.fileno(), ours.fileno()))
            store.become_current(self.run_directory)
            ours.close()
            lose(store)
            self.assertEqual(program.wait(PATIENCE_SECONDS), 3)
            self.assertEqual(theirs.recv(10), b"")
            theirs.close()
        os.waitpid(store.pid, 0)
        self.assertFalse(processes.is_alive(child))
