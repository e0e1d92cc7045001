"""``ood export`` and ``ood apply`` with apps that other commands have changed."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from urllib.request import urlopen

from ood.model.http.passwords import make_hash
from tests.integration.commands.test_server_file import ServerFileCase
from tests.support.http import get
from tests.support.ood import free_ports
from tests.support.sources import write_sources
from tests.support.terminal import Terminal

APP = "shop.example"
HASH = make_hash(b"swordfish", b"0123456789abcdef")
SERVER = """require('http').createServer((q, r) => {
  if (q.method == 'POST') require('fs').writeFileSync(`images/${Date.now()}.png`, 'upload');
  r.end('VERSION' + (process.env.MARK || ''));
}).listen(process.env.PORT)"""


class InUseCase(ServerFileCase):
    def setUp(self) -> None:
        super().setUp()
        self.ood, self.url = self.service.ood, f"file://{self.source}"
        self.git("init", "-b", "main")
        self.first = self.commit("v1")

    def git(self, *arguments: str) -> str:
        command = ["git", "-c", "user.name=a", "-c", "user.email=a@b.example", *arguments]
        return subprocess.check_output(command, cwd=self.source, text=True).strip()

    def commit(self, version: str) -> str:
        files = {"server.js": SERVER.replace("VERSION", version), "images/logo.svg": "logo"}
        write_sources(self.source, files)
        self.git("add", ".")
        self.git("commit", "-m", version)
        return self.git("rev-parse", "HEAD")

    def archive(self, version: str) -> str:
        path = str(self.service.directory / "shop.tgz")
        self.git("archive", "-o", path, self.commit(version))
        return path

    def create(self, *options: str) -> None:
        self.ood("init", APP, self.url, *options)
        self.ood("start", APP)

    def text(self, **settings: object) -> str:
        return json.dumps({"apps": {APP: {"source": self.url, **settings}}})

    def set(self, key: str, value: str) -> None:
        self.ood("config", "-a", APP, "-s", key, value)

    def setting(self, key: str) -> object:
        return self.service.json("config", "-a", APP, "-g", key)

    def visit(self) -> int:
        return get(self.service.http_port, APP).status

    def assert_keeps(self, text: str, version: str) -> None:
        self.assertIn("Nothing to change", self.apply(text))
        self.assertEqual(self.page(APP), version)


class CodeTests(InUseCase):
    def test_commit_from_ci_is_neither_exported_nor_drift(self) -> None:
        for options in ((), ("--ref", "main")):
            self.create(*options)
            export = self.ood("export")
            self.ood("deploy", APP, "--ref", self.commit("v2"))
            self.assertEqual(self.ood("export"), export)
            untested = self.commit("v3")
            self.assert_keeps(export, "v2")
            self.ood("deploy", APP, "--ref", untested[:8])
            self.ood("rollback", APP)
            self.assert_keeps(export, "v2")
            self.assertEqual(self.ood("export"), export)
            self.ood("delete", APP, "--purge", "--yes")

    def test_ref_counts_when_it_is_written_or_deleted(self) -> None:
        second = self.commit("v2")
        self.apply(self.text())
        self.commit("v3")
        self.apply(pinned := self.text(ref=self.first))
        self.assertEqual(self.page(APP), "v1")
        self.assertIn(self.first, self.ood("export"))
        self.ood("deploy", APP, "--ref", second)
        self.assert_keeps(pinned, "v2")
        self.assert_keeps(self.text(ref=second), "v2")
        self.assert_keeps(self.text(), "v2")  # as after cleaning up an export of an earlier ood
        self.apply(pinned)
        self.apply(self.text())
        self.assertEqual(self.page(APP), "v3")

    def test_unchanged_file_keeps_code_from_another_source(self) -> None:
        self.create("--ref", "main")
        export = self.ood("export")
        for version, *options in (("v2",), ("v3", "--prebuilt")):
            self.ood("deploy", APP, self.archive(version), *options)
            self.commit("untested")
            self.assert_keeps(export, version)

    def test_export_that_is_applied_later_keeps_the_newer_code(self) -> None:
        self.apply(self.text())
        self.ood("deploy", APP, self.archive("v2"))
        export = self.ood("export")
        self.commit("v3")
        self.ood("deploy", APP, self.url)
        for _ in range(2):
            self.assert_keeps(export, "v3")

    def test_build_that_was_rolled_back_is_not_repeated(self) -> None:
        self.apply(self.text())
        self.apply(text := self.text(buildCommand="sed -i s/v1/bad/ server.js"))
        self.ood("rollback", APP)
        self.assert_keeps(text, "v1")

    def test_changed_archive_is_deployed_once(self) -> None:
        self.apply(text := self.text(source=self.archive("v2"), prebuilt=True))
        path = self.archive("v3")
        self.assertIn("archive", self.apply(text, "--check", status=3))
        self.apply(text)
        self.assert_keeps(text, "v3")
        self.ood("rollback", APP)
        shutil.move(shutil.copy(path, f"{path}.new"), path)
        self.assert_keeps(text, "v2")


class SettingsTests(InUseCase):
    def test_file_and_undo_state_a_whole_rule(self) -> None:
        limited = {"/": {"rateLimit": "99/s"}}
        self.apply(self.text(rules={"/": {"bodyLimit": "1M"}}))
        self.apply(self.text(rules=limited))
        self.assertEqual(self.setting("rules"), limited)
        self.set("rules./", "deny=all")
        self.ood("config", "-a", APP, "--undo")
        self.assertEqual(self.setting("rules"), limited)

    def test_what_the_file_never_had_stays_until_it_says_null(self) -> None:
        self.apply(self.text(env={"OLD": "1"}, deny=["192.0.2.1"]))
        self.set("env.MARK", "!")
        self.set("basicAuth.ann", HASH)
        self.set("deny", "192.0.2.1,192.0.2.2")
        self.ood("stop", APP)
        self.assertIn("env.MARK", self.apply(self.text(deny=["192.0.2.3"])))
        self.assertEqual(self.setting("deny"), ["192.0.2.3/32", "192.0.2.2/32"])
        self.assertEqual((self.setting("env"), self.setting("running")), ({"MARK": "!"}, False))
        self.apply(self.text(running=True))
        self.assertEqual((self.visit(), self.setting("deny")), (401, ["192.0.2.2/32"]))
        self.apply(self.text(basicAuth=None, env={"MARK": None}))
        self.assertEqual((self.visit(), self.page(APP)), (200, "v1"))

    def test_one_apply_is_one_change_with_one_undo(self) -> None:
        self.apply(self.text(env={"MARK": "!"}, basicAuth={"ann": HASH}, domains=["a.example"]))
        before, history = self.service.json("export"), ("config", "-a", APP, "--history")
        count = len(self.service.json(*history)["changes"])
        file = json.loads(self.text(ref=self.commit("v2")))
        file["apps"]["new"] = {"source": self.url, "domains": ["a.example"]}
        file["settings"] = {"buildTimeout": "1h"}
        file["services"] = [{"host": "127.0.0.1", "port": free_ports(1)[0]}]
        for number in (1, 3):
            undo = self.apply(json.dumps(file)).splitlines()[-1].split()[-3:]
            self.assertEqual(len(self.service.json(*history)["changes"]), count + number)
            self.assertEqual((self.page(APP), self.page("new")), ("v2", "v2"))
            self.ood(*undo[: number + 1])
            after = self.service.json("export")
            self.assertFalse(after["apps"].pop("new")["running"])
            self.assertEqual((after, self.visit()), (before, 401))
        self.ood("config", "-a", APP, "--unset", "basicAuth")
        self.assertEqual(self.page(APP), "v1!")

    def test_undo_keeps_what_has_changed_again(self) -> None:
        self.apply(self.text())
        self.apply(self.text(ref=self.commit("v2"), env={"MARK": "?"}, instances=2))
        self.set("env.MARK", "!")
        self.ood("deploy", APP, "--ref", self.commit("v3"))
        self.ood("apply", "--undo")
        self.assertEqual((self.page(APP), self.setting("instances")), ("v3!", 1))

    def test_undo_returns_an_app_to_its_own_directory(self) -> None:
        self.service.add_script(APP, SERVER)
        self.apply(self.text())
        self.assertEqual(self.page(APP), "v1")
        self.ood("apply", "--undo")
        self.assertEqual((self.page(APP), self.setting("source")), ("VERSION", None))

    def test_strict_apply_fails_on_an_unset_reference(self) -> None:
        self.apply(text := self.text(env={"MARK": {"fromEnv": "MARK"}}), "--strict", MARK="!")
        self.assertIn("MARK: is unset", self.apply(text, "--strict", status=1))
        self.assert_keeps(text, "v1!")


class LossTests(InUseCase):
    def test_script_lifts_an_emergency_rule_only_with_the_option_for_that(self) -> None:
        self.create("-s", "allow", "127.0.0.0/8,::1")
        self.file.write_text(self.ood("export"))
        self.set("allow", "192.0.2.1")
        self.assertEqual(self.service.run("apply", "--check", str(self.file)).returncode, 3)
        refused = self.service.run("apply", str(self.file))
        self.assertIn("open to 127", refused.stderr)
        self.assertEqual((refused.returncode, self.visit()), (1, 403))
        self.ood(
            "apply", str(self.file), *re.search(r"--accept-loss \S+", refused.stderr)[0].split()
        )
        self.assertEqual(self.visit(), 200)

    def test_new_line_does_not_swap_a_rule_that_was_set_by_hand_for_another(self) -> None:
        self.apply(self.text())
        self.set("rules./", "allow=192.0.2.1")
        limit = {"rateLimit": "1000/s"}
        self.assertIn("--accept-loss", self.apply(self.text(rules={"/": limit}), status=1))
        self.assertEqual(self.visit(), 403)
        self.apply(self.text(rules={"/": {"allow": ["192.0.2.1"], **limit}}))
        self.apply(self.text(rules={"/": limit}))
        self.assertEqual(self.visit(), 200)

    def test_terminal_is_asked_before_an_emergency_rule_is_lifted(self) -> None:
        self.apply(self.text(allow=["127.0.0.1", "::1"]))
        self.set("allow", "192.0.2.1")
        for answer, expected in (("n", (1, 403)), ("y", (0, 200))):
            with Terminal(
                "apply", str(self.file), environment=self.service.environment
            ) as terminal:
                status = terminal.ended({r"anyway\? \[y/N\]: ": answer})
            self.assertEqual((status, self.visit()), expected)
        self.apply(self.text())

    def test_rule_from_another_file_is_not_lifted_silently(self) -> None:
        self.apply(self.text())
        other = self.file.with_name("lock.yaml")
        other.write_text(self.text(allow="192.0.2.1"))
        self.ood("apply", str(other))
        self.assertIn("is now open", self.apply(self.text(), status=1))
        self.assertEqual(self.visit(), 403)

    def test_password_that_was_replaced_by_hand_stays_until_its_line_changes(self) -> None:
        self.apply(text := self.text(basicAuth={"ann": {"fromEnv": "A"}}), A="leaked")
        self.set("basicAuth.ann", HASH)
        for password in ("leaked", "", "leaked"):
            self.assertIn("Nothing to change", self.apply(text, A=password))
        self.apply(text, A="new")
        self.assertNotEqual(self.setting("basicAuth.ann"), HASH)


class ExportTests(InUseCase):
    def test_learned_paths_are_not_exported(self) -> None:
        self.create("-s", "shared", "own/")
        export = self.ood("export")
        urlopen(self.service.json("status", APP)["urls"][-1], b"").close()
        self.commit("v2")
        self.ood("update", APP)
        self.assertIn("images", str(self.setting("shared")))
        project = json.loads(self.ood("config", "-a", APP, "--export", "-"))
        self.assertEqual(project["shared"], ["own/"])
        self.assertEqual(self.ood("export"), export)
        self.assert_keeps(export, "v2")
        self.assert_keeps(self.text(shared=self.setting("shared")), "v2")

    def test_secrets_file_has_all_that_a_new_server_needs(self) -> None:
        self.create()
        values = {
            "env.MARK": 'it\'s "$HOME" #1\n\\',
            "args": '["-p", "a, b"]',
            "basicAuth.ann": HASH,
            "redirects./old": "/new?token=old",
            "cronJobs.a": '{"schedule": "0 4 1 1 *", "command": "KEY=x1 true"}',
        }
        for key, value in values.items():
            self.set(key, value)
        self.ood("restart", APP)
        notify = [{"webhook": f"http://127.0.0.1:{free_ports(1)[0]}/hook"}]
        self.ood("config", "-s", "notify", json.dumps(notify))
        before = [*map(self.setting, values)]
        self.assert_round_trip()
        self.assertEqual([*map(self.setting, values)], before)
        self.assertEqual((self.service.directory / "secrets.env").stat().st_mode & 0o777, 0o600)
