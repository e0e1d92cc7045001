"""The mutations for ``scripts/raft-mutations`` still apply to the code."""

from __future__ import annotations

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

import ood.raft.core
from tests.raft.mutations import MUTATIONS

CORE = Path(ood.raft.core.__file__).parent


class MutationTests(SynchronousTestCase):
    def test_every_bug_can_be_planted(self) -> None:
        """The text that a bug replaces occurs exactly once, and the result compiles."""
        for mutation in MUTATIONS:
            text = (CORE / mutation.file).read_text()
            self.assertEqual(text.count(mutation.old), 1, mutation.name)
            compile(text.replace(mutation.old, mutation.new), mutation.file, "exec")

    def test_there_are_enough(self) -> None:
        """At least 25 bugs, with distinct names, cover the whole list."""
        names = [mutation.name for mutation in MUTATIONS]
        self.assertGreaterEqual(len(set(names)), 25)
        self.assertEqual(len(set(names)), len(names))
        numbers = {name[:2] for name in names if name[:2].isdigit()}
        self.assertEqual(numbers, {f"{number:02}" for number in range(1, 28)})
