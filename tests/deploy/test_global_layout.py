"""The symlinks by which an app from npm finds its hoisted dependencies."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.releases.global_layout import LINK
from ood.system.command import NodeRuntime

MANIFESTS = {
    ".": {"ood": {"app": "wiki"}},
    "node_modules/wiki": {"dependencies": dict.fromkeys(("@wiki/ui", "ms", "absent"), "*")},
    "node_modules/@wiki/ui": "hoisted",
    "node_modules/ms": "hoisted",
    "node_modules/wiki/node_modules/ms": "nested",
}


class LayoutTests(SynchronousTestCase):
    def test_hoisted_dependencies_appear_beside_nested_ones_also_after_a_move(self) -> None:
        top = Path(self.mktemp())
        for directory, manifest in MANIFESTS.items():
            (top / directory).mkdir(parents=True)
            (top / directory / "package.json").write_text(json.dumps(manifest))
        for _ in ("installed", "reused"):
            subprocess.run((NodeRuntime().node(), "-e", LINK), cwd=top, check=True)
        nested = top.rename(self.mktemp()) / "node_modules/wiki/node_modules"
        self.assertEqual((nested / "@wiki/ui/package.json").read_text(), '"hoisted"')
        self.assertEqual((nested / "ms/package.json").read_text(), '"nested"')
        self.assertFalse((nested / "absent").is_symlink())
