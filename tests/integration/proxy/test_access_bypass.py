"""A guard holds by every way to its content: other names, other URLs, and the workers' ports."""

from __future__ import annotations

import gzip
import json
import os
import pwd
import re
import shutil
import socket
import subprocess
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.model.http.passwords import make_hash
from ood.net.interfaces import machine_addresses
from tests.support import forks
from tests.support.apps import nodes
from tests.support.http import ANSWER_SECONDS, Client, get
from tests.support.ood import COMMAND_SECONDS, wait_until
from tests.support.ports import free_ports
from tests.support.sharedservice import shared_service
from tests.support.sources import write_sources

NAMED = """
const server = require('http').createServer((request, response) => {
  response.setHeader('Cache-Control', 'public, max-age=600');
  response.end(JSON.stringify({ port, login: request.headers.authorization }));
}).listen(process.env.PORT);
const { port } = server.address();
"""
TALKATIVE = """
require('http').createServer((request, response) => {
  response.writeEarlyHints({ link: '</secret-hint.js>; rel=preload' });
  response.write('secret-body');
  response.addTrailers({ 'X-Sum': 'secret-trailer' });
  response.end();
}).listen(process.env.PORT);
"""
HASH = make_hash(b"secret", b"0123456789abcdef")
ANN = "Basic " + b64encode(b"ann:secret").decode()


def outer_address() -> str:
    """Return an address of this machine from which a client looks like any visitor."""
    for address in machine_addresses():
        if ip_address(address).version == 4 and not ip_address(address).is_loopback:
            return address
    raise SkipTest("this machine has no address but loopback")


class WaysTestCase(SynchronousTestCase):
    def setUp(self) -> None:
        if not nodes():
            raise SkipTest("node is not installed")
        self.service = shared_service(self)

    def set(self, app: str, values: dict[str, str]) -> None:
        pairs = (word for pair in values.items() for word in ("-s", *pair))
        self.service.ood("config", *(("-a", app) if app else ()), *pairs)

    def status(self, host: str, path: str = "/", address: str = "127.0.0.1", **fields: str) -> int:
        return get(self.service.http_port, host, path, address=address, **fields).status


class LocalNameTests(WaysTestCase):
    def test_local_name_is_for_this_machine_only(self) -> None:
        outer, port = outer_address(), self.service.http_port
        self.service.add_script("shop.example", NAMED)
        self.service.add_script("inner", NAMED)
        self.set("inner", {"cache": "true"})
        for host in ("inner.localhost", "INNER.localhost.:80", "shop.example.localhost"):
            for _ in range(3):  # so that the cache repeats it
                self.assertEqual(200, self.status(host), host)
            self.assertEqual(404, self.status(host, address=outer), host)
            self.assertEqual(404, self.status(host, address=outer, Connection="close"), host)
            with Client(port, "shop.example", outer) as held:
                self.assertEqual(200, held.ask().status)
                self.assertEqual(404, held.ask(host=host).status, host)
                self.assertEqual(404, held.ask(f"http://{host}/").status, host)
        self.assertEqual(404, self.status("inner.localhost", Via="1.1 tunnel"))
        self.assertEqual(200, self.status("shop.example.localhost", X_Forwarded_For="192.0.2.1"))
        self.set("", {"trustedProxies": "127.0.0.1"})
        self.assertEqual(404, self.status("shop.example.localhost", X_Forwarded_For="192.0.2.1"))
        self.assertEqual(200, self.status("inner.localhost"))
        self.set("inner", {"domains": "inner.localhost"})
        self.assertEqual(200, self.status("inner.localhost", address=outer))

    def test_request_through_an_untrusted_local_proxy_is_not_local(self) -> None:
        self.service.add_script("shop.example", NAMED)
        self.set("shop.example", {"allow": "127.0.0.1"})
        self.assertEqual(200, self.status("shop.example"))
        for client in ("192.0.2.1", "127.0.0.1", "unknown"):
            self.assertEqual(403, self.status("shop.example", X_Forwarded_For=client))
        self.set("shop.example", {"allow": "[]", "deny": "192.0.2.1"})
        self.assertEqual(403, self.status("shop.example", X_Forwarded_For="192.0.2.1"))
        self.assertEqual(200, self.status("shop.example", X_Forwarded_For="192.0.2.2"))


class PartTests(WaysTestCase):
    def test_guards_of_a_site_cover_its_part(self) -> None:
        self.service.add_script("shop", NAMED)
        self.service.add_script("other", NAMED)
        own_port = self.service.add_script("api", NAMED)
        self.set("api", {"partOf": "shop", "domains": "api.example"})
        self.set("other", {"routes./x": "api strip"})
        ways = (("api.localhost", ""), ("api.example", ""), ("other.localhost", "/x"))

        def statuses(path: str, **fields: str) -> set[int]:
            return {self.status(host, below + path, **fields) for host, below in ways}

        with Client(self.service.http_port, "api.example") as held:
            self.assertEqual(200, held.ask().status)
            self.set("shop", {"routes./api": "api strip", "basicAuth.ann": HASH})
            wait_until(lambda: held.ask().status == 401, "the worker returns its requests")
        self.assertEqual({401}, statuses("/orders"))
        self.assertEqual({200}, statuses("/orders", Authorization=ANN))
        answer = get(self.service.http_port, "api.example", Authorization=ANN)
        self.assertNotIn("login", answer.json())
        self.set("api", {"requestHeaders.Authorization": "Bearer own"})
        answer = get(self.service.http_port, "api.example", Authorization=ANN)
        self.assertEqual("Bearer own", answer.json()["login"])
        self.assertEqual(200, get(own_port, "127.0.0.1", address="127.0.0.1").status)

        self.set("api", {"cache": "true"})
        self.set("shop", {"basicAuthPaths": "/api/admin", "rules./api/office": "deny=all"})
        self.assertEqual({200}, statuses("/orders"))
        for _ in range(3):
            self.assertEqual({200}, statuses("/admin", Authorization=ANN))
        for path in ("/admin", "/ADMIN/x", "/x/../admin"):
            self.assertEqual({401}, statuses(path), path)
        self.assertEqual(401, self.status("api.example", "/../admin"))
        self.assertEqual({403}, statuses("/office"))
        self.service.ood("maintenance", "shop", "on")
        self.assertEqual({503}, statuses("/orders"))

    def test_part_is_closed_while_its_site_is_missing(self) -> None:
        own_port = self.service.add_script("api", NAMED)
        with Client(self.service.http_port, "api.localhost") as held:
            self.assertEqual(200, held.ask().status)
            self.set("api", {"partOf": "shop"})
            wait_until(lambda: held.ask().status == 503, "the worker returns its requests", 20)
        self.assertEqual(503, self.status("api.localhost"))
        self.assertEqual(200, get(own_port, "127.0.0.1", address="127.0.0.1").status)
        self.assertIn("shop, which doesn't exist", self.service.run("status", "api").stdout)
        self.service.add_script("shop", NAMED)
        self.assertEqual(200, self.status("api.localhost"))


class FileTests(WaysTestCase):
    def files(self, *names: str) -> Path:
        root = self.service.directory / "www"
        for name in names:
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(name)
        return root

    def test_guards_of_a_file_hold_for_every_url(self) -> None:
        root = self.files(
            "report.json", "private/index.htm", "app.html", "plan.html", "open.html", "vault/a.txt"
        )
        (root / "report.json.gz").write_bytes(gzip.compress(b"report.json"))
        (root / "latest").symlink_to("vault")
        self.service.ood("init", "files", "--static", str(root), "--port", str(*free_ports(1)))
        self.service.ood("start", "files")
        self.service.add_script("front", NAMED)
        self.set("front", {"routes./f": "files strip"})
        self.set("files", {
            "basicAuth.ann": HASH, "basicAuthPaths": "/report.json,/private/index.htm,/plan,/vault",
            "rules./app.html": "allow=192.0.2.0/24", "fallback": "app.html",
        })  # fmt: skip
        for host, below in (("files.localhost", ""), ("front.localhost", "/f")):
            for path in ("/report.json.gz", "/private/", "/plan.html", "/latest/a.txt"):
                self.assertEqual(401, self.status(host, below + path), path)
                answer = get(self.service.http_port, host, below + path, Authorization=ANN)
                self.assertEqual(200, answer.status, path)
                self.assertIn("private", answer.headers["Cache-Control"])
            self.assertEqual(403, self.status(host, f"{below}/anything"))
            self.assertEqual(200, self.status(host, f"{below}/open"))
        self.set("front", {"rules./f/open": "deny=all"})
        self.assertEqual(403, self.status("front.localhost", "/f/open.html"))

        self.service.ood("config", "-a", "files", "--unset", "basicAuthPaths")
        self.set("files", {"rules./open": "basicAuth=off", "rules./plan.html": "basicAuth=off"})
        for path, status in (("/open", 200), ("/plan.html", 200), ("/open/missing", 403)):
            self.assertEqual(status, self.status("files.localhost", path), path)

    def test_guards_of_a_front_end_hold_for_its_fallback(self) -> None:
        self.service.add_script(
            "shop", NAMED.replace("response.end", "response.writeHead(404).end")
        )
        self.files("index.html").rename(self.service.directory / "shop" / "dist")
        self.set("shop", {"frontend": "dist", "rules./index.html": "allow=192.0.2.0/24"})
        self.assertEqual(404, self.status("shop.localhost", "/cart", Accept="text/html"))
        self.set("shop", {"rules./index.html": "allow=127.0.0.1"})
        self.assertEqual(200, self.status("shop.localhost", "/cart", Accept="text/html"))
        index = self.service.directory / "shop" / "dist" / "index.html"
        index.rename(index.with_name("members.html"))
        index.symlink_to("members.html")
        self.assertEqual(200, self.status("shop.localhost", "/cart", Accept="text/html"))
        self.set("shop", {"rules./members.html": "allow=192.0.2.0/24"})
        self.assertEqual(404, self.status("shop.localhost", "/cart", Accept="text/html"))

    def test_new_guard_of_a_fallback_covers_its_cached_copy(self) -> None:
        self.service.add_script(
            "shop", "require('http').createServer((_, r) => r.writeHead(404).end())"
            ".listen(process.env.PORT)"
        )  # fmt: skip
        self.files("index.html").rename(self.service.directory / "shop" / "dist")
        self.set("", {"edges": "1"})
        self.set(
            "shop", {"frontend": "dist", "cache": "true", "headers.Cache-Control": "max-age=600"}
        )
        for _ in range(3):
            self.assertEqual(200, self.status("shop.localhost", "/cart", Accept="text/html"))
        self.set("shop", {"rules./index.html": "allow=192.0.2.0/24"})
        self.assertEqual(404, self.status("shop.localhost", "/cart", Accept="text/html"))


class RuleTests(WaysTestCase):
    def test_preflight_gets_neither_hints_nor_trailers_of_a_protected_site(self) -> None:
        if shutil.which("curl") is None:
            raise SkipTest("curl is not installed")
        self.service.add_script("shop", TALKATIVE)
        self.set("shop", {"basicAuth.ann": HASH, "default": "true"})

        def answer(*options: str) -> str:
            url = f"http://127.0.0.1:{self.service.http_port}/"
            command = ["curl", "-si", "--noproxy", "*", "--http2-prior-knowledge", *options, url]
            return subprocess.run(command, capture_output=True, text=True, check=True).stdout

        self.assertEqual(3, answer("-u", "ann:secret").count("secret-"))
        fields = ("-H", "Origin: http://a.example", "-H", "Access-Control-Request-Method: GET")
        preflight = answer("-X", "OPTIONS", *fields)
        self.assertIn("HTTP/2 200", preflight)
        self.assertNotIn("secret-", preflight)

    def test_repeated_deny_in_a_rule_refuses_all_its_addresses(self) -> None:
        place = ("--static", str(self.service.directory), "--port", str(*free_ports(1)))
        self.service.ood("init", "files", *place)
        self.service.ood("start", "files")
        self.set("files", {"rules./admin": "deny=127.0.0.1 deny=192.0.2.1"})
        self.assertEqual(403, self.status("files.localhost", "/admin"))

    def test_guard_that_protects_less_than_it_seems_is_refused_or_warned_of(self) -> None:
        place = ("--static", str(self.service.directory), "--port", str(*free_ports(1)))
        self.service.ood("init", "files", *place)
        self.set("files", {"basicAuth.ann": HASH, "allow": "192.0.2.0/24"})

        for pattern in ("/*.pdf", "/a/*/b", "/users/:id", "/(a|b)", "/a;/b", "/report*"):
            for change in (("basicAuthPaths", pattern), (f"rules.{pattern}", "allow=192.0.2.1")):
                done = self.service.run("config", "-a", "files", "-s", *change)
                self.assertEqual(1, done.returncode, change)
                self.assertIn("is not a pattern", " ".join(done.stderr.split()))
        self.set("files", {"basicAuthPaths": "/admin/*,/wiki/Special:Users"})

    def test_each_command_says_what_it_opens_or_leaves_open(self) -> None:
        place = ("--static", str(self.service.directory), "--port", str(*free_ports(1)))
        self.service.ood("init", "files", *place)
        self.service.ood("start", "files")
        self.set("files", {"allow": "192.0.2.0/24", "rules./api": "basicAuth=off"})
        done = self.service.run("config", "-a", "files", "-s", "basicAuth.ann", HASH)
        self.assertIn("files/api stays open without a password", done.stderr)
        done = self.service.run("config", "-a", "files", "-s", "allow", "")
        self.assertIn("--unset allow", done.stderr)
        done = self.service.run("--json", "config", "-a", "files", "--unset", "allow")
        self.assertEqual(
            ["files is now open to all addresses."], json.loads(done.stdout)["warnings"]
        )
        self.set("files", {"basicAuthPaths": "/api/admin"})
        self.assertEqual(401, self.status("files.localhost", "/api/admin"))
        self.assertEqual(404, self.status("files.localhost", "/api/other"))

    def test_change_opens_nothing_that_it_does_not_ask_to_open(self) -> None:
        for name in ("shop.example", "panel"):
            place = ("--static", str(self.service.directory), "--port", str(*free_ports(1)))
            self.service.ood("init", name, *place)
            self.service.ood("start", name)
        self.set("shop.example", {"routes./a": "panel strip", "rules./a": "allow=192.0.2.1"})
        self.set("shop.example", {"rules./a": "rateLimit=10/m"})
        self.assertEqual(403, self.status("shop.example", "/a/x"))
        route = ("config", "-a", "shop.example", "-s", "routes./b", "panel strip")
        done = self.service.run(*route)
        self.assertEqual(1, done.returncode)
        self.assertIn("bypassing the access rules of shop.example/a", " ".join(done.stderr.split()))
        self.assertNotIn("/b", self.service.ood("config", "-a", "shop.example", "-g", "routes"))
        self.service.ood(*route, "--accept-loss", done.stderr.split("--accept-loss")[1].split()[0])
        self.service.ood("config", "-a", "shop.example", "--unset", "rules./a.allow")
        self.assertEqual(404, self.status("shop.example", "/a/x"))
        self.assertIn("10/m", self.service.ood("config", "-a", "shop.example", "-g", "rules./a"))


class WorkerPortTests(WaysTestCase):
    def test_port_of_node_without_the_guard_is_closed(self) -> None:
        outer = outer_address()
        self.service.add_script("shop", NAMED)
        self.set("shop", {"handoff": "never"})
        self.service.ood("restart", "shop")
        address = outer, get(self.service.http_port, "shop.localhost").json()["port"]
        self.assertRaises(ConnectionRefusedError, socket.create_connection, address, ANSWER_SECONDS)


class OwnerTests(WaysTestCase):
    def add_project(self, name: str, settings: dict[str, object]) -> Path:
        source = self.service.directory / "source"
        source.mkdir()
        (source / "index.html").write_text("secret")
        (source / "ood.json").write_text(json.dumps(settings))
        user = ("--user", "root") if os.geteuid() == 0 else ()
        self.service.ood("init", name, str(source), "--port", str(*free_ports(1)), *user)
        return source

    def test_app_that_is_added_again_has_its_access_rules(self) -> None:
        source = self.add_project("notes", {"rules": {"/office": "allow=192.0.2.1"}})
        self.set("notes", {"basicAuth.ann": HASH})
        (source / "ood.json").write_text("{}")
        port = ("--port", str(*free_ports(1)))
        from_source = (str(source), *(("--user", "root") if os.geteuid() == 0 else ()))
        self.service.ood("delete", "notes")
        done = self.service.run("init", "notes", *from_source, *port)
        self.assertIn("/office is now open", " ".join(done.stderr.split()))
        self.assertEqual(1, done.returncode)
        (source / "ood.json").unlink()
        for place in (from_source, ("--static", str(source))):
            self.service.ood("init", "notes", *place, *port)
            self.service.ood("start", "notes")
            self.assertEqual(401, self.status("notes.localhost"))
            self.assertEqual(200, self.status("notes.localhost", Authorization=ANN))
            self.assertEqual(403, self.status("notes.localhost", "/office", Authorization=ANN))
            self.service.ood("delete", "notes")

    def test_access_rules_stay_with_the_data_while_the_app_is_a_worker(self) -> None:
        write_sources(directory := self.service.directory / "notes", {"server.js": NAMED})
        init, port = ("init", "notes", "--cwd", str(directory)), str(*free_ports(1))
        self.service.ood(*init, "--port", port, "-s", "basicAuth.ann", HASH)
        for _ in range(2):
            self.service.ood("delete", "notes")
            self.service.ood(*init, "--worker")
        self.service.ood("delete", "notes")
        self.service.ood(*init, "--port", port)
        self.assertEqual(["ann"], [*self.service.json("config", "-a", "notes")["basicAuth"]])
        self.service.ood("delete", "notes")
        self.service.ood(*init, "--worker")
        self.set("notes", {"type": "node", "port": port})
        self.service.ood("start", "notes")
        self.assertEqual(401, self.status("notes.localhost"))

    def test_access_rules_of_the_project_apply_in_its_own_directory(self) -> None:
        (self.service.directory / "ood.json").write_text(json.dumps({"basicAuth": {"ann": HASH}}))
        place = ("--static", str(self.service.directory), "--port", str(*free_ports(1)))
        self.service.ood("init", "files", *place)
        self.service.ood("start", "files")
        self.set("files", {"rateLimit": "100/s"})
        self.assertEqual(401, self.status("files.localhost"))

    def test_access_rules_in_the_directory_of_the_app_apply(self) -> None:
        source = self.add_project("site", {})
        (source / "web").mkdir()
        (source / "index.html").rename(source / "web" / "index.html")
        (source / "ood.json").write_text(json.dumps({"directory": "web"}))
        (source / "web" / "ood.json").write_text(json.dumps({"basicAuth": {"ann": HASH}}))
        self.service.ood("update", "site")
        self.service.ood("start", "site")
        self.assertEqual(401, self.status("site.localhost"))

    def test_release_that_conflicts_with_the_administrator_is_refused(self) -> None:
        users = {"basicAuth": {"ann": HASH}}
        source = self.add_project("shop.example", users)
        self.set("shop.example", {"basicAuthPaths": "/index.html"})
        self.service.ood("start", "shop.example")
        place = ("--static", str(source), "--port", str(*free_ports(1)))
        self.service.ood("init", "admin.shop.example", *place)
        for settings, problem in (
            ({}, "protects nothing without a login"),
            ({**users, "domains": ["admin.shop.example"]}, "belongs to the app"),
        ):
            (source / "ood.json").write_text(json.dumps(settings))
            done = self.service.run("update", "shop.example")
            self.assertEqual(1, done.returncode, settings)
            self.assertIn(problem, " ".join(done.stderr.split()))
            self.assertEqual(401, self.status("shop.example"))

    def test_update_says_what_it_opens_and_a_rollback_what_it_keeps(self) -> None:
        source = self.add_project("stage", {})
        for settings in ({"basicAuth": {"ann": HASH}}, {"deny": ["192.0.2.1"]}):
            (source / "ood.json").write_text(json.dumps(settings))
            done = self.service.run("update", "stage")
        self.assertIn("stage is now open without a password", done.stdout + done.stderr)
        done = self.service.run("rollback", "stage")
        self.assertIn("keeps the access rules of a later release (deny)", done.stdout + done.stderr)

    def test_package_file_with_settings_is_not_served(self) -> None:
        package = self.service.directory / "package.json"
        place = ("--static", str(self.service.directory), "--port", str(*free_ports(1)))
        self.service.ood("init", "files", *place)
        self.service.ood("start", "files")
        for content, status in (({"version": "1"}, 200), ({"ood": {"env": {"A": "b"}}}, 404)):
            package.write_text(json.dumps(content))
            self.assertEqual(status, self.status("files.localhost", "/package.json"))

    def test_pattern_in_a_guard_of_the_project_is_refused(self) -> None:
        source = self.add_project("stage", {})
        rules = {"/admin/**": {"allow": ["192.0.2.0/24"]}, "/*.js": "headers.X-Kind=script"}
        (source / "ood.json").write_text(json.dumps({"rules": rules}))
        done = self.service.run("update", "stage")
        self.assertEqual(1, " ".join((done.stdout + done.stderr).split()).count("not a pattern"))
        self.assertEqual(1, done.returncode)

    def test_user_of_the_project_is_not_said_to_be_removed(self) -> None:
        self.add_project("stage", {"basicAuth": {"ann": HASH}})
        done = self.service.run("password", "stage", "ann", "--remove")
        self.assertNotEqual(0, done.returncode)
        self.assertIn("ann can still log in", done.stderr)

    def test_project_cannot_open_what_the_administrator_closed(self) -> None:
        source = self.add_project("stage", {})
        self.set("stage", {"basicAuth.ann": HASH, "allow": "192.0.2.0/24"})
        self.service.ood("start", "stage")
        opened = {"rules": {"/": {"basicAuth": [], "allow": ["0.0.0.0/0"]}}}
        (source / "ood.json").write_text(json.dumps(opened))
        done = self.service.run("update", "stage")
        self.assertIn("could loosen", " ".join((done.stdout + done.stderr).split()))
        self.assertEqual(403, self.status("stage.localhost", Authorization=ANN))
        self.service.ood("config", "-a", "stage", "--unset", "allow")
        self.assertEqual(401, self.status("stage.localhost"))

    def test_page_is_guarded_as_soon_as_its_release_answers(self) -> None:
        self.assert_guarded_from_the_start("update")

    def test_page_is_guarded_as_soon_as_the_first_release_of_a_directory_answers(self) -> None:
        self.assert_guarded_from_the_start("deploy")

    def assert_guarded_from_the_start(self, verb: str) -> None:
        source = self.service.directory / "source"
        source.mkdir()
        server = "require('http').createServer((_, r) => r.end('%s')).listen(process.env.PORT)"
        (source / "server.js").write_text(server % "public")
        user = ("--user", "root") if os.geteuid() == 0 else ()
        place, command = (str(source),), ("update", "shop")
        if verb == "deploy":
            own = shutil.copytree(source, self.service.directory / "own")
            place, command = ("--cwd", str(own)), ("deploy", "shop", str(source))
        self.service.ood("init", "shop", *place, "--port", str(*free_ports(1)), *user)
        self.service.ood("start", "shop")
        guards = {"basicAuth": {"ann": HASH}, "basicAuthPaths": ["/admin"]}
        (source / "ood.json").write_text(json.dumps(guards))
        (source / "server.js").write_text("process.exit(1)")
        self.assertEqual(1, self.service.run(*command).returncode)
        self.assertEqual(200, self.status("shop.localhost", "/admin"))

        (source / "server.js").write_text(server % "secret")
        seen = set()
        with ThreadPoolExecutor() as threads:
            update = threads.submit(self.service.ood, *command)

            def visited_to_the_end() -> bool:
                seen.add(get(self.service.http_port, "shop.localhost", "/admin").body)
                return update.done()

            wait_until(visited_to_the_end, "the update ends", COMMAND_SECONDS)
            update.result()
        self.assertNotIn(b"secret", seen)
        self.assertEqual(401, self.status("shop.localhost", "/admin"))

    def test_page_of_a_part_is_guarded_while_it_is_a_release_ahead_of_its_site(self) -> None:
        source = self.service.directory / "source"
        source.mkdir()
        server = "require('http').createServer((_, r) => r.end('%s')).listen(process.env.PORT)"
        (source / "server.js").write_text(server % "public")
        user = ("--user", "root") if os.geteuid() == 0 else ()
        for name in ("api", "shop"):
            self.service.ood("init", name, str(source), "--port", str(*free_ports(1)), *user)
        self.set("api", {"partOf": "shop"})
        self.set("shop", {"routes./api": "api strip"})
        self.service.ood("start", "shop")
        guards = {"basicAuth": {"ann": HASH}, "basicAuthPaths": ["/api/admin"]}
        (source / "ood.json").write_text(json.dumps(guards))
        (source / "server.js").write_text(server % "secret")

        def seen_during(command: str) -> set[bytes]:
            seen = set()
            with ThreadPoolExecutor() as threads:
                running = threads.submit(self.service.ood, command, "shop")

                def visited_to_the_end() -> bool:
                    seen.add(get(self.service.http_port, "shop.localhost", "/api/admin").body)
                    return running.done()

                wait_until(visited_to_the_end, f"the {command} ends", COMMAND_SECONDS)
                running.result()
            return seen

        self.assertNotIn(b"secret", seen_during("update"))
        self.assertNotIn(b"secret", seen_during("rollback"))
        self.assertEqual(401, self.status("shop.localhost", "/api/admin"))
        for name in ("api", "shop"):
            self.service.ood(
                "config", "-a", name, "--unset", "basicAuth", "--unset", "basicAuthPaths"
            )
        self.assertEqual(200, self.status("shop.localhost", "/api/admin"))
        self.service.ood("update", "api")
        self.set("shop", {"headers.X-Stage": "test"})
        self.assertEqual(401, self.status("shop.localhost", "/api/admin"))

    def test_settings_of_a_static_site_are_not_served(self) -> None:
        source = self.add_project("docs", {"basicAuth": {"ann": HASH}, "basicAuthPaths": ["/x"]})
        (source / "link.json").symlink_to("ood.json")
        self.service.ood("update", "docs")
        self.service.ood("start", "docs")
        self.assertEqual(200, self.status("docs.localhost"))
        for path in ("/ood.json", "/%6fod.json", "/link.json"):
            self.assertEqual(404, self.status("docs.localhost", path), path)

    def test_app_in_a_directory_of_root_gets_its_own_user_in_a_script(self) -> None:
        if os.geteuid() != 0:
            raise SkipTest("this needs root")
        directory = self.service.directory / "outside"
        write_sources(directory, {"server.js": NAMED, ".env": ""})
        init = ("init", "outside", "--cwd", str(directory), "--port", str(*free_ports(1)))

        def run(*options: str) -> subprocess.CompletedProcess[str]:
            return forks.run(["ood", *init, *options], self.service.environment, COMMAND_SECONDS)

        (directory / ".env").chmod(0o600)
        self.assertIn(".env is closed to other users", run().stderr)
        (directory / ".env").chmod(0o644)
        for options in ((), ("--yes",)):
            self.assertIn("belongs to root", run(*options).stdout)
            self.service.ood("start", "outside")
            self.assertEqual(self.status("outside.localhost"), 200)
            user = self.service.json("config", "-a", "outside")["user"]
            self.assertNotEqual(pwd.getpwnam(user).pw_uid, 0)
            self.service.ood("delete", "outside", "--purge", "--yes")

        write_sources(directory, {"server.js": f"require('fs').mkdirSync('data');{NAMED}"})
        [chown] = re.findall(r"chown -R \S+\s+\S+", run().stderr)
        subprocess.run(chown.split(), check=True)
        self.assertEqual(run().returncode, 0)
        self.service.ood("start", "outside")
        self.assertEqual(self.status("outside.localhost"), 200)
