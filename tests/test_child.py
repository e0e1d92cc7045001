"""Work in a child process."""

from __future__ import annotations

import importlib
from contextlib import closing
from functools import partial
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.system.programs.child import Child
from ood.system.programs.offloading import run_in

HAS_TWISTED = "'twisted' in __import__('sys').modules"


class ChildTests(SynchronousTestCase):
    def test_method_reaches_the_child_without_twisted(self) -> None:
        importlib.import_module("twisted.persisted.styles")  # as twistd does
        with closing(Child()) as child:
            self.assertTrue(run_in(child, Path("/").exists))
            self.assertFalse(run_in(child, partial(eval, HAS_TWISTED)))
