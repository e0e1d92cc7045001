"""Interruptible removal of directory trees."""

from pathlib import Path
from threading import Event

from twisted.trial.unittest import SynchronousTestCase

from ood.common.userfiles import remove_tree


class RemovalTests(SynchronousTestCase):
    def test_symlinks_are_removed_without_touching_their_targets(self) -> None:
        top = Path(self.mktemp())
        (top / "tree/inner").mkdir(parents=True)
        (top / "kept").mkdir()
        (top / "kept/file").touch()
        (top / "tree/inner/file").touch()
        (top / "tree/inner/link").symlink_to(top.resolve() / "kept")
        (top / "tree/dangling").symlink_to("nowhere")
        remove_tree(top / "tree", Event())
        self.assertEqual(
            [str(one.relative_to(top)) for one in top.glob("**/*")], ["kept", "kept/file"]
        )

    def test_interrupted_removal_leaves_the_rest(self) -> None:
        ending, top = Event(), Path(self.mktemp())
        (top / "inner").mkdir(parents=True)
        ending.set()
        remove_tree(top, ending)
        self.assertTrue((top / "inner").exists())
