"""What the history of settings keeps, and which values may return unasked."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from twisted.internet.defer import execute
from twisted.trial.unittest import SynchronousTestCase

from ood.control.settings.ordinary_values import is_ordinary_change
from ood.control.settings.recording import CHANGES_KEPT, HISTORY_BYTES_MAX, RecordingStore
from ood.model.document import App
from ood.store.config_file import FileStore
from ood.store.settings_records import SettingsRecords

ORDINARY = [
    ("env.API_BASE", None, "api.example.com"),
    ("env.API_BASE", "https://api.example.com/v1/", "htp:/oops"),
    ("env.TZ", "America/New_York", None),
    ("env.NODE_OPTIONS", "--max-old-space-size=512", "--typo"),
    ("args", ["serve", "--port", "{port}"], ["serv"]),
]
SENSITIVE = [
    ("env.PUBLIC", "true", "false"),
    ("env.PAYMENT_KEY", "old", None),
    ("env.ADMIN_PASSWORD", None, "new"),
    ("env.STRIPE", "sk_live_abc", "new"),
    ("env.MAILER", "hunter2", "new"),
    ("env.MAILER", "smtp://ann:word@mail.example", "new"),
    ("env.SLACK", "https://slack.example/services/T0A1/x9Yz", "new"),
    ("env.API_BASE", "https://api.example/?k=word", "new"),
    ("env.DB_NAME", "shop", "store"),
    ("env.ORDERS", None, "{postgres.url}"),
    ("env.ORDERS", None, "{data}/orders"),
    ("env.ORDERS", "/srv/old", "/srv/new"),
    ("env.ALLOWED_IPS", None, "10.0.0.1"),
    ("args", ["--listen"], ["--listen", "password=new"]),
    ("args", ["--password", "old"], ["--password", "new"]),
]


class HistoryTests(SynchronousTestCase):
    def setUp(self) -> None:
        (home := Path(self.mktemp())).mkdir()
        self.file, self.records = home / "settings/shop", SettingsRecords(home / "settings")
        self.store = RecordingStore(FileStore(home, execute), self.records, "", None)
        self.save()

    def save(self, **settings: Any) -> None:
        self.successResultOf(self.store.update(lambda now: now.with_app("shop", App(**settings))))

    def test_only_ordinary_values_may_return(self) -> None:
        found = [change for change in (*ORDINARY, *SENSITIVE) if is_ordinary_change(*change)]
        self.assertEqual(found, ORDINARY)

    def test_history_is_bounded_in_length_and_size(self) -> None:
        for number in range(CHANGES_KEPT + 1):
            self.save(env={"A": str(number)})
        self.assertEqual(len(self.records.of("shop").changes), CHANGES_KEPT)
        for letter in "abcd":
            self.save(env={"A": letter * (HISTORY_BYTES_MAX // 5)})
        self.assertLess(self.file.stat().st_size, HISTORY_BYTES_MAX)

    def test_value_of_a_release_is_no_change_and_is_restored_by_a_reset(self) -> None:
        self.save(script="a.js", origins={"script": "ood.json"})
        self.save(script="b.js")
        [change] = self.records.of("shop").changes
        self.assertEqual((change.keys, change.before.restoring("script")), (["script"], None))
