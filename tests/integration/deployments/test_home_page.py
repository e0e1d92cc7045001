"""What ``ood start`` says about a real app's home page."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from tests.support.apps import nodes
from tests.support.ood import RunningOod

SERVER = """
require('http').createServer((request, response) => {
  const { MODE } = process.env;
  if (MODE === 'closed') return response.writeHead(request.url === '/' ? 503 : 200).end();
  if (MODE === 'trust' && request.headers['x-forwarded-proto'] === 'https') return response.end();
  if (request.headers.cookie === 'seen=1') return response.end();
  if (MODE === 'cookie') response.setHeader('Set-Cookie', 'seen=1');
  response.writeHead(302, { location: `https://${request.headers.host}/` }).end();
}).listen(process.env.PORT);
"""


class HomePageTests(SynchronousTestCase):
    if not nodes():
        skip = "there is no node"

    def setUp(self) -> None:
        self.service = RunningOod(next(iter(nodes().values())))
        self.addCleanup(self.service.close)
        self.service.start()

    def start(self, mode: str, *options: str) -> str:
        directory = self.service.directory / mode
        directory.mkdir()
        (directory / "server.js").write_text(SERVER)
        self.service.ood("init", mode, "--cwd", str(directory), "--env", f"MODE={mode}", *options)
        return self.service.ood("start", mode)

    def test_only_a_redirect_that_never_ends_is_reported(self) -> None:
        self.assertIn("ood terminates HTTPS", self.start("always"))
        self.assertNotIn("redirects", self.start("trust") + self.start("cookie"))

    def test_unavailable_home_page_is_accepted_with_a_health_check(self) -> None:
        self.assertIn("unavailable (503)", self.start("closed", "-s", "healthPath", "/check"))
