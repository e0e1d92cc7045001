"""ood's hints for failing apps work when they are followed verbatim."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
from pathlib import Path
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from tests.support.apps import nodes
from tests.support.http import get
from tests.support.nodewheel import only_wheels, real_wheel
from tests.support.ood import RunningOod, wait_until
from tests.support.registry import Registry

SERVER = "require('http').createServer((q, r) => r.end('ok')).listen(process.env.PORT);"
COMMAND = re.compile(r"(?:^|: )((?:ood|cd|sed|chown|chmod|npm) .*)$")
"""The command to run comes at the end of a hint."""
FOLLOW_SECONDS = 180


class HintCase(SynchronousTestCase):
    """One service on the oldest available Node."""

    if not nodes():
        skip = "there is no node"

    def setUp(self) -> None:
        oldest = next(iter(nodes().values()))
        self.service = RunningOod(oldest)
        self.addCleanup(self.service.close)
        self.index = self.service.directory / "index"
        self.index.mkdir()
        self.service.environment.update(only_wheels(self.index))
        self.service.start()

    def follow(self, hint: str) -> None:
        """Run the command in a hint."""
        command = COMMAND.search(hint)
        assert command is not None, hint
        done = subprocess.run(
            ["/bin/sh", "-c", command[1]],
            env=self.service.environment,
            capture_output=True,
            text=True,
            timeout=FOLLOW_SECONDS,
            check=False,
        )
        self.assertEqual(done.returncode, 0, f"{command[1]}\n{done.stdout}{done.stderr}")


class HintTests(HintCase):
    """Apps that can't start."""

    def offer_newest(self) -> None:
        """Make the newest Node of the tests available for download."""
        *_, newest = nodes().values()
        version = subprocess.run([newest, "--version"], capture_output=True, text=True, check=True)
        real_wheel(self.index, version.stdout.strip().removeprefix("v"), Path(newest))

    def add(self, name: str, files: dict[str, str], *options: str) -> Path:
        """Write an app and add it without starting it."""
        directory = self.service.directory / name
        for path, text in files.items():
            (directory / path).parent.mkdir(parents=True, exist_ok=True)
            (directory / path).write_text(text, newline="")
            (directory / path).chmod(0o755)
        self.service.ood("init", name, "--cwd", str(directory), *options)
        return directory

    def hint(self, name: str, cause: str) -> str:
        """Start an app that dies; return the advice."""
        self.assertNotEqual(self.service.run("start", name).returncode, 0, name)
        death = self.service.json("why", name)["deaths"][0]
        self.assertEqual(death["cause"], cause, death)
        return str(death["advice"])

    def cure(self, name: str, cause: str) -> None:
        """Start an app that dies, follow the hint, and assert that the app then answers."""
        self.follow(self.hint(name, cause))
        answer = get(self.service.http_port, f"{name}.localhost")
        self.assertEqual((answer.status, answer.body), (200, b"ok"), name)

    def test_suggested_node_options_take_effect_under_npm(self) -> None:
        """Suggested Node options take effect under npm and keep the existing options."""
        package = json.dumps({"scripts": {"prestart": "true", "start": "node server.js"}})
        md4 = f"require('crypto').createHash('md4').update('x').digest('hex');{SERVER}"
        self.add("legacy", {"package.json": package, "server.js": md4})
        self.service.ood("config", "-a", "legacy", "-s", "nodeArgs", "--trace-warnings")
        self.cure("legacy", "openssl")
        options = self.service.json("config", "-a", "legacy", "-g", "nodeArgs")
        self.assertEqual(options, ["--trace-warnings", "--openssl-legacy-provider"])

        heap = f"const a = []; for (let i = 0; i < 6e6; i++) a.push({{i}});{SERVER}"
        self.add("heap", {"package.json": package, "server.js": heap})
        self.service.ood("config", "-a", "heap", "-s", "nodeArgs", "--max-old-space-size=150")
        self.cure("heap", "heap")

    def test_option_that_npm_cannot_pass_on_is_refused(self) -> None:
        """A Node option that can't be passed through npm is refused, with a hint."""
        package = json.dumps({"scripts": {"start": "node server.js; true"}})
        self.add("stack", {"package.json": package, "server.js": SERVER})
        done = self.service.run("config", "-a", "stack", "-s", "nodeArgs", "--stack-size=2000")
        self.assertNotEqual(done.returncode, 0)
        self.assertIn("-s interpreter node -s script", done.stderr)

    def test_hints_fix_typescript_and_crlf_start_scripts(self) -> None:
        """Hints fix a TypeScript entry point (with the site's tsx) and a script with CRLFs."""
        tsx = f'#!/bin/sh\nexec node -e "{SERVER}"\n'
        files = {"package.json": '{"type": "module"}', "main.ts": "let a: number = 1"}
        files["node_modules/.bin/tsx"] = tsx
        self.add("ts", files, "--script", "main.ts")
        self.cure("ts", "file-kind")

        package = json.dumps({"scripts": {"start": "sh bin/start.sh"}})
        script = "#!/bin/sh\r\nexec node server.js\r\n"
        files = {"package.json": package, "bin/start.sh": script, "server.js": SERVER}
        self.add("crlf", files)
        self.cure("crlf", "line-ends")
        self.add("program", files, "--script", "bin/start.sh", "--interpreter", "none")
        self.cure("program", "line-ends")

    def test_hint_fixes_an_app_that_needs_a_newer_node(self) -> None:
        self.offer_newest()
        newer = f"const {{promise}} = Promise.withResolvers();{SERVER}"
        self.add("newer", {"server.js": newer})
        self.cure("newer", "newer-node")
        module = {"a.mjs": "export default 1;", "server.js": f"require('./a.mjs');{SERVER}"}
        self.add("esm", module)
        self.cure("esm", "module-kind")
        self.assertIn("esm", self.service.json("node")["versions"][1]["apps"])

    def test_hints_fix_the_wrong_module_type(self) -> None:
        """Hints fix a package.json with the wrong module ``type``."""
        package = json.dumps({"type": "commonjs"})
        served = SERVER.replace("require('http')", "http")
        self.add("es", {"package.json": package, "server.js": f"import http from 'http';{served}"})
        self.cure("es", "module-kind")
        self.add("cjs", {"package.json": json.dumps({"type": "module"}), "server.js": SERVER})
        self.cure("cjs", "module-kind")

    def test_hints_install_and_rebuild_packages(self) -> None:
        """Hints install missing packages and rebuild native ones for the Node in use."""
        dep = json.dumps({"name": "dep", "version": "1.0.0"})
        package = json.dumps({"dependencies": {"dep": "file:./dep"}})
        files = {"dep/package.json": dep, "dep/index.js": "", "package.json": package}
        self.add("deps", {**files, "server.js": f"require('dep');{SERVER}"})
        self.cure("deps", "module-not-found")

        native = json.dumps(
            {"name": "dep", "version": "1.0.0", "scripts": {"install": "node build.js"}}
        )
        build = "require('fs').writeFileSync('abi.json', process.versions.modules)"
        load = (
            "if (require('./abi.json') != process.versions.modules) throw new Error("
            "'was compiled against a different Node.js version using NODE_MODULE_VERSION 1');"
        )
        places = ("dep", "node_modules/dep")
        built = {"package.json": native, "build.js": build, "index.js": load, "abi.json": "1"}
        files = {f"{place}/{name}": text for name, text in built.items() for place in places}
        files["package.json"] = package
        self.add("native", {**files, "server.js": f"require('dep');{SERVER}"})
        self.cure("native", "native-module")

    def test_hints_fix_variables_ownership_and_directories(self) -> None:
        """Hints fix an unset variable, a file owned by another user, and a missing directory."""
        wants = "if (!process.env.API_KEY) throw new Error('API_KEY is not set');"
        self.add("variable", {"server.js": wants + SERVER})
        self.cure("variable", "variable")
        if os.geteuid() == 0:
            self.offer_newest()
            write = "require('fs').appendFileSync(__dirname + '/data/visits', 'x');"
            files = {"server.js": write + SERVER, "data/visits": ""}
            self.add("barred", files, "--user", "nobody")
            self.service.ood("config", "-a", "barred", "-s", "node", "lts")  # a Node it can read
            self.cure("barred", "not-allowed")
            write = "require('fs').appendFileSync(__dirname + '/var/visits', 'x');"
            self.add("absent", {"server.js": write + SERVER})
            self.cure("absent", "no-file")

    def test_half_created_database_does_not_hide_the_first_cause(self) -> None:
        """Errors from a half-created database don't hide the first start's cause of death."""
        begins = """const fs = require('fs');
if (fs.existsSync('site.db')) throw new Error('SQLITE_ERROR: table posts already exists');
fs.writeFileSync('site.db', 'half');
process.exit(3);
"""
        self.add("begun", {"server.js": begins})
        self.assertNotEqual(self.service.run("start", "begun").returncode, 0)
        wait_until(lambda: len(self.deaths("begun")) > 1, "it dies again")
        self.assertEqual([one["cause"] for one in self.deaths("begun")][-2:], ["tables", "exit"])
        self.assertIn("status 3", self.service.ood("why", "begun", "-n", "2"))

    def deaths(self, name: str) -> list[dict[str, Any]]:
        """Return an app's death reports."""
        found: list[dict[str, Any]] = self.service.json("why", name)["deaths"]
        return found

    def test_hints_fix_settings_that_prevent_the_start(self) -> None:
        """Hints fix settings that keep an app from starting."""
        late = f"setTimeout(() => {{ {SERVER} }}, 2500);"
        self.add("late", {"server.js": late})
        self.service.ood("config", "-a", "late", "-s", "listenTimeout", "1s")
        self.cure("late", "silent")
        self.add("unready", {"server.js": SERVER})
        changes = ("-s", "listenTimeout", "4s", "-s", "waitReady", "true")
        self.service.ood("config", "-a", "unready", *changes)
        self.cure("unready", "unready")
        self.add("option", {"server.js": SERVER})
        self.service.ood("config", "-a", "option", "-s", "nodeArgs", "--no-such-thing")
        self.cure("option", "bad-option")

    def mend(self, check: str, part: str) -> None:
        """Apply the fix for one ``ood doctor`` finding and assert that the finding is gone."""
        findings = json.loads(self.service.run("--json", "doctor").stdout)["findings"]
        (fix,) = {one["fix"] for one in findings if one["check"] == check and part in one["text"]}
        self.follow(fix)
        after = json.loads(self.service.run("--json", "doctor").stdout)["findings"]
        left = [one for one in after if one["check"] == check and part in one["text"]]
        self.assertEqual([one for one in left if one["level"] != "ok"], [])

    def test_fixes_of_doctor_resolve_its_findings(self) -> None:
        self.add("mended", {"server.js": SERVER})
        self.service.ood("start", "mended")
        (self.service.home / "api-token").chmod(0o644)
        self.mend("rights", "api-token")
        self.service.ood("config", "-a", "mended", "-s", "env.COLOR", "red")
        self.mend("app", "needs a restart")
        if os.geteuid() == 0:
            self.mend("user", "runs as root")
            self.service.ood("delete", "mended", "--purge")

    def test_hint_says_to_remove_a_second_listen_call(self) -> None:
        """If an app listens twice on its port, the hint says to remove one of the calls."""
        server = f"const s = {SERVER}"
        again = "require('http').createServer(() => {}).listen(process.env.PORT);"
        directory = self.add("twice", {"server.js": server + again})
        self.assertIn("remove one of them", self.hint("twice", "address-in-use"))
        (directory / "server.js").write_text(server)
        self.service.ood("restart", "twice")


class SourceHintTests(HintCase):
    """The hint of a refused command achieves what the user wanted."""

    def write(self, name: str, **files: str) -> str:
        """Write source files; ``_`` in a name stands for a dot and ``__`` for a slash."""
        for path, text in files.items():
            place = self.service.directory / name / path.replace("__", "/").replace("_", ".")
            place.parent.mkdir(parents=True, exist_ok=True)
            place.write_text(text)
        return str(self.service.directory / name)

    def refused(self, *arguments: str) -> None:
        """Run a command that is refused, and follow its hint."""
        done = self.service.run(*arguments)
        self.assertEqual(done.returncode, 1, done.stdout + done.stderr)
        self.follow(done.stderr.strip().splitlines()[-1].removesuffix(")").replace(" (", ": "))

    def test_undeclared_package_is_installed_and_outlasts_an_update(self) -> None:
        registry = Registry()
        self.addCleanup(registry.close)
        self.addCleanup(self.service.run, "delete", "form", "--purge")
        registry.publish({"name": "forgotten", "version": "1.0.0"}, {"index.js": ""})
        loads = "require('forgotten');"
        files = {"package_json": "{}", "_npmrc": f"registry={registry.url}"}
        self.service.ood("init", "form", self.write("form", server_js=loads + SERVER, **files))
        self.assertNotEqual(self.service.run("start", "form").returncode, 0)
        self.follow(self.service.json("why", "form")["deaths"][0]["advice"])
        self.assertEqual(get(self.service.http_port, "form.localhost").body, b"ok")
        self.write("form", server_js=loads + SERVER.replace("ok", "new"))
        self.service.ood("update", "form")
        self.assertEqual(get(self.service.http_port, "form.localhost").body, b"new")

    def test_hint_of_a_failed_build_fits_a_new_app_and_an_existing_one(self) -> None:
        """It doesn't refer to npm's log either, which is removed with the build."""
        self.addCleanup(self.service.run, "delete", "keys", "--purge")
        package = json.dumps({"scripts": {"postinstall": "node check.js"}, "main": "server.js"})
        check = "if (!process.env.{0}) throw new Error('{0} is not set')"
        files = {"package_json": package, "server_js": SERVER}
        source = self.write("keys", check_js=check.format("MAP_ID"), **files)
        said = self.service.run("init", "keys", source).stderr
        self.assertNotIn("_logs", said)
        options = said.strip().removesuffix(")").rpartition("repeat the command with: ")[2]
        self.service.ood("init", "keys", source, *shlex.split(options))
        self.write("keys", check_js=check.format("SHOP_ID"))
        self.refused("update", "keys")
        self.service.ood("update", "keys")

    def test_hint_replaces_a_password_that_anybody_could_guess(self) -> None:
        self.addCleanup(self.service.run, "delete", "panel", "--purge")
        page = SERVER.replace("'ok'", "String(process.env.ADMIN_PASSWORD)")
        self.service.ood("init", "panel", self.write("panel", server_js=page))
        self.write("panel", _env="ADMIN_PASSWORD=admin\n")
        done = self.service.run("update", "panel")
        self.follow(
            next(line for line in (done.stdout + done.stderr).split("\n") if "guess" in line)
        )
        self.service.ood("start", "panel")
        self.assertRegex(get(self.service.http_port, "panel.localhost").body, b"^[0-9a-f]{32}$")

    def test_hint_has_the_name_of_the_app(self) -> None:
        source = Path(self.write("lost", server_js=SERVER))
        self.service.ood("init", "lost", "--cwd", str(source))
        (source / "server.js").unlink()
        self.assertIn("ood config -a lost -s script", self.service.run("start", "lost").stderr)

    def test_hints_for_refused_commands_work(self) -> None:
        """The hints work for refusals of init, start, deploy, rollback and scale."""
        for name in ("shop", "files"):
            self.addCleanup(self.service.run, "delete", name, "--purge")
        one, two = self.write("one", server_js=SERVER), self.write("two", server_js=SERVER)
        self.service.ood("init", "shop", "--cwd", one)
        self.refused("rollback", "shop")
        self.refused("init", "shop", "--cwd", one, "--instances", "2")
        self.assertEqual(self.service.json("config", "-a", "shop", "-g", "instances"), 2)
        self.service.ood("delete", "shop", "--purge")
        self.service.ood("init", "shop", one)
        self.refused("init", "shop", two)
        self.assertEqual(self.service.json("config", "-a", "shop", "-g", "source"), two)

        self.write("one", package_json='{"dependencies": {"lowdb": "1"}}')
        self.service.ood("init", "alone", "--cwd", one)
        self.refused("scale", "alone", "3")
        self.assertEqual(self.service.json("config", "-a", "alone", "-g", "instances"), 3)

        self.write("two", server_js=SERVER.replace("r.end", "r.writeHead(500).end"))
        self.service.ood("deploy", "shop")
        self.refused("start", "shop")

        program = self.write("program", package_json='{"main": "server.js"}', server_js=SERVER)
        files = self.write("files", index_html="page")
        self.service.ood("init", "files", "--static", files)
        self.refused("deploy", "files", program)
        self.service.ood("start", "files")
        self.assertEqual(get(self.service.http_port, "files.localhost").body, b"ok")
