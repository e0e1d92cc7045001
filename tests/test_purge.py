"""What the Debian package leaves behind, with its real script in a directory that stands for /."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.common.paths import recovery_key
from ood.model.document import Document, Settings, to_plain

POSTRM = Path(__file__).resolve().parents[1] / "scripts/debian/postrm"


class PurgeTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.root = Path(self.mktemp()).resolve()
        self.home = self.root / "var/lib/ood"
        for path in ("api-token", "apps/shop/data/a.png", "backups/cache/index"):
            self.put(self.home / path)

    def put(self, path: Path, text: str = "") -> Path:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def back_up_to(self, place: str) -> Path:
        document = to_plain(Document(settings=Settings(backup_to=place)))
        self.put(self.home / "config.json", json.dumps(document, indent=2))
        return self.put(recovery_key(self.home, place), "THE-KEY")

    def purge(self) -> str:
        env = {"DPKG_ROOT": str(self.root), "PATH": "/usr/bin:/bin"}
        steps = (["sh", str(POSTRM), step] for step in ("remove", "purge"))
        return "".join(
            subprocess.check_output(step, env=env, text=True, stderr=subprocess.PIPE)
            for step in steps
        )

    def remaining(self) -> list[Path]:
        return sorted(path for path in self.home.rglob("*") if path.is_file())

    def test_recovery_key_stays_and_is_named_with_the_backups(self) -> None:
        key = self.back_up_to("sftp://ann@backup.example/ood")
        output = self.purge()
        self.assertEqual(self.remaining(), [key])
        self.assertIn("backups remain in sftp://ann@backup.example/ood", output)
        self.assertIn(f"keys remain in {key.parent}", output)
        self.assertNotIn("THE-KEY", output)

    def test_backups_inside_the_home_stay(self) -> None:
        key = self.back_up_to("/var/lib/ood/saved")
        config = self.put(self.home / "saved/config")
        self.purge()
        self.assertEqual(self.remaining(), [key, config])

    def test_home_without_backups_is_removed_and_not_said_to_remain(self) -> None:
        self.assertNotIn("remain", self.purge())
        self.assertFalse(self.home.exists())
