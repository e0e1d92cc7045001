"""Known holes are found, told and closed, under the real service and with a local registry."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.audit.service import MANUAL
from ood.common.paths import AUDITS_DIRECTORY
from ood.deploy.core.mirrors import YARN_REGISTRY
from ood.detect.building.managers import CLASSIC_YARN
from tests import FOR_REGISTRY
from tests.support import holes
from tests.support.apps import require_registry
from tests.support.holes import POLLUTION, REACT2SHELL, publish, write_site
from tests.support.http import get
from tests.support.ood import RunningOod, wait_until
from tests.support.ports import free_ports
from tests.support.registry import Registry

BEFORE = {"web": "15.1.0", "parser": "1.2.0", "other": "2.0.0", "page": "first"}
FIXED = {**BEFORE, "web": "15.1.9", "parser": "1.2.6"}
MANAGERS = {
    "pnpm_10": "pnpm@10.34.10",
    "yarn_1": "yarn@1.22.22",
    "yarn_4": "@yarnpkg/cli-dist@4.19.0",
}
MORE_MANAGERS = {
    "pnpm_7": "pnpm@7.33.7",
    "pnpm_8": "pnpm@8.15.9",
    "pnpm_9": "pnpm@9.15.9",
    "pnpm_12": "pnpm@12.31.0",
    "yarn_2": "@yarnpkg/cli-dist@2.4.2",
    "yarn_3": "@yarnpkg/cli-dist@3.8.7",
    "bun": "bun@1.5.0",
}


class AuditTestCase(SynchronousTestCase):
    if shutil.which("npm") is None:
        skip = "there is no npm"
    environment: Mapping[str, str] = {}

    def setUp(self) -> None:
        self.registry = Registry()
        self.addCleanup(self.registry.close)
        holes.publish_first_versions(self.registry)
        self.service = RunningOod(environment=self.environment)
        self.addCleanup(self.service.close)
        del self.service.environment[MANUAL]
        self.programs = self.service.directory / "programs"
        self.service.environment["PATH"] = f"{self.programs}:{self.service.environment['PATH']}"
        self.service.start()
        self.name = f"holes{self.service.api_port}.example"
        self.source = write_site(self.service.directory / "source", self.registry)

    def run_in_source(self, *command: str, check: bool = True) -> str:
        home = self.service.directory / "developer"
        home.mkdir(exist_ok=True)
        env = {"PATH": self.service.environment["PATH"], "HOME": str(home)}
        done = subprocess.run(
            command, cwd=self.source, env=env, check=False, capture_output=True, text=True
        )
        self.assertFalse(check and done.returncode, done.stdout + done.stderr)
        return done.stdout

    def lock(self, *arguments: str) -> None:
        self.run_in_source("npm", "install", "--package-lock-only", "--no-audit", *arguments)

    def commit(self) -> None:
        self.run_in_source("git", "init", "-q")
        self.run_in_source("git", "add", "-A")
        self.run_in_source("git", "-c", "user.name=A", "-c", "user.email=a@b", "commit", "-qm", "m")

    def deploy(self, source: str = "", *options: str) -> None:
        self.addCleanup(self.service.run, "delete", self.name, "--purge")
        self.service.ood("init", self.name, source or str(self.source), *options)
        self.service.ood("start", self.name)

    def served(self) -> Any:
        return json.loads(get(self.service.http_port, self.name).body)

    def findings(self) -> dict[str, Any]:
        status = self.service.json("status", self.name)
        return {finding["subject"]: finding for finding in status["findings"]}

    def secure(self) -> str:
        return self.service.ood("update", self.name, "--security")

    def refusal(self) -> str:
        done = self.service.run("update", self.name, "--security")
        self.assertEqual(done.returncode, 1, done.stdout + done.stderr)
        self.assertNotIn("patched:", done.stdout)
        return done.stderr

    def record_events(self) -> Path:
        path = self.service.directory / "events"
        command = ["sh", "-c", f'echo "$OOD_EVENT_COUNT $OOD_EVENT_TEXT" >> {path}']
        path.touch()
        target = {"command": command, "events": ["security"]}
        self.service.ood("config", "-s", "notify", json.dumps([target]))
        return path


class MalwareTests(AuditTestCase):
    def test_removed_build_tool_of_a_static_site_is_found_and_downgraded(self) -> None:
        publish(self.registry, "parser", "1.2.1")
        build = "mkdir dist && node -p \"require('cli')\" > dist/index.html"
        manifest = {"scripts": {"build": build}, "devDependencies": {"cli": "^1.0.0"}}
        write_site(self.source, self.registry, dependencies={}, **manifest)
        (self.source / "server.js").unlink()
        self.lock()
        self.deploy()
        self.assertEqual(get(self.service.http_port, self.name).body, b"1.2.1\n")

        listed = json.loads(self.registry.files["/parser"])
        del listed["versions"]["1.2.1"], self.registry.files["/parser/-/parser-1.2.1.tgz"]
        self.registry.files["/parser"] = json.dumps(listed).encode()
        self.registry.advise("parser", POLLUTION, "critical", "=1.2.1", title="Malware in parser")
        self.assertIn("rotate-secrets", self.service.run("audit").stdout)
        self.assertIn("is malware. Replace it with 1.2.0", self.findings()["parser"]["cause"])

        done = self.service.run("update", self.name, "--security")
        self.assertIn("rotate-secrets", done.stdout + done.stderr)
        self.assertEqual(get(self.service.http_port, self.name).body, b"1.2.0\n")
        self.assertEqual(self.findings(), {})


class FindingTests(AuditTestCase):
    def test_prebuilt_app_needs_a_new_artifact(self) -> None:
        self.run_in_source("npm", "install", "--no-audit")
        holes.publish_holes(self.registry)
        self.deploy("", "--prebuilt")
        self.assertIn("needs a new artifact", self.refusal())
        self.assertIn("a new artifact with 15.1.9", self.findings()["web"]["cause"])
        self.assertNotIn("--security", self.service.run("audit", self.name).stdout)

    def test_npm_audit_understands_the_local_registry(self) -> None:
        self.lock()
        holes.publish_holes(self.registry)
        report = json.loads(self.run_in_source("npm", "audit", "--json", check=False))
        found = report["vulnerabilities"]
        self.assertEqual(found["web"]["via"][0]["range"], ">=15.1.0-canary.0 <15.1.9")
        self.assertEqual(found["parser"]["severity"], "critical")

    def test_settings_in_the_home_of_a_confined_site_do_not_choose_the_registry(self) -> None:
        if os.geteuid() != 0:
            raise SkipTest("only root confines new sites")
        silent = Registry()
        self.addCleanup(silent.close)
        self.deploy()
        holes.publish_holes(self.registry)
        publish(self.registry, "@shop/cart", "1.0.0")
        self.registry.advise("@shop/cart", "GHSA-aaaa-bbbb-cccc", "critical", "*")
        write_site(self.source, self.registry, dependencies={"@shop/cart": "1"})
        (self.source / "server.js").write_text(
            "require('http').createServer((_, answer) => answer.end()).listen(process.env.PORT)"
        )
        home = self.service.home / "apps" / self.name / "data"
        (home / ".npmrc").write_text(f"@shop:registry={silent.url}\n")
        self.service.ood("update", self.name)
        self.assertRegex(self.service.run("audit").stdout, "critical +@shop/cart")
        self.assertEqual(silent.asked, [])

    def test_critical_hole_is_told_once_and_outlives_a_silent_registry(self) -> None:
        self.lock()
        holes.publish_holes(self.registry)
        self.registry.advise("modern", "GHSA-aaaa-bbbb-cccc", "moderate", "*")
        events = self.record_events()
        self.deploy()
        wait_until(self.findings, "the deployment is checked")
        status = self.service.run("status")
        self.assertEqual(status.returncode, 3)
        self.assertIn(
            f"{self.name}: web 15.1.0 has a critical vulnerability: an attacker can run programs "
            f"on this server. Fixed in 15.1.9.\n  ood update {self.name} --security\n",
            status.stdout,
        )
        self.assertNotIn("modern", status.stdout)
        self.assertRegex(self.service.run("audit").stdout, "moderate +modern +1.0.0")
        self.service.ood("config", "-s", "metricsAccess", "loopback")
        metrics = get(
            self.service.api_port, f"localhost:{self.service.api_port}", "/metrics"
        ).body.decode()
        self.assertIn(f'ood_app_findings{{app="{self.name}",kind="hole"}} 2.0', metrics)

        self.service.stop()
        self.service.start()
        self.registry.fault = (503, b"")
        audit = self.service.run("audit", self.name)
        self.assertRegex(audit.stdout, r"not scanned for vulnerabilities since .* HTTP 503")
        self.assertEqual(self.findings().keys(), {"web", "parser", "packages"})
        self.assertIn("nothing was changed", self.refusal())

        self.registry.fault = None
        self.service.ood("audit", self.name, "--acknowledge", REACT2SHELL.lower())
        self.service.ood("audit", self.name, "--acknowledge", POLLUTION)
        self.assertIn("acknowledged", self.service.ood("audit"))
        self.assertEqual(self.findings(), {})
        self.service.stop()
        self.service.start()  # stopping has sent what was held back
        self.assertRegex(events.read_text(), r"\A1 .*parser 1.2.0 .*web 15.1.0 .*--security\n\Z")

    def test_nothing_is_sent_while_checks_are_off(self) -> None:
        self.service.ood("config", "-s", "audit", "false")
        self.deploy()
        self.assertIn("turned off", self.service.run("audit").stderr)
        self.assertEqual(self.registry.asked, [])
        self.service.ood("config", "-s", "audit", "true")
        wait_until(lambda: self.registry.asked, "the site is checked")

    def test_check_reads_only_what_the_sites_user_can(self) -> None:
        if os.geteuid() != 0:
            raise SkipTest("needs root")
        self.run_in_source("npm", "install", "--no-audit")
        secret = self.service.directory / "roots-npmrc"
        secret.write_text(f"{self.registry.url.removeprefix('http:')}/:_authToken=roots\n")
        secret.chmod(0o600)
        self.service.add(self.name, self.source, "--user", "nobody")
        self.service.ood("config", "-a", self.name, "-s", "env.npm_config_userconfig", str(secret))
        self.assertIn("no known vulnerabilities in 5 packages", self.service.ood("audit"))
        self.assertEqual(self.registry.logins, set())
        secret.chmod(0o644)
        self.service.ood("audit")
        self.assertEqual(self.registry.logins, {"Bearer roots"})


class UpdateTests(AuditTestCase):
    def test_fix_keeps_the_commit_and_lasts_until_the_repository_has_it(self) -> None:
        self.lock()
        self.commit()
        self.deploy(f"file://{self.source}")
        write_site(self.source, self.registry, "second")
        self.commit()
        holes.publish_holes(self.registry)

        output = self.secure()
        self.assertEqual(self.served(), FIXED)
        self.assertIn('"web": "15.1.9" in dependencies of package.json', output)
        self.assertIn('"parser@1.2.0": "1.2.6" in overrides of package.json', output)
        self.assertIn(f"patched: {REACT2SHELL}", output)
        self.assertEqual(self.findings(), {})
        self.assertIn("nothing to update", self.secure())

        self.assertIn("for the developer", self.service.ood("update", self.name))
        self.assertEqual(self.served(), {**FIXED, "page": "second"})

        self.lock("web@15.2.0")  # newer than the fix, but with the same hole
        self.commit()
        self.service.ood("update", self.name)
        self.assertEqual(self.served()["web"], "15.2.6")

        self.lock("web@15.1.10")
        self.commit()
        self.assertIn(
            "no longer needs the security fix for web", self.service.ood("update", self.name)
        )
        self.assertEqual(self.served(), {**FIXED, "web": "15.1.10", "page": "second"})

    def test_site_without_a_lock_file_gets_no_other_updates(self) -> None:
        self.deploy()
        holes.publish_holes(self.registry)
        self.secure()
        self.assertEqual(self.served(), FIXED)

    def test_hole_in_a_part_is_closed_by_the_name_of_its_site(self) -> None:
        self.source = self.service.directory / "both"
        write_site(self.source / "api", self.registry)
        write_site(self.source / "front", self.registry, dependencies={})
        (self.source / "front/server.js").write_text("require('http').createServer().listen(80)")
        self.deploy("", "--directory", "api")
        site = f"front{self.service.api_port}"
        self.addCleanup(self.service.run, "delete", site, "--purge")
        self.service.ood("init", site, str(self.source), "--directory", "front")
        self.service.ood("config", "-a", self.name, "-s", "partOf", site)
        holes.publish_holes(self.registry)
        shown = self.service.ood("update", site, "--security")
        self.assertIn(f"{self.name}: patched: {REACT2SHELL}", shown)
        self.assertEqual(self.served(), FIXED)

    def test_changed_directory_is_not_published_as_a_security_update(self) -> None:
        self.lock()
        self.deploy()
        holes.publish_holes(self.registry)
        write_site(self.source, self.registry, "unfinished")
        self.assertIn("has changed since release", self.refusal())
        self.assertEqual(self.served(), BEFORE)

    def test_hole_without_a_fix_in_its_major_version_names_what_else_helps(self) -> None:
        self.deploy()
        publish(self.registry, "web", "15.9.0", "16.0.7")
        self.registry.advise("web", REACT2SHELL, "critical", "<16.0.7")
        refusal = self.refusal()
        self.assertIn("No 15.x version has a patch: a developer has to upgrade to 16.0.7", refusal)
        self.assertIn(f"--acknowledge {REACT2SHELL}", refusal)
        self.assertEqual(len(self.service.json("releases", self.name)["releases"]), 1)

    def test_hole_that_the_new_release_still_has_is_not_called_closed(self) -> None:
        """A package brings a copy of another one, of which no lock file knows."""
        install = "mkdir -p node_modules/web && cp web.json node_modules/web/package.json"
        files = {"index.js": "", "web.json": '{"name": "web", "version": "15.1.0"}'}
        manifest = {"name": "modern", "version": "1.0.1", "scripts": {"postinstall": install}}
        self.registry.publish(manifest, files)
        self.deploy()
        publish(self.registry, "web", "15.1.9")
        self.registry.advise("web", REACT2SHELL, "critical", "<15.1.9")
        self.assertIn("web 15.1.0 still has a critical-severity vulnerability", self.refusal())

    def test_fix_of_an_imported_app_fetches_no_newer_version(self) -> None:
        self.run_in_source("npm", "install", "--no-audit")
        self.service.add(self.name, self.source)
        self.service.ood("config", "-a", self.name, "-s", "source", f"{self.source}-origin.git")
        holes.publish_holes(self.registry)
        self.secure()
        self.assertEqual(self.served(), FIXED)

    def loss_of_patch(self, *arguments: str) -> list[str]:
        """Return the option that a rollback asks for, once the app is unlocked."""
        errors = []

        def is_refused() -> bool:
            errors.append(self.service.run("rollback", self.name, *arguments).stderr)
            return "vulnerable again" in errors[-1]

        wait_until(is_refused, "the rollback stops")
        self.assertEqual(self.served(), FIXED)
        return re.findall(r"--accept-loss \S+", errors[-1])[0].split()

    def test_app_in_its_own_directory_gets_a_release_and_can_return(self) -> None:
        self.run_in_source("npm", "install", "--no-audit")
        self.service.add(self.name, self.source)
        holes.publish_holes(self.registry)
        self.secure()
        self.assertEqual(self.served(), FIXED)
        self.loss_of_patch("--data", "--yes")
        self.service.ood("rollback", self.name, "cwd", *self.loss_of_patch("cwd"))
        self.assertEqual(self.served(), BEFORE)
        wait_until(self.findings, "the holes are back")

    def test_app_from_the_registry_keeps_its_version(self) -> None:
        manifest = json.loads((self.source / "package.json").read_text())
        for version, page in (("1.0.0", "first"), ("1.1.0", "second")):
            server = "#!/usr/bin/env node\n" + holes.SERVER.replace("PAGE", page)
            package = {**manifest, "version": version, "bin": "server.js"}
            package["dependencies"] |= {"web": "15.1.0"}
            self.registry.publish(package, {"server.js": server})
            if page == "first":
                self.deploy("npm:shop", "--env", f"npm_config_registry={self.registry.url}")
        holes.publish_holes(self.registry)
        self.secure()
        self.assertEqual(self.served(), FIXED)

    def test_command_does_not_put_off_the_regular_check(self) -> None:
        self.lock()
        self.deploy()
        self.service.ood("audit", self.name)
        [record] = (self.service.home / AUDITS_DIRECTORY).glob("*.json")
        self.service.ood("audit", self.name)  # has waited for a regular check that was under way
        before = json.loads(record.read_text())
        self.service.ood("audit", self.name)
        after = json.loads(record.read_text())
        self.assertGreater(after["checked"], before["checked"])
        self.assertEqual(after["tried"], before["tried"])

    def test_registry_without_advisories_is_a_problem_only_for_automatic_updates(self) -> None:
        self.lock()
        self.deploy()
        self.registry.fault = (405, b"")
        self.service.run("audit", self.name)
        listed = self.service.json("problems")
        [advice] = (each for each in listed["advice"] if each["kind"] == "unchecked")
        self.assertRegex(advice["cause"], r"^not scanned for vulnerabilities: \S+ doesn't provide")
        self.assertEqual((advice["remedies"], listed["problems"]), ([], []))
        self.service.ood("config", "-a", self.name, "-s", "securityUpdates", "true")
        self.service.ood("deploy", self.name)
        wait_until(lambda: self.service.json("problems")["problems"], "the problem")
        self.registry.fault = None
        self.service.ood("audit", self.name)
        self.assertEqual(self.service.json("problems")["problems"], [])

    def test_setting_closes_critical_holes_but_respects_a_rollback(self) -> None:
        self.lock()
        events = self.record_events()
        self.deploy()
        self.service.ood("config", "-a", self.name, "-s", "securityUpdates", "true")
        wait_until(lambda: self.registry.asked, "the first release is checked")
        holes.publish_holes(self.registry)
        self.service.ood("deploy", self.name)
        wait_until(lambda: self.served() == FIXED, "the holes are closed")
        self.service.ood("rollback", self.name, *self.loss_of_patch())
        wait_until(self.findings, "the holes are back")
        self.service.ood("deploy", self.name)  # would be refused during another update
        self.assertEqual(self.served(), BEFORE)
        self.assertIn("web 15.1.0 has a critical vulnerability", events.read_text())


def manager_programs(spec: str) -> tuple[str, Path]:
    """Download a package manager once; return its name and its directory for PATH."""
    prefix = Path(f"/tmp/ood-test-managers-{os.geteuid()}", re.sub(r"\W", "-", spec))
    name = "yarn" if "yarn" in spec else spec.partition("@")[0]
    programs = prefix / "node_modules" / ".bin"
    if name != "npm" and not (programs / name).exists():
        fetch = ("npm", "install", "--no-audit", "--prefix", str(prefix), spec)
        env = {**os.environ, **FOR_REGISTRY, "npm_config_dangerously_allow_all_scripts": "true"}
        done = subprocess.run(fetch, env=env, check=False, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
    return name, programs


class ManagerCase(AuditTestCase):
    """The smallest update of a direct and an indirect dependency leaves other versions alone."""

    environment = FOR_REGISTRY

    def setUp(self) -> None:
        require_registry()
        super().setUp()

    def use_manager(self, spec: str) -> str:
        """Lock the site's packages with a manager, which stays in PATH; return its name."""
        name, programs = manager_programs(spec)
        self.programs.symlink_to(programs)
        version = self.run_in_source(name, "--version").strip()
        write_site(self.source, self.registry, packageManager=f"{name}@{version}")
        if name == "yarn":
            (self.source / ".npmrc").unlink()
            settings = f'npmRegistryServer: "{self.registry.url}"\nnodeLinker: node-modules\n'
            modern = ".yarnrc.yml", f"{settings}unsafeHttpWhitelist: [127.0.0.1]\n"
            file, text = (
                modern if "cli-dist" in spec else (".yarnrc", f'registry "{self.registry.url}"')
            )
            (self.source / file).write_text(f"{text}\n")
        self.run_in_source(name, "install")
        self.run_in_source("rm", "-rf", "node_modules", ".yarn")
        return name

    def closes_holes(self, spec: str) -> None:
        if (
            self.use_manager(spec) == "bun"
        ):  # ood doesn't download it, and a confined site runs nothing from /tmp
            self.deploy("", "--set", "confine", "false")
        else:
            self.programs.unlink()
            self.deploy()
        holes.publish_holes(self.registry)
        self.assertEqual(self.served(), BEFORE)
        self.secure()
        self.assertEqual(self.served(), FIXED)


class ManagerTests(ManagerCase):
    def installs_without_yarns_registry(self, spec: str) -> None:
        self.use_manager(spec)
        self.registry.publish({"name": "yarn", "version": CLASSIC_YARN}, {})
        lock = self.source / "yarn.lock"
        lock.write_text(lock.read_text().replace(self.registry.url, YARN_REGISTRY))
        (self.source / ".yarnrc").unlink(missing_ok=True)
        if "cli-dist" in spec:
            (self.source / ".yarnrc.yml").write_text("nodeLinker: node-modules\n")
        closed = f"https-proxy=http://127.0.0.1:{free_ports(1)[0]}\nnoproxy=127.0.0.1"
        (self.source / ".npmrc").write_text(f"registry={self.registry.url}\n{closed}\n")
        self.deploy("", "--set", "confine", "false")
        self.assertEqual(self.served(), BEFORE)

    def test_yarn_1_uses_npms_registry_if_its_own_is_unreachable(self) -> None:
        self.installs_without_yarns_registry(MANAGERS["yarn_1"])

    def test_yarn_4_uses_npms_registry_if_its_own_is_unreachable(self) -> None:
        self.installs_without_yarns_registry(MANAGERS["yarn_4"])


class MoreManagerTests(ManagerCase):
    """Bun, and the less common versions of pnpm and Yarn."""


def _add_tests(case: type[ManagerCase], managers: Mapping[str, str]) -> None:
    for name, spec in managers.items():

        def test(self: ManagerCase, spec: str = spec) -> None:
            self.closes_holes(spec)

        setattr(case, f"test_{name}_closes_holes", test)


_add_tests(ManagerTests, MANAGERS)
_add_tests(MoreManagerTests, MORE_MANAGERS)
