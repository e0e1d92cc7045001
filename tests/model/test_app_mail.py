"""The mail server that an app gets, and the variables that are proposed for it."""

from __future__ import annotations

from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from ood.detect.variables.mail import mail_variables
from ood.errors import InvalidError
from ood.model.app_mail import mail_placeholders, mail_steps, with_mail
from ood.model.apps.recipes import AppliedRecipe
from ood.model.document import App, Settings
from ood.model.schema import APP_KEYS, changed_settings
from ood.model.schema.settings import effective_settings
from ood.model.values.placeholders import with_logins
from ood.model.variable_table import VariableRow

PASSWORD = "p@ss {smtp.user}{literal:url}"
SMTP = {"host": "smtp.example", "user": "ann@example.org", "password": PASSWORD}
SETTINGS = changed_settings(Settings(), {"smtp": SMTP, "mailFrom": "news@example.org"})
ENV = {"URL": "{smtp.url}", "PASS": "{smtp.password}", "FROM": "Shop <{smtp.from}>"}


def environment(app, settings=SETTINGS):
    app = with_mail(app, settings)
    return with_logins(app.env, mail_placeholders(app))


class PlaceholderTests(SynchronousTestCase):
    def test_app_with_mail_gets_the_login_as_it_was_typed(self) -> None:
        url = (
            "smtp://ann%40example.org:p%40ss%20%7Bsmtp.user%7D%7Bliteral%3Aurl%7D@smtp.example:587"
        )
        self.assertEqual(
            environment(App(mail=True, env=ENV)),
            {"URL": f"{url}?requireTLS=true", "PASS": PASSWORD, "FROM": "Shop <news@example.org>"},
        )

    def test_other_apps_and_clones_get_nothing(self) -> None:
        for app in (App(), App(smtp=SETTINGS.smtp), App(mail=True, clone_of="shop")):
            self.assertEqual(environment(replace(app, env=ENV)), {})

    def test_only_administrators_can_set_mail(self) -> None:
        for key in map(APP_KEYS.get, ("mail", "smtp", "mailFrom")):
            self.assertFalse(key.in_project or key.for_developers)

    def test_own_server_without_a_login_gets_none_of_the_default_one(self) -> None:
        own = APP_KEYS["smtp"].kind.parse({"host": "::1", "port": 465})
        app = App(mail=True, smtp=own, mail_from="a@b.example", env=ENV)
        self.assertEqual(
            environment(app), {"URL": "smtps://[::1]:465", "FROM": "Shop <a@b.example>"}
        )

    def test_recipes_variables_apply_only_with_mail_and_yield_to_the_administrators(self) -> None:
        mail = {"VERIFY": "true", "FROM": "{smtp.from}"}
        recipe = AppliedRecipe(title="Blog", env={"VERIFY": "false"}, mail=mail)
        app = App(mail=True, recipe=recipe, env={"VERIFY": "false", "FROM": "mine"})
        self.assertEqual(environment(app), {"VERIFY": "true", "FROM": "mine"})
        self.assertEqual(environment(app, Settings()), app.env)
        self.assertEqual(environment(replace(app, mail=False)), app.env)

    def test_masked_password_is_kept_only_for_the_same_server(self) -> None:
        shown = effective_settings(SETTINGS, root=True)["smtp"]
        self.assertEqual(shown["password"], "***")
        self.assertEqual(changed_settings(SETTINGS, {"smtp": shown}), SETTINGS)
        other = {"smtp": {**shown, "host": "other.example"}}
        self.assertRaises(InvalidError, changed_settings, SETTINGS, other)

    def test_missing_server_and_closed_port_are_steps(self) -> None:
        def codes(settings, *outgoing):
            app = with_mail(App(mail=True, confine=True, allow_outgoing=outgoing), settings)
            return [step.code for step in mail_steps("shop", app)]

        self.assertEqual(codes(Settings()), ["no_mail_server"])
        self.assertEqual(codes(SETTINGS, "443"), ["mail_blocked"])
        self.assertEqual(codes(SETTINGS, "443", "587") + codes(SETTINGS), [])


class ProposalTests(SynchronousTestCase):
    def test_variables_are_matched_by_name_and_example(self) -> None:
        for given, expected in (
            (
                "SMTP_HOST SMTP_PORT SMTP_USER SMTP_PASS EMAIL_FROM PORT",
                "host port user password from -",
            ),
            ("EMAIL_SERVER_HOST EMAIL_SERVER_PASSWORD ADMIN_EMAIL_PASSWORD", "host password -"),
            ("EMAIL_SERVER MAIL_URL=smtp://a EMAIL_URL MAIL_HOST=https://api", "url url - -"),
            ("EMAIL_USER EMAIL_PASS EMAIL_FROM", "- - -"),  # the code names its own provider
            ("NEXT_PUBLIC_SMTP_URL VITE_SMTP_HOST", "- -"),
        ):
            pairs = [word.partition("=")[::2] for word in given.split()]
            found = mail_variables(VariableRow(name=a, example=b, evidence="") for a, b in pairs)
            parts = [found.get(name, "{smtp.-}")[6:-1] for name, _ in pairs]
            self.assertEqual(" ".join(parts), expected)
