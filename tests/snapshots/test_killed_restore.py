"""Kill the service at each file operation while it replaces a site's data.

Each run is a separate process, so that nothing survives the kill.
"""

from __future__ import annotations

import io
import os
import random
import shutil
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from ood.snapshots.copying import regular_files
from ood.system import filecopy, live_copy
from tests.snapshots.support import NEW, Machine
from tests.support.forks import fork_helpers

CHANGES = frozenset(
    {"chmod", "chown", "link", "mkdir", "rename", "replace", "rmdir", "symlink", "unlink", "write"}
)
"""Python functions that change files; these calls are the only distinct kill points."""
KILLS = 4
KILLED = 9


def prepare_for_kills(case: SynchronousTestCase) -> None:
    """Make each run change the same files in the same order, without waiting.

    A file that was written just now is copied twice, so every file counts as new, however slow the
    machine is. Nothing is synced, since a killed process loses no writes.
    """
    case.patch(live_copy, "seconds_since", lambda _: 0)
    case.patch(regular_files, "seconds_since", lambda _: 0)
    case.patch(live_copy, "CHANGING_SECONDS", 1e-6)
    case.patch(os, "fsync", os.fstat)
    case.patch(os, "sync", lambda: None)
    case.patch(filecopy._libc, "syncfs", lambda _: 0)


def _changes_a_file(function: Any) -> bool:
    """Tell system calls from namesakes such as ``str.replace``, whose number depends on caches."""
    return function.__name__ in CHANGES and (
        function.__module__ == "posix" or isinstance(function.__self__, io.IOBase)
    )


def changes(work: Callable[[], None], killed_at: int = 0) -> int:
    """Run ``work`` in a child process and return the number of file changes it made.

    :param killed_at: kill the child just before this change; 0 means never.
    """
    reading, writing = os.pipe()
    pid = os.fork()
    if pid == 0:
        count = 0

        def look(_frame: FrameType, event: str, function: object) -> None:
            nonlocal count
            if event == "c_call" and _changes_a_file(function):
                count += 1
                if count == killed_at:
                    os._exit(KILLED)

        try:
            sys.dont_write_bytecode = True  # an import would count as changes
            sys.setprofile(look)
            work()
            sys.setprofile(None)
            os.write(writing, str(count).encode())
            os._exit(0)
        except BaseException:
            traceback.print_exc()
            os._exit(1)
    os.close(writing)
    with open(reading, encoding="ascii") as pipe:
        told = pipe.read()
    status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    assert status == (KILLED if killed_at else 0), (status, told, killed_at)
    return int(told or killed_at)


def some_moments(count: int) -> list[int]:
    """Return the kill points to try, out of ``count`` changes."""
    return sorted(random.Random(27).sample(all_moments(count), KILLS))


def all_moments(count: int) -> list[int]:
    return list(range(1, count + 1))


def done(work: Coroutine[Any, Any, Any]) -> None:
    """Run a coroutine that completes synchronously."""
    results: list[object] = []
    Deferred.fromCoroutine(work).addBoth(results.append)
    assert len(results) == 1, results
    assert not isinstance(results[0], Failure), results


class KilledTests(SynchronousTestCase):
    moments = staticmethod(some_moments)

    def setUp(self) -> None:
        fork_helpers(self)
        prepare_for_kills(self)
        self.top = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.addCleanup(shutil.rmtree, self.top)
        self.top.chmod(0o711)

    def home(self, number: int) -> Path:
        """Return a copy of the home directory, preserving file owners."""
        home = self.top / f"home-{number}"
        subprocess.run(["cp", "-a", self.top / "home", home], check=True)
        return home

    def test_killed_load_leaves_the_previous_or_the_saved_state(self) -> None:
        """After a restart, the site is entirely in either its previous or its saved state."""
        machine, saved = Machine(self.top / "home"), self.top / "saved"
        machine.make(backup_exclude=("{data}/videos",))
        machine.write(machine.apps / "shop/data/videos/first", "")
        old = machine.state()
        done(machine.sites.save("shop", saved))
        machine.make(release=NEW)
        new = machine.state()

        def load(home: Path) -> None:
            done(Machine(home).sites.load("shop", saved))

        put_back = []
        for change in self.moments(changes(partial(load, self.home(0)))):
            home = self.home(change)
            changes(partial(load, home), change)
            again = Machine(home)
            found = again.state()
            self.assertIn(found, (old, new), f"killed before change {change}")
            put_back.append(found == old)
            for said in again.sites.unreported.troubles():
                live = "restored data is live" if found == old else "previous data is live"
                self.assertIn(live, said.cause)
            self.assertEqual(list(home.glob("copies/.replacing/[!.]*")), [])
            self.assertEqual(os.listdir(home / "databases"), ["shop"])
            self.assertEqual(len(again.sites.list_snapshots("shop")), found == old)
            for undo in again.sites.list_snapshots("shop"):
                done(again.sites.roll_back("shop", [("shop", undo.name)]))
                self.assertEqual(again.state(), new, f"undone after change {change}")
            shutil.rmtree(home)
        self.assertEqual(put_back, sorted(put_back), "once it is done, it stays so")

    def test_killed_creation_is_complete_or_can_be_repeated(self) -> None:
        """A site created from a copy is either complete or can be created again."""
        machine, saved = Machine(self.top / "first"), self.top / "saved"
        machine.make()
        done(machine.sites.save("shop", saved))
        Machine(self.top / "home").make("neighbour")

        def load(home: Path) -> None:
            done(Machine(home).sites.load("shop", saved))

        for change in self.moments(changes(partial(load, self.home(0)))):
            home = self.home(change)
            changes(partial(load, home), change)
            again = Machine(home)
            if "shop" not in again.store.document.apps:
                done(again.sites.load("shop", saved))
            self.assertEqual(again.state(), machine.state(), f"killed before change {change}")
            shutil.rmtree(home)


class EveryKillPointTests(KilledTests):
    moments = staticmethod(all_moments)
