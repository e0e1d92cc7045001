"""New workers serve the home page before they get visitors."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.deployments.test_releases import HOST, Load
from tests.support.apps import nodes
from tests.support.http import get
from tests.support.ood import wait_until
from tests.support.sharedservice import shared_service

SERVER = """
let asked = 0;
require('http').createServer(async (request, response) => {
  const answer = (status, headers) => response.writeHead(status, headers).end('{"text": "TEXT"}');
  if (request.url !== '/') return answer(200);
  HOME
}).listen(process.env.PORT);
"""
WORKS = "answer(200)"
FAILS = "console.error('TypeError: no template'); answer(500)"
LOOPS = "answer(302, { location: `https://${request.headers.host}/` })"
DROPS = "request.socket.destroy()"
IMPATIENT = ("-s", "listenTimeout", "4s")
SINGLE = ("-s", "overlap", "false")


class VerificationTests(SynchronousTestCase):
    if not nodes():
        skip = "there is no node"

    def setUp(self):
        self.service = shared_service(self)
        self.source = self.service.directory / "source"
        self.source.mkdir()

    def write(self, text, home):
        (self.source / "server.js").write_text(SERVER.replace("TEXT", text).replace("HOME", home))

    def start(self, home=WORKS, *options):
        self.write("old", home)
        self.service.ood("init", HOST, str(self.source), *options)
        return self.service.run("start", HOST)

    def update(self, home, *options, status=0):
        self.write("new", home)
        return self.command("update", *options, status=status)

    def command(self, verb, *options, status=0):
        done = self.service.run(verb, HOST, *options)
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def served(self):
        return get(self.service.http_port, HOST, "/version").json()["text"]

    def assert_refused_unnoticed(self, home):
        with Load(self.service.http_port) as load:
            said = self.update(home, status=1)
        self.assertEqual((load.failures, load.texts, self.served()), ([], {"old"}, "old"))
        return said

    def test_release_that_answers_500_gets_no_visitor_unless_it_is_forced(self):
        self.start(WORKS, *IMPATIENT)
        said = self.assert_refused_unnoticed(FAILS)
        for text in ("verifying the home page", "GET / returned 500", "TypeError: no template"):
            self.assertIn(text, said)
        self.assertEqual(said.count("no template"), 1)
        self.assertNotIn("start command", said)
        said = self.command("update", "--no-verify")
        self.assertIn("its home page fails", said)
        self.assertNotIn("online", said)
        self.assertEqual(self.served(), "new")

    def test_release_that_loops_or_does_not_respond_is_refused(self):
        self.start(WORKS, *IMPATIENT)
        self.assertIn("redirects in a loop", self.assert_refused_unnoticed(LOOPS))
        self.assertIn("got no response", self.assert_refused_unnoticed(DROPS))

    def test_visitors_of_a_single_instance_app_wait_for_the_old_release(self):
        self.start(WORKS, *IMPATIENT, *SINGLE)
        self.assert_refused_unnoticed(FAILS)

    def test_single_instance_app_may_call_itself(self):
        self.start(WORKS, *SINGLE)
        self.update("answer((await fetch(`http://127.0.0.1:${process.env.PORT}/api`)).status)")
        self.assertEqual(self.served(), "new")

    def test_sleeping_app_keeps_its_release(self):
        self.start(WORKS, *IMPATIENT, "-s", "instances", "0-1", "-s", "idleTimeout", "1s")
        wait_until(lambda: "asleep" in self.service.run("status", HOST).stdout, "it sleeps", 60)
        self.update(FAILS, status=1)
        self.assertEqual(self.served(), "old")

    def test_every_worker_warms_up_without_visitors(self):
        self.start(WORKS, "-s", "instances", "2")
        with Load(self.service.http_port) as load:
            self.assertIn("is online", self.update("answer(++asked < 6 ? 503 : 200)"))
        self.assertEqual((load.failures, self.served()), ([], "new"))

    def test_app_that_listens_before_it_is_ready_gets_no_request_during_its_probation(self):
        self.start(WORKS, "--instances", "2", "-s", "minUptime", "6s")  # 2 s at the tests' speed
        self.update(f"if (process.uptime() < 2) throw new Error('not ready'); {WORKS}")
        self.assertEqual(self.served(), "new")

    def test_home_page_may_refuse_visitors(self):
        self.start("answer(404)")
        self.assertIn("is online", self.update("answer(401)"))

    def test_broken_app_still_updates_and_rolls_back_but_is_not_called_online(self):
        self.start(FAILS, *IMPATIENT)
        self.assertNotIn("online", self.update(FAILS))
        self.assertIn("is online", self.update(WORKS))
        self.assertIn("is not ready: its home page fails", self.command("rollback", status=3))
        self.assertEqual(get(self.service.http_port, HOST).status, 500)

    def test_setting_or_health_path_replaces_the_check(self):
        self.start(WORKS, "-s", "verify", "false")
        self.update(FAILS)
        self.command("rollback")
        self.service.ood("config", "-a", HOST, "--unset", "verify", "-s", "healthPath", "/up")
        self.command("deploy")
        self.assertEqual(self.served(), "new")

    def test_restart_with_a_harmful_setting_keeps_the_old_workers(self):
        self.start("answer(Number(process.env.STATUS || 200))", *IMPATIENT)
        self.service.ood("config", "-a", HOST, "-s", "env.STATUS", "500")
        self.assertIn("GET / returned 500", self.command("restart", status=1))
        self.assertEqual(get(self.service.http_port, HOST).status, 200)
        self.command("restart", "--no-verify")
        self.assertEqual(get(self.service.http_port, HOST).status, 500)

    def test_migration_that_breaks_both_releases_fails_with_the_way_back(self):
        home = "answer(require('fs').existsSync(`${process.env.STATE}/migrated`) ? 500 : 200)"
        migration = self.source / "migrate.js"
        migration.write_text("")
        release = ("-s", "releaseCommand", "node migrate.js", "--env", "STATE={data}")
        self.start(home, *IMPATIENT, *release)
        migration.write_text("require('fs').writeFileSync(`${process.env.STATE}/migrated`, '')")
        said = self.update(home, status=1)
        self.assertIn("the migration was applied", said)
        self.assertIn("the current release fails now, too", said)
        self.command("rollback", "--snapshot", said.split("--snapshot ")[1].split()[0], "--yes")
        self.assertEqual(get(self.service.http_port, HOST).status, 200)

    def test_redirect_loop_is_reported_after_a_failed_first_start(self):
        self.assertEqual(self.start("syntax error").returncode, 1)
        for said in (self.update(LOOPS), self.command("start")):
            self.assertIn("its home page redirects to itself", said)
            self.assertNotIn("online", said)

    def test_background_worker_that_cannot_start_is_reported(self):
        worker = self.source / "worker.js"
        worker.write_text("setInterval(() => {}, 1000)")
        self.start()
        self.service.ood("worker", "add", HOST, "mailer", "--", "node", "worker.js")
        self.assertNotIn("mailer", self.update(WORKS))
        worker.write_text("require('./missing')")
        self.assertRegex(self.update(WORKS), "background worker mailer can't start: .*missing")
