"""What a clone gets of its original's settings, variables and files."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.control.clones.rewriting import NOWHERE, AddressRewriter, rewrite_database_variables
from ood.control.clones.settings import CloneBlueprint
from ood.control.settings.provenance import configure_for_release
from ood.model.access.grants import NO_GRANT
from ood.model.deployment.clones import CloneOrder
from ood.model.deployment.release import Release
from ood.model.document import App, to_plain
from ood.model.http.passwords import make_hash
from ood.model.logins import Login
from ood.model.schema import APP_KEYS, check_app
from ood.model.settings.cloning import CHANGED, COPIED, DROPPED, REWRITTEN
from ood.system.redaction import blank_env_file, edit_text, redact_passwords

PASSWORD, GENERATED = "0123456789abcdef", "ab" * 32
LOGIN = Login(
    engine="postgres", host="127.0.0.1", port=5432, database="shop", user="shop", password=PASSWORD
)
ADDRESSES = AddressRewriter(
    hosts={"shop.example": "staging.example"},
    ports={"3001": "3002"},
    paths={"/apps/shop": "/apps/staging"},
    passwords=[PASSWORD],
)
HASH = make_hash(b"secret", bytes(16))


def cloned(values: dict[str, Any], release: dict[str, Any] | None = None, **order: Any) -> App:
    record = Release(name="20260101-000000-abcd", time="", source="", **release or {})
    app = check_app("shop", {"source": "/src", "port": 3001, **values})
    blueprint = CloneBlueprint(
        original="shop",
        app=configure_for_release("shop", app, record)[0],
        order=CloneOrder(name="staging", **order),
        names={"shop": "staging", "shop-api": "staging-api"},
        addresses=ADDRESSES,
        from_files={},
        logins=[LOGIN],
        password_hashes={"staging": HASH},
    )
    return configure_for_release("staging", blueprint.settings(), blueprint.release(record))[0]


class SettingsTests(SynchronousTestCase):
    def test_every_setting_is_classified_once(self) -> None:
        """A new setting needs a place in ``ood/model/settings/cloning.py``."""
        self.assertCountEqual([*COPIED, *DROPPED, *REWRITTEN, *CHANGED], APP_KEYS)

    def test_clone_keeps_the_limits_for_developers_but_not_their_access(self) -> None:
        self.assertEqual(cloned({"accessId": "shop/1"}).access_id, NO_GRANT)

    def test_secret_is_withheld_even_if_it_resembles_a_placeholder(self) -> None:
        env = {"HOOK": "https://h.example/s3cret?u={req.url}", "CACHE": "{redis.url}"}
        self.assertEqual(cloned({"env": env}, secrets=False).env.keys() & env, {"CACHE"})

    def test_package_keeps_its_registry_but_not_the_login(self) -> None:
        for url, kept in (
            ("https://npm.example/private/", "https://npm.example/private/"),
            ("https://me:s3cret@npm.example/t0ken/", "https://npm.example"),
        ):
            values = {"source": "npm:notes", "env": {"npm_config_registry": url}}
            self.assertEqual(cloned(values, secrets=False).env.get("npm_config_registry"), kept)

    def test_key_is_overwritten_in_commands_whatever_its_variable_is_called(self) -> None:
        key = "sk_live_4eC39HqLyjWDarjtT1"
        values = {"env": {"STRIPE": key}, "buildCommand": f"./build {key}"}
        self.assertNotIn(key, str(cloned(values, secrets=False)))

    def test_clone_is_harmless_by_default(self) -> None:
        clone = cloned({"allowOutgoing": "25", "onPush": True, "user": "www-data", "cwd": "/srv"})
        self.assertEqual((clone.confine, clone.allow_outgoing), (True, ("none",)))
        self.assertEqual((clone.run_tasks, clone.backups), (False, False))
        self.assertEqual(DROPPED & to_plain(clone).keys(), {"release"})

    def test_unisolated_clone_keeps_the_originals_limits(self) -> None:
        clone = cloned({"allowOutgoing": "25", "confine": True}, unisolated=True)
        self.assertEqual((clone.confine, clone.allow_outgoing), (True, ("25",)))

    def test_neither_settings_nor_project_give_it_host_names_or_open_paths(self) -> None:
        values = {
            "domains": ["shop.example"],
            "redirects": {"www.shop.example": "shop.example", "/old": "/new"},
            "basicAuth": {"boss": HASH},
            "basicAuthPaths": ["/admin"],
            "rules": {"/admin/help": {"basicAuth": []}},
        }
        for clone in (cloned(values), cloned({}, {"config": values, "config_file": "ood.json"})):
            self.assertEqual(clone.hosts("staging"), ("staging.localhost",))
            self.assertEqual(([*clone.redirects], clone.restricts_paths), (["/old"], False))
            self.assertEqual([*clone.basic_auth], ["boss", "staging"])

    def test_links_lead_only_to_its_own_parts_and_files(self) -> None:
        apps = ["shop-api", "billing"]
        routes = {f"/{app}": app for app in apps}
        links = {"routes": routes, "dependsOn": apps, "allowConnect": apps, "partOf": "mall"}
        clone = cloned({**links, "allowWrite": ["/srv/invoices", "{data}/x"]})
        self.assertEqual([route.app for route in clone.routes.values()], ["staging-api"])
        self.assertEqual({clone.depends_on, clone.allow_connect}, {("staging-api",)})
        self.assertEqual((clone.part_of, clone.allow_write), (None, ("{data}/x",)))

    def test_secrets_are_copied_unless_they_are_declined(self) -> None:
        env = {"STRIPE": "live", "DATABASE_URL": "{postgres.url}"}
        release = {"found": {"env": {"SESSION_SECRET": GENERATED, "STRIPE": "live"}}}
        clone = partial(cloned, {"env": env}, release)
        self.assertEqual(clone().env, {**env, "SESSION_SECRET": GENERATED})
        self.assertEqual({*clone(secrets=False).env}, {"DATABASE_URL", "SESSION_SECRET"})
        for app in (clone(secrets=False), clone(data=False)):
            self.assertNotEqual(app.env["SESSION_SECRET"], GENERATED)

    def test_clone_without_secrets_lacks_settings_that_may_hold_tokens(self) -> None:
        values = {
            "cronJobs": {"ping": {"schedule": "0 4 * * *", "command": "ping t0ken"}},
            "backgroundWorkers": {"mailer": "mail t0ken"},
            "requestHeaders": {"X-Key": "t0ken"},
            "rules": {"/a": {"headers": {"X-Key": "t0ken"}}},
        }
        self.assertEqual(str(to_plain(cloned(values))).count("t0ken"), len(values))
        self.assertNotIn("t0ken", str(to_plain(cloned(values, secrets=False))))

    def test_rehearsal_of_a_clone_without_secrets_fetches_none_either(self) -> None:
        self.assertFalse(cloned({"clonedSecrets": False}).cloned_secrets)


class RewritingTests(SynchronousTestCase):
    def test_addresses_become_the_clones(self) -> None:
        for old, new in {
            "https://shop.example/pay": "https://staging.example/pay",
            ".shop.example": ".staging.example",
            "http://localhost:3001/api": "http://localhost:3002/api",
            "--port=3001": "--port=3002",
            "file:/apps/shop/data/db": "file:/apps/staging/data/db",
        }.items():
            self.assertEqual(ADDRESSES.rewrite_text(old), new)
        for text in ("info@shop.example", "cdn.shop.example", "/apps/shop2", "13001", "30011"):
            self.assertEqual(ADDRESSES.rewrite_text(text), text)

    def test_spelled_out_logins_lead_to_the_copy_or_nowhere(self) -> None:
        cases = {
            "URL": ("postgres://root:x@localhost/shop?schema=a", "{postgres.url}?schema=a"),
            "OTHER": ("postgres://root:x@localhost/crm", f"postgres://{NOWHERE}/crm"),
            "DB_HOST": ("localhost", "{postgres.host}"),
            "DB_USERNAME": ("shop", "{postgres.user}"),
            "DB_NAME": ("shop", "{postgres.database}"),
            "PGPASSWORD": (PASSWORD, "{postgres.password}"),
            "PGUSER": ("shop", "{postgres.user}"),
            "REDIS_HOST": ("cache.example", NOWHERE),
            "REDIS_PASS": ("x", NOWHERE),
        }
        env = {"SMTP_USER": "shop"} | {name: old for name, (old, _) in cases.items()}
        expected = {name: new for name, (_, new) in cases.items()}
        self.assertEqual(rewrite_database_variables(env, [LOGIN]), expected)

    def test_short_password_is_overwritten_only_where_it_is_one(self) -> None:
        text = b"pg://pg:%b@db {password: env.PW || '%b', client: 'pg'}"
        self.assertEqual(redact_passwords(text % (b"pg", b"pg"), ["pg", ""]), text % (b"xx", b"xx"))

    def test_linked_env_file_is_blanked_without_touching_files_outside(self) -> None:
        (top := Path(self.mktemp())).mkdir()
        for name, target, left in ((".env", "keys", "###"), (".env.local", "../keys", "A=b")):
            (top / target).write_text("A=b")
            (top / name).symlink_to(target)
            blank_env_file(top, top / name)
            self.assertNotIn("A=b", (top / name).read_text())
            self.assertEqual((top / target).read_text(), left)

    def test_edit_spares_hard_links_and_keeps_the_time(self) -> None:
        original, copy = Path(self.mktemp()), Path(self.mktemp())
        original.write_text(PASSWORD)
        os.utime(original, (1, 1))
        os.link(original, copy)
        edit_text(copy, partial(redact_passwords, passwords=[PASSWORD]))
        self.assertEqual((original.read_text(), copy.read_text()), (PASSWORD, "x" * 16))
        self.assertEqual(copy.stat().st_mtime, 1)
