"""The page shows the server, its problems, each site's day, and who did what."""

from __future__ import annotations

import re
import select
import socket
import sqlite3
from contextlib import closing
from socketserver import BaseRequestHandler, ThreadingTCPServer
from threading import Thread

from ood.common.clock import wall_time
from ood.traffic.historyfile import ADD
from tests.support.ood import wait_until
from tests.support.webpage import WebPageCase

FAILING = """
require('http').createServer((request, response) => {
  response.statusCode = request.url.startsWith('/pay') ? 500 : 200;
  response.end();
}).listen(process.env.PORT);
"""
SITE_URLS = "urls => import('/ui/js/overview.js').then(({ siteUrls }) => siteUrls({ urls }))"


def _tunnel(port: int) -> ThreadingTCPServer:
    """Return a server that forwards a free port to ``port``, as ``ssh -L`` does."""

    class Forwarder(BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection(("127.0.0.1", port)) as api:
                peers = {api: self.request, self.request: api}
                try:
                    while data := (ready := select.select(peers, [], [])[0][0]).recv(65536):
                        peers[ready].sendall(data)
                except ConnectionError:
                    return

    server = ThreadingTCPServer(("127.0.0.1", 0), Forwarder)
    server.daemon_threads = True
    return server


class Server(WebPageCase):
    def test_first_page_shows_the_server(self) -> None:
        self.show("#/")
        self.page.get_by_role("heading", name=socket.gethostname(), level=1).wait_for()
        for label, figure in (("Disk", "free"), ("Memory", "free"), ("Load", "CPU")):
            self.page.locator(".tile", has_text=label).get_by_text(figure).first.wait_for()
        self.page.locator(".tile", has_text="Last backup").get_by_role("link").wait_for()

    def test_site_shows_its_requests_and_has_filled_charts_on_opening(self) -> None:
        self.service.add_script("till", FAILING)
        self.addCleanup(self.service.ood, "delete", "till")
        for path in ("/", "/pay?card=1", "/pay?card=2"):
            self.ask(path, "till")
        wait_until(lambda: self.api("/apps/till/traffic")["week"]["errors"] == 2, "both count")
        minute = wall_time().timestamp() // 60 * 60 - 120
        with closing(sqlite3.connect(self.service.home / "history.sqlite")) as database, database:
            database.execute(ADD, ("till", minute, 0, 0, None, None, 1.0, 9 << 30))
        page = self.browser.page()
        self.addCleanup(page.context.close)
        page.goto(self.service.json("web")["url"])
        row = page.locator(".apps tr", has_text="till")
        row.locator("[data-label='Last 7 days']", has_text="2 errors").wait_for()
        address = f"http://till.localhost:{self.service.http_port}"
        self.assertEqual(row.locator("a.site").get_attribute("href"), address)
        self.show("#/apps/till", page)
        page.locator(".failing").get_by_role("cell", name="/pay", exact=True).wait_for()
        page.locator(".chart svg[aria-label^='Memory'][aria-label*='at most 9.0 GB']").wait_for()

    def test_link_to_a_site_prefers_https(self) -> None:
        urls = ["https://b.example", "http://a.example", "http://b.example", "http://127.0.0.1:30"]
        self.assertEqual(self.page.evaluate(SITE_URLS, urls), [urls[0], urls[1], urls[3]])

    def test_history_names_the_user_of_a_page_behind_a_tunnel(self) -> None:
        tunnel = _tunnel(self.service.api_port)
        self.addCleanup(tunnel.server_close)
        Thread(target=tunnel.serve_forever, daemon=True).start()
        self.addCleanup(tunnel.shutdown)
        self.api("/users/tina", "PUT", {"password": "a long password", "apps": None})
        self.addCleanup(self.service.ood, "user", "remove", "tina")
        page = self.browser.page()
        self.addCleanup(page.context.close)
        page.goto(f"http://localhost:{tunnel.server_address[1]}/")
        page.get_by_label("Name").fill("tina")
        page.get_by_label("Password or token").fill("a long password")
        page.get_by_role("button", name="Log in").click()
        page.get_by_role("button", name="Restart shop").click()
        page.locator(".toast", has_text="shop restarted").wait_for()
        self.show("#/events", page)
        page.get_by_label("Search the history").fill("tina page")
        page.locator(".feed li").nth(1).wait_for(state="detached")
        line = page.locator(".feed li", has_text=re.compile(r"Restart shop\s*tina · web interface"))
        line.wait_for()
