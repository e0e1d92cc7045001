"""The web interface lists and undoes changes of settings."""

from __future__ import annotations

from tests.integration.web.test_remedies import CheckedCase


class SettingsHistoryTests(CheckedCase):
    def test_changes_of_an_app_and_of_the_server_are_undone(self) -> None:
        variables = {"env.API_BASE": "https://api.example.com/v1", "env.PAYMENT_KEY": "k-123456"}
        for path, page, changes in (
            ("/apps/shop", "#/apps/shop/changes", variables),
            ("/settings", "#/changes", {"backupDaily": 3}),
        ):
            self.api(path, "PATCH", changes)
            self.show(page)
            self.button(f"Undo the change of {', '.join(changes)}").click()
            self.button("Undo", self.dialog()).click()
            self.row("→ not set").wait_for()
            self.assertNotIn("k-123456", self.page.content())
            self.check_view()
