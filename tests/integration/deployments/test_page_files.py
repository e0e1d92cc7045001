"""A release must serve what its home page loads, if the previous one did."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from tests.support.http import get
from tests.support.ood import wait_until
from tests.support.sharedservice import shared_service
from tests.support.sources import write_sources

HOST = "shop.example"
OLD, NEW = "/assets/index-B4x9kQ2a.js", "/assets/index-Ck7p3Zw1.js"
SERVER = """
require('http').createServer(({ url, headers }, out) => {
  const redirect = (location) => out.writeHead(302, { location, 'set-cookie': 'a=b' }).end();
  %s
  const name = url.split('?')[0].replace(/\\/$/, '/index.html');
  require('fs').readFile(`dist${name}`, (error, data) =>
    out.writeHead(error ? 404 : 200).end(data));
}).listen(process.env.PORT);
"""


def page(*scripts):
    return "".join(f'<script src="{script}"></script>' for script in scripts)


class PageFileTests(SynchronousTestCase):
    def setUp(self):
        self.service = shared_service(self)
        self.source = self.service.directory / "source"
        write_sources(self.source, {"dist/index.html": page(OLD, "/never.js"), f"dist{OLD}": "1"})

    def start(self, *options, code=""):
        write_sources(self.source, {"server.js": SERVER % code})
        self.service.ood("init", HOST, str(self.source), "-s", "listenTimeout", "3s", *options)
        self.service.ood("start", HOST)

    def update(self, *scripts, refused=""):
        write_sources(self.source, {"dist/index.html": page(*scripts, "/never.js")})
        done = self.service.run("deploy", HOST)
        self.assertEqual(done.returncode, bool(refused), done.stdout + done.stderr)
        self.assertIn(refused, " ".join(done.stderr.split()))

    def get(self, path):
        return get(self.service.http_port, HOST, path)

    def test_missing_script_is_refused_but_a_kept_one_is_not(self):
        self.start()
        self.update(NEW, refused=f"a file of the home page: GET {NEW} returned 404")
        self.assertIn(OLD.encode(), self.get("/").body)
        (self.source / f"dist{OLD}").rename(self.source / f"dist{NEW}")
        self.update(NEW, OLD)
        self.assertEqual(self.get(OLD).status, 200)

    def test_login_page_of_a_single_instance_app_gets_no_html_for_its_script(self):
        code = f"if (!headers.cookie) return redirect('/login'); if (url != '{OLD}') url = '/'"
        self.start("-s", "overlap", "false", "-s", "healthPath", "/up", code=code)
        self.update(f"http://{HOST}{NEW}", refused="returned 200 with an HTML page")

    def test_files_that_the_proxy_finds_elsewhere_count(self):
        self.service.ood("init", "other", str(self.source / "dist"))
        write_sources(self.source, {"front/front.js": "1"})
        rules = {"frontend": "front", "routes./other": "other", "rewrites./v2/*": "/*"}
        rules["redirects./moved.js"] = OLD
        self.start(*(word for rule in rules.items() for word in ("-s", *rule)))
        foreign = ("//cdn.invalid/a.js", f"//{HOST}:1/b.js")
        self.update("/front.js", "/other/c.js", f"/v2{OLD}", "/moved.js", *foreign)
        (self.source / "front/front.js").unlink()
        self.update("/front.js", refused="GET /front.js returned 404")

    def test_listed_path_must_keep_working_even_if_the_app_is_asleep(self):
        write_sources(self.source, {"dist/cart": "1"})
        sleepy = ("-s", "instances", "0-1", "-s", "idleTimeout", "2s")
        self.start("-s", "verifyPaths", "/typo,/cart?key=1", *sleepy)
        wait_until(lambda: self.service.json("status", HOST)["state"] == "asleep", "it sleeps", 60)
        (self.source / "dist/cart").unlink()
        self.update(OLD, refused="one of verifyPaths: GET /cart returned 404")

    def test_static_site_with_a_missing_script_is_refused_unless_it_is_forced(self):
        self.service.ood("init", HOST, str(self.source / "dist"))
        self.service.ood("start", HOST)
        self.update(f"{OLD}?v=2")
        self.update(NEW, refused=f"GET {NEW} returned 404")
        self.service.ood("update", HOST, "--no-verify")
        self.assertIn(NEW.encode(), self.get("/").body)
