"""Records of releases and data survive a write that fails halfway."""

from __future__ import annotations

import resource
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.releases.files import ReleaseFiles
from ood.errors import ReleaseError
from ood.model.deployment.release import Release
from ood.persistent_files.records import WrittenPathsFile


@contextmanager
def full_disk() -> Iterator[None]:
    """Fail writes after the first bytes of each file."""
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (4, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)


class RecordTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.directory = Path(self.mktemp())
        self.directory.mkdir()

    def test_paths_recorded_earlier_stay(self) -> None:
        kept = WrittenPathsFile(self.directory / "beside.json")
        kept.with_new(["var/pads.db"])
        with self.assertRaises(OSError), full_disk():
            kept.with_new(["uploads"])
        self.assertEqual(kept.with_new(()), ("var/pads.db",))

    def test_failed_record_of_a_release_leaves_nothing_behind(self) -> None:
        """Nothing is left, and the next attempt to copy a release can record it."""
        files = ReleaseFiles(self.directory)
        files.make_parents("shop")
        record = Release(name="20260102-030405-0001", time="", source="/site")
        with self.assertRaises(ReleaseError), full_disk():
            files.write("shop", record)
        self.assertEqual(files.entries("shop"), [])
        files.write("shop", record)
        self.assertEqual(files.read("shop", record.name), record)
