"""Builds are confined too, and the install scripts of dependencies get no secrets."""

from __future__ import annotations

import json

from tests.sandbox.support import ConfinedTestCase
from tests.support.registry import Registry

LOOK = """
const fs = require('fs');
const result = (work) => { try { return work() ?? 'done'; } catch (error) { return error.code; } };
const data = require('os').userInfo().homedir;
fs.writeFileSync('seen.json', JSON.stringify({
  env: process.env,
  data: result(() => fs.readdirSync(data) && 'done'),
  common: result(() => fs.writeFileSync(process.argv[2], '')),
}));
"""
PASSWORD = "postgres://shop:hunter2@127.0.0.1/shop"


class BuildTests(ConfinedTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.registry = Registry()
        self.addCleanup(self.registry.close)

    def project(self, install: str, **scripts: str) -> dict[str, str]:
        """Return the files of a project with a dependency whose install script is ``install``."""
        package = {"name": "native", "version": "1.0.0", "scripts": {"install": install}}
        self.registry.publish(package, {"look.js": LOOK})
        scripts = {"start": "node server.js", **scripts}
        return {
            "package.json": json.dumps({"dependencies": {"native": "1"}, "scripts": scripts}),
            ".npmrc": f"registry={self.registry.url}\n//localhost/:_authToken=${{REGISTRY_KEY}}\n",
            "look.js": LOOK,
        }

    def test_only_the_projects_own_scripts_get_secrets_and_data(self) -> None:
        look = f"node look.js {self.open_directory('common')}/file"
        files = self.project(look, postinstall=look)
        env = {"STRIPE": "secret", "DATABASE_URL": PASSWORD, "REGISTRY_KEY": "token"}
        site = self.deployed(files, **env)

        dependency = json.loads(site.tries("read", "node_modules/native/seen.json"))
        self.assertNotRegex(json.dumps(dependency), "secret|hunter2")
        self.assertEqual(dependency["env"]["REGISTRY_KEY"], "token")
        self.assertRegex(dependency["env"]["DATABASE_URL"], "^postgres://")
        self.assertEqual((dependency["data"], dependency["common"]), ("EACCES", "EACCES"))

        own = json.loads(site.tries("read", "seen.json"))
        self.assertLessEqual(env.items(), own["env"].items())
        self.assertEqual((own["data"], own["common"]), ("done", "EACCES"))
        manifest = json.loads(site.tries("read", "package.json"))
        self.assertEqual(manifest, json.loads(files["package.json"]))

    def test_exception_outside_the_data_directory_covers_install_scripts(self) -> None:
        file = self.open_directory("common") / "file"
        self.deployed(self.project(f"touch {file}"), allowWrite=file.parent)
        self.assertTrue(file.exists())

    def test_variable_that_a_dependency_misses_is_named_with_its_setting(self) -> None:
        site = self.planned(self.project('test -n "$LICENCE" || { echo no LICENCE; exit 1; }'))
        failed = self.init(site, LICENCE="key")
        self.assertIn("installEnv LICENCE", failed.stderr)
        self.assertEqual(self.init(site, installEnv="LICENCE", LICENCE="key").returncode, 0)

    def test_settings_that_a_site_leaves_in_its_home_do_not_reach_its_next_build(self) -> None:
        site = self.deployed(self.project("true", build="echo clean > built"))
        site.tries("write", site.data / ".npmrc", "script-shell=/bin/false")
        self.service.ood("deploy", site.name)
        self.assertEqual(site.tries("read", "built"), "clean\n")

    def test_browser_that_a_package_downloads_can_be_run(self) -> None:
        download = 'mkdir -p "$PUPPETEER_CACHE_DIR" && cp /bin/echo "$PUPPETEER_CACHE_DIR/chrome"'
        site = self.deployed(self.project(download))
        chrome = site.tries("env", "PUPPETEER_CACHE_DIR") + "/chrome"
        self.assertEqual(site.tries("run", chrome, "started"), "started")

    def test_node_red_can_run_the_programs_of_its_plugins(self) -> None:
        self.registry.publish({"name": "node-red", "version": "1.0.0"}, {})
        files = self.project("true")
        files["package.json"] = files["package.json"].replace("native", "node-red")
        site = self.deployed(files)
        self.assertEqual(site.runs_dropped(site.data / ".node-red/installer"), "ran")
        self.assertEqual(site.runs_dropped(site.data / "miner"), "EACCES")
