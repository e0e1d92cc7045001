"""Next.js with several workers and with sleep."""

from __future__ import annotations

import os
import re
import shutil
from base64 import b64decode
from contextlib import ExitStack
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests import FOR_REGISTRY
from tests.support.apps import SOURCES, require_registry
from tests.support.http import Client, get
from tests.support.ood import RunningOod, wait_until

BUILD_SECONDS = 900
WORKERS = 3
DOT = b64decode("R0lGODlhAQABAIAAAAAAAP///yH5BAEAAAAALAAAAAABAAEAAAIBRAA7")
WAYS = {"/": "/set?invalidate=path", "/tagged": "/set?invalidate=tag", "/old": "/api/set"}
"""For each cached page, the request that changes the price and invalidates the page."""


class NextTests(SynchronousTestCase):
    """One test, because the build takes most of the time."""

    def setUp(self) -> None:
        require_registry()
        self.service = RunningOod(environment=FOR_REGISTRY)
        self.addCleanup(self.service.close)
        self.service.start()
        self.name = f"next{os.getpid()}.test"
        self.addCleanup(self.service.run, "delete", self.name, "--purge")
        source = self.service.directory / "source"
        shutil.copytree(SOURCES / "projects/next", source)
        shutil.copytree(SOURCES / "next-cache", source, dirs_exist_ok=True)
        (source / "public/dot.gif").write_bytes(DOT)
        self.add(source)

    def add(self, source: Path) -> None:
        made = self.service.run("init", self.name, str(source), seconds=BUILD_SECONDS)
        self.assertEqual(made.returncode, 0, made.stdout + made.stderr)

    def client(self) -> Client:
        return Client(self.service.http_port, self.name)

    def prices(self, path: str, clients: list[Client]) -> set[str]:
        pages = (client.ask(path).body.decode() for client in clients)
        return {price for page in pages for price in re.findall(r"price=(\d+);", page)}

    def change(self, client: Client, path: str, price: str) -> None:
        headers = {"Content-Type": "text/plain"}
        answer = client.ask(WAYS[path], method="POST", headers=headers, body=price.encode())
        self.assertEqual(answer.status, 200, answer.body)

    def test_invalidations_reach_all_workers_and_redirects_name_the_site(self) -> None:
        self.assertNotIn("Next.js", self.service.ood("scale", self.name, str(WORKERS)))
        self.service.ood("start", self.name)
        location = get(self.service.http_port, self.name, "/go").headers["location"]
        self.assertEqual(location, f"http://{self.name}/?from=go")
        self.assert_all_workers_follow()
        self.assert_sleep_forgets_nothing()
        self.assert_caches_keep_the_overlap()
        warning = self.service.run("config", "-a", self.name, "-s", "cache", "true").stderr
        self.assertIn("revalidatePath", warning)

    def assert_all_workers_follow(self) -> None:
        """Open connections are spread over the workers."""
        with ExitStack() as stack:
            clients = [stack.enter_context(self.client()) for _ in range(2 * WORKERS)]
            for number, path in enumerate((*WAYS, *WAYS), 1):
                self.prices(path, clients)
                self.change(clients[0], path, str(number))
                self.assertEqual(self.prices(path, clients[::-1]), {str(number)}, path)
            for path in WAYS:  # they are still cached
                before = self.prices(path, clients)
                clients[0].ask("/set", method="POST", body=b"99")
                self.assertEqual(self.prices(path, clients), before, path)

    def assert_caches_keep_the_overlap(self) -> None:
        self.service.ood("scale", self.name, "1")
        for _ in range(2):
            image = get(self.service.http_port, self.name, "/_next/image?url=/dot.gif&w=64&q=75")
            self.assertEqual(image.status, 200)
            self.service.ood("restart", self.name)
        self.assertNotIn("overlap", self.service.ood("plan", self.name, "--current"))

    def assert_sleep_forgets_nothing(self) -> None:
        self.service.ood("config", "-a", self.name, "-s", "instances", "0-1")
        with self.client() as client:
            for path in WAYS:
                self.change(client, path, "100")
        self.service.ood("config", "-a", self.name, "-s", "idleTimeout", "1s")
        wait_until(lambda: self.service.json("status", self.name)["state"] == "asleep", "it sleeps")
        with self.client() as client:
            for path in WAYS:
                self.assertEqual(self.prices(path, [client]), {"100"}, path)


class Next16Tests(NextTests):
    def add(self, source: Path) -> None:
        for name in ("package.json", "package-lock.json"):
            shutil.copy(SOURCES / "open-tab/next" / name, source)
        super().add(source)
