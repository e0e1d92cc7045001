"""An automation that fails is a problem, and its first remedy ends that."""

import subprocess
from urllib.parse import urlsplit
from urllib.request import ProxyHandler, Request, build_opener

from tests.integration.deployments.test_push_and_overlap import NAME, RepositoryCase
from tests.support.gitserver import GitServer
from tests.support.ood import wait_until


class AutomationTests(RepositoryCase):
    def setUp(self):
        super().setUp()
        self.marker = self.service.directory / "broken"
        self.commit("old", f"if (require('fs').existsSync('{self.marker}')) throw Error('broken');")
        self.server = GitServer(self, self.source)
        self.service.ood("init", NAME, self.server.url)
        self.service.ood("start", NAME)

    def listed(self, severity="problems"):
        found = self.service.json("problems")[severity]
        return [each for each in found if each["kind"] in {"update", "automation"}]

    def follow(self, finding, typed=""):
        command, env = ("sh", "-c", finding["command"]), self.service.environment
        done = subprocess.run(
            command, input=typed, env=env, text=True, capture_output=True, check=False
        )
        self.assertEqual((done.returncode, self.listed(), self.listed("advice")), (0, [], []), done)
        return done.stdout + done.stderr

    def test_expired_token_is_replaced_by_the_printed_command(self):
        self.service.ood("config", "-a", NAME, "-s", "updateSchedule", "yearly")
        self.server.token = "second/secret@"
        self.commit("new")
        error = self.service.run("update", NAME).stderr
        [problem] = self.listed()
        self.assertIn(problem["command"], error)
        said = self.follow(problem, self.server.token)
        self.assertEqual(self.page(), "new")
        self.assertNotIn("secret", f"{error}{problem}{said}")

    def test_schedule_finds_an_expired_token_by_itself(self):
        self.server.token = "second"
        self.service.ood("config", "-a", NAME, "-s", "updateSchedule", "* * * * * *")
        wait_until(self.listed, "the problem", seconds=150)
        self.follow(self.listed()[0], self.server.token)

    def test_failed_build_is_advice_after_a_command_and_a_problem_after_a_push(self):
        hook = self.service.json("deploy", NAME, "--on-push")
        self.service.ood("config", "-a", NAME, "-s", "buildCommand", "node --check server.js")
        self.commit("bad", "}")
        failed = self.service.run("update", NAME)
        self.assertIn("SyntaxError", failed.stdout + failed.stderr)
        self.assertEqual(self.listed(), [])
        self.assertIn("SyntaxError", self.listed("advice")[0]["cause"])
        url = f"http://127.0.0.1:{self.service.http_port}{urlsplit(hook['url']).path}"
        push = Request(url, b"{}", {"Host": NAME, "X-Gitlab-Token": hook["secret"]})
        build_opener(ProxyHandler({})).open(push).close()
        wait_until(self.listed, "the problem")
        self.service.stop()
        self.service.start()
        self.assertIn("SyntaxError", self.listed()[0]["cause"])
        self.commit("fixed")
        self.follow(self.listed()[0])

    def test_failed_scheduled_restart_is_a_problem_until_a_restart_works(self):
        self.marker.touch()
        self.service.ood("config", "-a", NAME, "-s", "cronRestart", "* * * * * *")
        wait_until(self.listed, "the problem")
        self.service.ood("config", "-a", NAME, "-s", "cronRestart", "yearly")
        self.marker.unlink()
        self.follow(self.listed()[0])
