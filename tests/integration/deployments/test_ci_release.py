"""A developer deploys with a token, and gets no further than the app."""

from __future__ import annotations

import os
import shlex
from urllib.parse import urlsplit

from ood.common import landlock
from tests.integration.deployments import test_push_and_overlap as repository
from tests.integration.deployments.test_push_and_overlap import NAME, SERVER
from tests.support.ci import CURL, WORKFLOW_STEP, publish, run_job
from tests.support.ood import OOD, wait_until
from tests.support.sources import write_sources

FAILING = {"package.json": {"scripts": {"build": "echo out of cheese; exit 1"}}}


class TokenTests(repository.RepositoryCase):
    if os.geteuid() != 0 or not landlock.version():
        skip = "developers need a sandbox, and so root and Landlock"

    def setUp(self) -> None:
        super().setUp()
        self.first = self.commit("v1")
        self.init()
        self.service.ood("start", NAME)
        token = self.service.ood("token", "add", "ci", "--app", NAME, "--expires", "1d").strip()
        url = f"http://127.0.0.1:{self.service.api_port}"
        self.env = {"OOD_API_URL": url, "OOD_API_TOKEN": token}

    def job(self, script: str, status: int = 0) -> str:
        ended, output = run_job(script, self.env)
        self.assertEqual(ended, status, output)
        return output

    def ood(self, *arguments: str, status: int = 0) -> str:
        return self.job(shlex.join((*OOD, *arguments)), status)

    def ood_over_https(self, *arguments: str) -> str:
        public, hosts = publish(self.service, "127.0.0.1"), self.service.directory / "hosts"
        hosts.write_text(f"127.0.0.1 {urlsplit(public['OOD_API_URL']).hostname}\n")
        script = f"mount --bind {hosts} /etc/hosts && {shlex.join((*OOD, *arguments))}"
        status, output = run_job(f"unshare -m sh -c {shlex.quote(script)}", self.env | public)
        self.assertEqual(status, 0, output)
        return output

    def test_curl_waits_shows_the_log_and_fails_with_the_deployment(self) -> None:
        local = dict(self.env)
        public = self.env = local | publish(self.service, "127.0.0.1")
        self.commit("v2")
        self.assertRegex(self.job(CURL), r"(?s) s  fetching .*\nDeployed: shop.example is online")
        self.assertEqual(self.page(), "v2")
        write_sources(self.source, FAILING)
        self.commit("v3")
        for env, status in ((local, 18), (public, 56)):
            self.env = env
            self.assertRegex(self.job(CURL, status), r"(?s)out of cheese\n.*\nFailed: ")
        self.assertEqual(self.page(), "v2")
        self.env["GITHUB_SHA"] = self.first
        self.job(WORKFLOW_STEP)
        self.assertEqual(self.page(), "v1")
        self.assertIn(f"developer of {NAME}", self.service.ood("token", "list"))
        add = ("user", "add", "dev", "--app", NAME, "--read-only", "--home", str(self.service.home))
        added = self.job(f"echo correct horse | {shlex.join((*OOD, *add))}")
        self.assertIn(f"viewer of {NAME}", added)
        self.service.ood("token", "revoke", "ci")
        self.assertIn("revoked", self.job(CURL, 22))

    def test_command_uploads_a_directory_or_an_archive(self) -> None:
        files = {
            "server.js": "console.log('hello');" + SERVER.replace("PAGE", "laptop"),
            "ood.json": {"domains": [f"pay.{NAME}"], "buildCommand": "echo has $(ls -A)"},
            ".gitignore": "private.txt",
            "private.txt": "",
            "large.txt": os.urandom(1 << 20).hex(),
        }
        write_sources(self.source, files)
        log = self.ood_over_https("deploy", NAME, str(self.source))
        self.assertIn("has .gitignore large.txt ood.json server.js", log)
        self.assertEqual(self.page(), "laptop")
        self.assertEqual(self.service.json("config", "-a", NAME)["domains"], [])
        self.assertIn("online", self.ood("status", NAME))
        self.assertIn("hello", self.ood("log", NAME, "--grep", "hel+o"))
        self.assertIn(str(self.source), self.ood("config", "-a", NAME))

        write_sources(self.source, {**FAILING, "ood.json": {}})  # ends its buildCommand
        archive = str(self.service.directory / "site.tgz")
        self.job(f"tar -czf {archive} -C {self.source} ood.json package.json server.js")
        self.assertIn("out of cheese", self.ood("deploy", NAME, archive, status=1))
        self.assertEqual([*(self.service.home / "run/uploads").iterdir()], [])
        self.ood("rollback", NAME)
        self.assertEqual(self.page(), "v1")

    def test_fetching_stays_in_the_sandbox_whatever_the_variables_say(self) -> None:
        outside = self.service.directory / "gitconfig"
        outside.write_text("[safe]\ndirectory = *\n")
        self.ood(
            "env",
            NAME,
            "GIT_CONFIG_COUNT=1",
            "GIT_CONFIG_KEY_0=include.path",
            f"GIT_CONFIG_VALUE_0={outside}",
        )
        self.assertIn(f"{outside}': Permission denied", self.job(CURL, 18))


class WebhookTests(repository.RepositoryCase):
    def test_post_with_the_secret_and_no_message_deploys(self) -> None:
        self.commit("v1")
        self.init()
        self.service.ood("start", NAME)
        hook = self.service.json("deploy", NAME, "--on-push")
        url = f"http://127.0.0.1:{self.service.http_port}{urlsplit(hook['url']).path}"
        post = f'curl -sS -X POST {url} -H "Host: {NAME}" -H "X-Gitlab-Token: $SECRET"'
        self.assertIn("is wrong", run_job(post, {"SECRET": "guess"})[1])
        self.commit("v2")
        self.assertIn("is being deployed", run_job(post, {"SECRET": hook["secret"]})[1])
        wait_until(lambda: self.page() == "v2", "it is deployed")
        self.assertIn("ood help ci", run_job(f"{post} -d {{}}", {"SECRET": hook["secret"]})[1])
        self.service.ood("config", "-a", NAME, "--unset", "onPush")
        wait_until(lambda: not self.service.run("delete", NAME, "--purge").returncode, "it is idle")
