from __future__ import annotations

import http.client
import json
import shutil
import subprocess
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.support.apps import installed
from tests.support.http import Client
from tests.support.ood import RunningOod, wait_until
from tests.support.servers import say

HOST = "chat.example"
CLIENTS = 6
LAST_SECONDS = 120
ANSWERS = 20
"""Responses that each client must get before it exits."""
SESSIONS = """
const known = new Set();
require('http').createServer((q, r) => {
  const sent = /\\bsid=([^;]*)/.exec(q.headers.cookie || '');
  if (!sent || !known.has(sent[1])) {
    const id = process.pid + '.' + known.size;
    known.add(id);
    r.setHeader('Set-Cookie', 'sid=' + id + '; HttpOnly');
  }
  r.end();
}).listen(process.env.PORT);
"""
"""A site that keeps its sessions in memory."""


class Polling:
    """Real socket.io polling clients, in a separate process.

    They run until :meth:`seen` is called.

    :param options: with ``trouble``, they exit as soon as any client has a problem.
    """

    def __init__(self, directory: Path, port: int, *options: str) -> None:
        node = shutil.which("node")
        assert node is not None
        url = f"http://127.0.0.1:{port}"
        command = [node, str(directory / "poll.js"), url, HOST, str(CLIENTS), str(ANSWERS)]
        self._process = subprocess.Popen(
            [*command, *options], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        assert self._process.stdout is not None
        self._said = self._process.stdout.readline()

    def seen(self) -> list[dict[str, Any]]:
        """Let the clients finish; return what each one saw."""
        out, _ = self._process.communicate(timeout=LAST_SECONDS)
        *connected, last = (self._said + out).splitlines()
        assert connected in (["connected"], []), connected
        seen: list[dict[str, Any]] = json.loads(last)
        return seen

    def stop(self) -> None:
        self._process.kill()
        self._process.communicate()


class StickyTests(SynchronousTestCase):
    """An app with two workers, each of which knows only its own clients."""

    def setUp(self) -> None:
        if shutil.which("node") is None:
            raise SkipTest("there is no node")
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()

    def chat(self, sticky: str) -> Path:
        directory = installed("socket.io")
        self.service.add(HOST, directory, "--instances", "2", "--default")  # its clients drop Host
        self.service.ood("config", "-a", HOST, "-s", "sticky", sticky)
        return directory

    def polling(self, directory: Path, *options: str) -> Polling:
        clients = Polling(directory, self.service.http_port, *options)
        self.addCleanup(clients.stop)
        return clients

    def assert_undisturbed(self, seen: list[dict[str, Any]]) -> None:
        for one in seen:
            self.assertEqual(([], []), (one["disconnects"], one["errors"]), seen)
            self.assertEqual(1, len(one["pids"]), seen)

    def test_polling_clients_fail_without_sticky_sessions(self) -> None:
        """Without sticky sessions, polling clients get errors or are disconnected."""
        seen = self.polling(self.chat("off"), "trouble").seen()
        self.assertTrue(any(one["errors"] or one["disconnects"] for one in seen), seen)

    def test_lost_sessions_are_noticed_and_the_advice_fixes_them(self) -> None:
        """ood notices cookies that only one worker knows, and its advice fixes the problem."""
        self.service.add_script(HOST, SESSIONS, "--instances", "2")
        port, visitors = self.service.http_port, [""] * 12

        def visit() -> int:
            """Send each client's request on a new connection; return how many lost a session."""
            unknown = 0
            with ExitStack() as open_ones:
                for number, cookie in enumerate(visitors):
                    client = open_ones.enter_context(Client(port, HOST))
                    answer = client.ask(headers={"Cookie": cookie})
                    new = [text for name, text in answer.fields if name.lower() == "set-cookie"]
                    found = [one.partition(";")[0] for one in new]
                    unknown += any(one.startswith("sid=") for one in found) and "sid=" in cookie
                    kept = dict(one.split("=") for one in (*cookie.split("; "), *found) if one)
                    visitors[number] = "; ".join(f"{name}={one}" for name, one in kept.items())
                visitors.reverse()
            return unknown

        def advice() -> list[dict[str, str]]:
            visit()
            found: list[dict[str, str]] = self.service.json("status", HOST)["advice"]
            return found

        wait_until(advice, "the lost sessions are noticed")
        (found,) = advice()
        self.service.ood("config", "-a", HOST, "-s", found["key"], found["value"])
        visit()
        self.assertEqual(visit(), 0)
        self.assertEqual(self.service.json("status", HOST)["advice"], [])

    def test_cookie_keeps_each_client_with_one_worker(self) -> None:
        """Each client stays with one worker, and both workers have clients."""
        seen = self.polling(self.chat("cookie")).seen()
        self.assert_undisturbed(seen)
        self.assertEqual(2, len({one["pids"][0] for one in seen}))

    def test_cookie_across_a_restart(self) -> None:
        """In a rolling restart, old workers finish their sessions but get no new clients."""
        directory = self.chat("cookie")
        clients = self.polling(directory)
        self.service.ood("restart", HOST)
        new = self.polling(directory).seen()
        old = clients.seen()
        self.assert_undisturbed(old)
        self.assert_undisturbed(new)
        pids = {one["pids"][0] for one in old}
        self.assertFalse(pids & {one["pids"][0] for one in new})

    def test_clients_of_one_address_share_a_worker(self) -> None:
        """All clients of one address share a worker, and they reconnect after a restart."""
        directory = self.chat("ip")
        seen = self.polling(directory).seen()
        self.assert_undisturbed(seen)
        self.assertEqual(1, len({one["pids"][0] for one in seen}))
        clients = self.polling(directory)
        self.service.ood("restart", HOST)
        for one in clients.seen():
            self.assertLessEqual(len(one["pids"]), 2)
            self.assertGreaterEqual(one["answers"], ANSWERS)

    def test_each_address_sticks_whether_handed_off_or_proxied(self) -> None:
        """Each address sticks to one worker, handed off or proxied, and both workers are used."""
        directory = self.service.directory / "site"
        directory.mkdir()
        script = say("x").replace("text,", "text: process.pid,", 1)
        script = script.replace("text, url", "text: process.pid, url")
        (directory / "server.js").write_text(script.replace("process.argv[1]", "process.env.PORT"))
        self.service.add(HOST, directory, "--instances", "2", "--script", "server.js")
        self.service.ood("config", "-a", HOST, "-s", "sticky", "ip")
        pids: dict[str, set[str]] = defaultdict(set)
        for number in range(2, 18):
            for connection in ("keep-alive", "close"):
                for _ in range(3):
                    address = f"127.0.0.{number}"
                    pids[address].add(self.ask(address, connection))
        self.assertEqual({1}, {len(found) for found in pids.values()}, pids)
        self.assertEqual(2, len(set.union(*pids.values())), pids)

    def ask(self, address: str, connection: str) -> str:
        client = http.client.HTTPConnection(
            "127.0.0.1", self.service.http_port, timeout=60, source_address=(address, 0)
        )
        client.request("GET", "/", headers={"Host": HOST, "Connection": connection})
        answer = json.loads(client.getresponse().read())
        client.close()
        return str(answer["text"])
