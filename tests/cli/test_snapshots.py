"""``ood snapshots``, and the progress of a rollback."""

from __future__ import annotations

from msgspec import to_builtins
from treq.testing import StubTreq
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.trial.unittest import SynchronousTestCase

from ood.api.site import Api
from ood.cli.console.text import local_time
from ood.cli.status.storage import storage_details
from ood.common.background import deferred
from ood.common.progress import track_progress
from ood.errors import ConflictError
from ood.model.data.backups import AppBackup
from ood.model.data.snapshots import MANUAL, REPLACED, DataGap, Snapshot
from ood.model.data.storage import AppStorage, SpaceUse
from tests.cli.support import TOKEN, CliCase

APP, RELEASE = "shop.example", "20260102-030405-1a2b"


def snapshot(name: str, **values: object) -> Snapshot:
    return Snapshot(name=name, time="2026-01-02T03:04:05Z", release=RELEASE, size=1, **values)


class ListTests(CliCase):
    def test_list_tells_manual_unfinished_and_incomplete_snapshots(self) -> None:
        self.controller.kept = [
            snapshot("3", in_progress=True),
            snapshot("2", kind=MANUAL),
            snapshot("1", gaps=(DataGap(app=APP, text="its database"),)),
        ]
        listed = self.ood("snapshots", APP).out
        self.assertRegex(listed, r"\n3 .*in progress\n2 .*taken manually.*\n1 .*\(incomplete\)")
        for words in (("copies",), ("snapshots", "list")):
            self.assertEqual(self.ood(*words, APP).out, listed)

    def test_names_stay_whole_on_a_narrow_terminal(self) -> None:
        self.patch_environment("COLUMNS", "80")
        self.controller.kept = [snapshot("20260105-140211-104729", in_progress=True)]
        shown = self.ood("snapshots", APP, terminal=True).out
        self.assertRegex(shown, "20260105-140211-104729 .* in progress")

    def test_app_with_the_name_of_a_subcommand_can_be_listed(self) -> None:
        self.controller.init("take", {"cwd": "/srv/take"})
        for words in (("copies",), ("snapshots", "list")):
            self.assertIn("take has no snapshots", self.ood(*words, "take").out)

    def test_removal_needs_a_confirmation_and_says_what_is_at_stake(self) -> None:
        self.controller.kept = [snapshot("1", kind=REPLACED)]
        refused = self.ood("snapshots", "delete", APP, "1").err
        self.assertIn("exists nowhere else", refused)
        self.assertIn(f"ood snapshots remove {APP} 1 --yes", refused)

    def test_rollback_to_a_release_never_chooses_a_manual_snapshot(self) -> None:
        self.controller.kept = [snapshot("2", kind=MANUAL), snapshot("1", excluded=("cache",))]
        asked = self.ood("rollback", APP, RELEASE, "--data").err
        self.assertIn(" 1 --yes", asked)
        self.assertIn("left unchanged: cache", asked)


class ProgressTests(CliCase):
    """A rollback copies files for 70 seconds, and then fails."""

    def setUp(self) -> None:
        super().setUp()
        self.stub = StubTreq(Api(self.controller, TOKEN, clock=self.clock).root)
        self.controller.rollback = self.rollback

    @deferred
    async def rollback(self, *_: object, overwrite: bool) -> None:
        with track_progress("copying files to their place", total_bytes=700_000_000) as meter:
            while meter.bytes < meter.total_bytes:
                meter.bytes += 10_000_000
                meter.files += 1000
                await deferLater(self.clock, 1)
        raise ConflictError("the disk is full")

    def meanwhile(self, done: Deferred[None]) -> None:
        for _ in range(75):
            self.clock.advance(1)
            self.stub.flush()

    def test_pipe_gets_a_line_every_30_seconds(self) -> None:
        result = self.ood("rollback", APP)
        step, first, second, error = result.err.splitlines()
        self.assertEqual(step, "   0.0 s  copying files to their place")
        self.assertRegex(first, r"30.0 s  copying.*: 290.0 MB of 700.0 MB, 29,000 files, 41s left$")
        self.assertIn("60.0 s", second)
        self.assertEqual((result.status, error), (1, "ood: the disk is full"))

    def test_narrow_terminal_cuts_the_text_and_keeps_the_figures(self) -> None:
        self.patch_environment("COLUMNS", "73")
        shown = self.ood("rollback", APP, terminal=True).err
        self.assertIn("copying files: 290.0 MB of 700.0 MB, 29,000 files, 41s left … 30 s", shown)

    def test_json_gets_no_progress(self) -> None:
        self.assertNotIn("copying", self.ood("rollback", APP, "--json").err)


class StatusTests(SynchronousTestCase):
    def test_old_figures_and_a_failed_backup_say_so(self) -> None:
        time = "2026-01-02T03:00:00Z"
        storage = AppStorage(
            uses=(SpaceUse(kind="data", bytes=3_000_000, largest={"uploads": 2_000_000}),),
            measured=time,
            measuring=True,
            backup=AppBackup(state="failed", good=time),
        )
        facts = dict(storage_details(to_builtins(storage), local_time("2026-01-02T05:00:00Z")))
        self.assertIn("2h 0m ago; the last attempt failed", facts["backup"])
        self.assertIn("3.0 MB  as of 2h 0m ago, being measured again", facts["disk"])
        self.assertIn("uploads 2.0 MB", facts["  data"])
