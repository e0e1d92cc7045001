"""Exports and plans, from the YAML text to the steps, without a service."""

from __future__ import annotations

import dataclasses
import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import yaml
from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from ood.cli.server_file.yaml_file import YamlFile
from ood.common.paths import UPLOADS_DIRECTORY
from ood.control.server_file.export import export_server
from ood.control.server_file.planner import Planner
from ood.control.server_file.state import AppState, ServerState, stored_values
from ood.deploy.core.releases import is_from_source
from ood.errors import InvalidError, OodError
from ood.events.action_log import ITSELF
from ood.model.deployment.release import Release
from ood.model.http.passwords import make_hash, verify
from ood.model.schema import check_document
from ood.model.secret_values import new_secret_value
from ood.model.server_file import ServerPlan
from ood.model.settings_history import RecordedChange, SettingsRecord, SettingValues, as_json
from ood.recipes.shipped import catalog
from tests.control.test_recipes import created

SECRET = "swordfish"
HASH = make_hash(SECRET.encode(), b"0123456789abcdef")
SHOP = {"source": "https://git.example/shop.git", "port": 4001, "release": "20260101-000000-0000"}


def server(shop: dict[str, Any] | None = None, **document: Any) -> ServerState:
    """Return a server whose settings all came from a file."""
    apps = {} if shop is None else {"shop": SHOP | shop}
    checked = check_document({"apps": apps, **document})
    return ServerState(
        document=checked,
        apps={
            name: AppState(app, record=SettingsRecord(declared=stored_values(app)))
            for name, app in checked.apps.items()
        },
        engines={"postgres": SimpleNamespace(name="postgres", port=5432, schemes=["postgres"])},
        at_next_start=[],
        port_is_free=lambda _: True,
        declared=stored_values(checked.settings),
        runs_here=lambda _: True,
    )


class FileCase(SynchronousTestCase):
    def plan(self, state: ServerState, text: str, **variables: str) -> ServerPlan:
        path = Path(self.mktemp()).absolute()
        path.write_bytes(text.encode())
        file = YamlFile(str(path), variables)
        try:
            return Planner(state).plan(file.content)
        except InvalidError as error:
            raise file.error(error.faults) from None

    def bodies(self, shop: dict[str, Any], text: str, **variables: str) -> list[Any]:
        plan = self.plan(server(shop), f"apps: {{shop: {{{text}}}}}", **variables)
        return [step.body for step in plan.steps]

    def error(self, state: ServerState, text: str, **variables: str) -> str:
        return str(self.assertRaises(OodError, self.plan, state, text, **variables))


class SecretTests(FileCase):
    def setUp(self) -> None:
        smtp = {"host": "mail.example", "user": "me", "password": SECRET, "port": 2525}
        notify = [
            {"webhook": f"https://a.example/{SECRET}"},
            {"email": "a@b.example", "smtp": smtp},
        ]
        self.server = server(
            {
                "source": f"https://{SECRET}@git.example/shop.git",
                "env": {"COLOUR": SECRET, "LEVEL": "info"},
                "args": ["-p", SECRET],
                "basicAuth": {"ann": HASH},
                "buildCommand": f"X={SECRET} npm run build",
                "requestHeaders": {"X-A": SECRET},
                "cronJobs": {"a": {"schedule": "daily", "command": f"./a.sh {SECRET}"}},
                "backgroundWorkers": {"b": "npm run mailer"},
            },
            settings={"notify": notify, "nodeMirror": f"https://a:{SECRET}@b.example/"},
        )
        self.export = yaml.safe_dump(export_server(self.server).file)

    def test_export_and_difference_show_none_whatever_its_name(self) -> None:
        plan = self.plan(self.server, "{settings: {}, apps: {shop: {source: /srv/a}}}")
        for text in (self.export, str(plan.differences)):
            self.assertNotRegex(text, f"{SECRET}|scrypt")
            self.assertRegex(text, "(?s)npm run mailer.*a@b.example|a@b.example.*npm run mailer")

    def test_unset_and_empty_references_keep_values_but_create_none(self) -> None:
        self.assertEqual(self.plan(self.server, self.export, SHOP_ENV_COLOUR="").steps, [])
        self.assertIn("SHOP_ARGS is unset", self.error(server({}), self.export))

    def test_unset_reference_does_not_take_the_secret_of_another_item(self) -> None:
        text = "settings: {notify: [{webhook: {fromEnv: OTHER}}]}"
        self.assertIn("can't change without OTHER", self.error(self.server, text))

    def test_unset_reference_does_not_send_a_token_elsewhere(self) -> None:
        options = {"pdns_server": "https://a.example", "auth_token": SECRET}
        settings = {"acmeDnsProvider": "powerdns", "acmeDnsOptions": options}
        shop = {"forgeUrl": "https://b.example", "forgeToken": SECRET}
        state = server(shop, settings=settings)
        text = json.dumps({"settings": settings, "apps": {"shop": shop}})
        text = text.replace(f'"{SECRET}"', "{fromEnv: A}")
        self.assertEqual(self.plan(state, text).steps, [])
        for change in (("//a.", "//c."), ("//b.", "//c."), ("powerdns", "cloudflare")):
            self.assertIn("can't change without A", self.error(state, text.replace(*change)))
        self.assertTrue(self.plan(state, text.replace("//a.", "//c."), A=SECRET).steps)

    def test_unset_reference_lets_a_source_change_only_on_the_same_git_server(self) -> None:
        state = server({"forgeToken": SECRET})
        text = "apps: {shop: {source: 'https://git.example/new.git', forgeToken: {fromEnv: A}}}"
        self.assertTrue(self.plan(state, text).steps)
        self.assertIn("can't change without A", self.error(state, text.replace("//git", "//c")))

    def test_difference_shows_typed_values_unless_they_are_evidently_secret(self) -> None:
        text = "apps: {shop: {env: {A: blue, B: {fromEnv: B}, API_KEY: red}}}"
        differences = self.plan(server({}), text, B="green").differences
        self.assertEqual([each.new for each in differences], ["blue", "(hidden)", "(hidden)"])

    def test_errors_quote_none(self) -> None:
        for line in (
            *(f'env: {{A: "{SECRET}', f"env: [A={SECRET}]", f"env: {{A={SECRET}: b}}"),
            *(f"env: {{A: *{SECRET}}}", f"env: {{A: !{SECRET} }}", f"env: {{A: [{SECRET}]}}"),
            *("instances: {fromEnv: A}", f"basicAuth: {{ann: {SECRET}}}", f"source: {SECRET}"),
            *(f"databases: ['postgres://a:{SECRET}@b/c']", f"env: {{A: b,{SECRET}}}"),
        ):
            message = self.error(self.server, f"apps:\n  shop:\n    {line}", A=SECRET)
            self.assertIn("line 3", message)
            self.assertNotIn(SECRET, message)

    def test_password_is_compared_with_its_hash(self) -> None:
        shop, text = {"basicAuth": {"ann": HASH}}, "basicAuth: {ann: {fromEnv: A}}"
        self.assertEqual(self.bodies(shop, text, A=SECRET) + self.bodies(shop, text, A=HASH), [])
        self.assertTrue(verify(self.bodies(shop, text, A="new")[0]["basicAuth.ann"], b"new"))


class PlanTests(FileCase):
    def test_values_count_as_written(self) -> None:
        words = ["no", "on", "010", "1.10", "12:30", "true", "1e3", "0x1F", "2026-01-01", "7", "-0"]
        lines = [f"  V{index}: {word}" for index, word in enumerate(words)]
        app = "apps: {shop: {env: {<<: *env}, node: 22.10, compress: yes}}"
        (step,) = self.plan(server({}), "\r\n".join(["\ufeffx-env: &env", *lines, app])).steps
        self.assertEqual([*step.body.values()], [*words, "22.10", True])

    def test_all_mistakes_are_listed_with_their_lines(self) -> None:
        for first, second, expected in (
            ("instance: 2", "port: x", "line 3: .*mean instances.*line 4: apps.shop.port"),
            ("port: 1", "port: 2", "line 4: apps.shop.port: is given twice"),
            ("ref:", "node: ${NODE}", "line 3: .*no value.*line 4: .*fromEnv"),
            ("spare: 1", "routes: {/a: api}", "line 4: .*no app api"),
            ("prebuilt: true", "source: /a.git", "line 4: .*can't be prebuilt"),
            ("spare: 1", "args: &a [*a]", "line 4: is nested"),
        ):
            text = f"apps:\n  shop:\n    {first}\n    {second}"
            self.assertRegex(self.error(server({}), text), expected)

    def test_port_is_chosen_in_advance_only_if_the_file_claims_another(self) -> None:
        text = "apps: {blog: {source: /a.git}, shop: {port: 4001}}"
        self.assertNotIn("port", self.plan(server({}), text).steps[0].body["config"])
        plan = self.plan(server({}), text.replace("4001", "4002"))
        self.assertIn("port", plan.steps[0].body["config"])

    def test_new_access_rule_precedes_a_deployment_and_a_dropped_one_follows_it(self) -> None:
        bodies = self.bodies({"basicAuth": {"ann": HASH}}, "source: /a.git, allow: 192.0.2.1")
        self.assertEqual(
            [next(iter(body)) for body in bodies], ["allow", "source", "basicAuth.ann"]
        )

    def test_release_of_another_version_is_from_the_same_source(self) -> None:
        self.assertTrue(is_from_source("https://a.example/b v2", "git+https://a.example/b"))
        self.assertTrue(is_from_source("npm:@a/b@2.0.0", "npm:@a/b@next"))
        self.assertFalse(is_from_source("/srv/shop2", "/srv/shop"))

    def test_other_spellings_are_no_drift(self) -> None:
        shop = {"domains": ["a.example"], "killTimeout": 60000, "headers": {"X-A": "1"}}
        text = "domains: A.example, killTimeout: 1m, headers: {x-a: 1}, instances: 1"
        self.assertEqual(self.bodies(shop, text), [])

    def test_omitted_setting_is_reset_unless_ood_chose_it_or_data_depends_on_it(self) -> None:
        shop = {
            "env": {"OWN": "1", "SEEN": "1", "KEY": new_secret_value("KEY")},
            "origins": {"env.SEEN": "found"},
            "user": "ood-shop",
            "shared": ["a/", "b/"],
            "private": True,
            "overlap": False,
            "instances": 2,
            "previewBranches": ["*"],
        }
        self.assertEqual(self.bodies(shop, "shared: [a]"), [{"instances": None, "env.OWN": None}])

    def test_omitted_retention_stays(self) -> None:
        settings = dict.fromkeys(("backupDaily", "backupWeekly", "backupMonthly"), 30)
        shop = {"snapshotsKept": 9, "previewDays": 30, "previewSize": 9 << 30}
        plan = self.plan(server(shop, settings=settings), "{settings: {}, apps: {shop: {}}}")
        self.assertEqual(plan.steps, [])

    def test_recipes_are_exported_by_name_and_keep_their_protection(self) -> None:
        for name in catalog():
            shop = as_json(replace(created(f"app:{name}", None).app, private=False))
            file = export_server(server(shop)).file
            self.assertEqual(file["apps"]["shop"]["source"], f"app:{name}")
            self.assertNotIn("fromEnv", str(file))
            create, *_, publish = self.plan(server(), json.dumps(file)).steps
            self.assertEqual(
                (create.body["config"].get("private"), publish.action), (None, "publish")
            )
            protected = shop | {"basicAuth": {"ann": HASH}}
            self.assertEqual(self.bodies(protected, f"source: 'app:{name}'"), [])

    def test_domain_is_freed_before_another_app_takes_it(self) -> None:
        text = "apps: {new: {source: /srv/new, domains: [a.example]}, shop: {}}"
        steps = self.plan(server({"domains": ["a.example"]}), text).steps
        self.assertEqual([step.app for step in steps], ["shop", "new"])

    def test_uploaded_app_has_no_source_and_keeps_its_release(self) -> None:
        state = server({"source": f"/var/lib/ood/{UPLOADS_DIRECTORY}/0a/shop.tgz"})
        text = json.dumps(export_server(state).file)
        self.assertEqual(self.plan(state, text).steps, [])
        self.assertIn("needs a source", self.error(server(), text))


class PastTests(FileCase):
    """Servers to which no file has been applied, or only by an earlier ood."""

    def server(self, shop: dict[str, Any], **known: Any) -> ServerState:
        state = server(
            shop, settings={"buildTimeout": 60000}, services=[{"host": "127.0.0.1", "port": 4100}]
        )
        apps = {"shop": AppState(state.document.apps["shop"], **known)}
        return dataclasses.replace(state, apps=apps, declared={})

    def test_short_file_removes_nothing(self) -> None:
        shop = {"env": {"A": "1"}, "basicAuth": {"ann": HASH}, "deny": ["192.0.2.1"], "ref": "v1"}
        text = "{settings: {}, services: [], apps: {shop: {deny: []}}}"
        plan = self.plan(self.server(shop), text)
        self.assertEqual((plan.steps, plan.running), ([], {"shop": False}))

    def test_new_token_in_the_source_fetches_no_code(self) -> None:
        text = "apps: {shop: {source: 'https://new@git.example/shop.git'}}"
        (step,) = self.plan(self.server({"ref": "a" * 40}), text).steps
        self.assertEqual((step.action, [*step.body]), ("configure", ["source"]))

    def test_archive_without_a_recorded_hash_is_new_if_it_is_younger_than_its_release(self) -> None:
        (path := Path(self.mktemp()).absolute()).touch()
        for year, count in ((2000, 1), (2200, 0)):
            release = Release(name=f"{year}0101-000000-0000", time="", source=str(path))
            state = self.server({"source": str(path)}, releases=[release])
            plan = self.plan(state, f"apps: {{shop: {{source: {path}}}}}")
            self.assertEqual(len(plan.steps), count)

    def test_archive_that_the_app_has_left_is_new_only_if_it_has_changed_since(self) -> None:
        (path := Path(self.mktemp()).absolute()).touch()
        before, after = (SettingValues({"source": str(each)}) for each in (path, SHOP["source"]))
        for year, count in ((2000, 1), (2200, 0)):
            change = RecordedChange("0", before, after, f"{year}-01-01T00:00:00Z", ITSELF, "")
            declared = {"source": str(path), "archive": "from before a deployment by hand"}
            state = self.server({}, record=SettingsRecord(changes=(change,), declared=declared))
            plan = self.plan(state, f"apps: {{shop: {{source: {path}}}}}")
            self.assertEqual(len(plan.steps), count)

    def test_branch_that_a_deployment_has_unset_since_the_export_fetches_no_code(self) -> None:
        before = SettingValues({"ref": "main"})
        change = RecordedChange("0", before, SettingValues(), "", ITSELF, "")
        state = self.server({}, record=SettingsRecord(changes=(change,)))
        for ref, count in (("main", 0), ("develop", 1)):
            self.assertEqual(len(self.plan(state, f"apps: {{shop: {{ref: {ref}}}}}").steps), count)

    def test_any_record_of_a_learned_path_keeps_it_out_of_the_export(self) -> None:
        shop = {"shared": ["files", "public/files/"]}
        before, after = SettingValues({"shared": ["files"]}), SettingValues(shop)
        change = RecordedChange("0", before, after, "", ITSELF, "")
        found = {"shared": ["public/files"]}
        for known in (
            {"written": ["apps/web/public/files"]},
            {"record": SettingsRecord(changes=(change,))},
            {"releases": [Release(name="", time="", source="", current=True, found=found)]},
        ):
            file = export_server(self.server(shop, **known)).file
            self.assertEqual(file["apps"]["shop"]["shared"], ["files"])
