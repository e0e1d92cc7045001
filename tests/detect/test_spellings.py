"""Files of a project are understood however their authors laid them out."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.building import workspaces
from ood.detect.core.project import Project
from tests.detect.support import Tree


class SpellingTests(SynchronousTestCase):
    def test_pnpm_workspace_list_is_read_in_every_spelling(self) -> None:
        """The list may come from Windows, have comments, or be in brackets."""
        for text in (
            "packages:\r\n  - 'apps/*'\r\n  - lib\r\n",
            "packages: # ours\n  - apps/*\n  - lib\n",
            "packages: ['apps/*', lib]\n",
            'packages:\n  [\n    "apps/*", # sites\n    "lib",\n  ]\n',
        ):
            project = Project(Tree({"pnpm-workspace.yaml": text}))
            self.assertEqual(workspaces.patterns(project), ("apps/*", "lib"), text)
