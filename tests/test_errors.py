"""The structure of errors, and the masking of logins in them."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.connection.access import ApiError
from ood.errors import OodError, Remedy, mask_credentials, with_remedies


class RemedyTests(SynchronousTestCase):
    def setUp(self) -> None:
        remedies = (Remedy("start it", "ood start APP"), "wait; then try again")
        self.error = OodError("it failed", remedies).with_details("nothing was changed")

    def test_hint_has_details_and_remedies_in_one_line(self) -> None:
        hint = "nothing was changed; start it: ood start APP; wait; then try again"
        self.assertEqual(self.error.json_fields()["hint"], hint)

    def test_second_command_in_one_line_is_set_off_from_the_first(self) -> None:
        remedies = (Remedy("", "ood report APP"), Remedy("", "ood why APP"))
        line = "It fails: ood report APP; ood why APP"
        self.assertEqual(with_remedies("It fails.", remedies), line)

    def test_client_gets_the_same_details_and_remedies(self) -> None:
        fields = self.error.json_fields()
        self.assertEqual(ApiError(fields).json_fields(), fields)

    def test_hint_without_remedies_is_one_remedy(self) -> None:
        error = ApiError({"code": "failed", "message": "it failed", "hint": "this; or that"})
        self.assertEqual(error.remedies, (Remedy("this; or that"),))

    def test_added_details_and_remedies_are_masked(self) -> None:
        url = "https://ann:secret@host/x"
        self.error.with_details(url).add_remedies(Remedy(url, f"curl {url}"))
        self.assertNotIn("secret", str(self.error.json_fields()))

    def test_app_is_named_in_commands_but_not_in_quoted_text(self) -> None:
        quoted = "'ood start APP'"
        error = OodError(quoted, Remedy(quoted, f"ood config -a APP -s x {quoted}"))
        error.name_app("shop")
        self.assertEqual(error.message, quoted)
        self.assertEqual(error.remedies, (Remedy(quoted, f"ood config -a shop -s x {quoted}"),))


class LoginTests(SynchronousTestCase):
    def test_passwords_are_masked_and_users_only_with_http(self) -> None:
        for text, shown in (
            ("postgres://ann:p@s:s@db:5432/x", "postgres://ann:***@db:5432/x"),
            ("redis://:secret@db", "redis://:***@db"),
            ("ssh://git@host:22/x", "ssh://git@host:22/x"),
            ("at https://a@b@host:8443/x", "at https://***@host:8443/x"),
        ):
            self.assertEqual(mask_credentials(text), shown)

    def test_longest_line_of_a_log_can_be_masked(self) -> None:
        """In quadratic time, each of these would take half an hour."""
        word = "ab12" * (1 << 18)
        for text in (f"ann@example.org {word}", f"ann@example.org db://{word}"):
            self.assertEqual(mask_credentials(text), text)
