"""Clearing the edges' caches."""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.ipc import messages as m
from ood.proxysupervisor.caches import ProxyCaches


class FakeProxyProcess:
    """A fake edge that remembers the path of the last request to clear its cache."""

    path: str | None = None

    def ask(self, request: type[m.ClearCache], *more: str) -> Deferred[None]:
        self.path = request(1, *more).path
        return succeed(None)


class ClearTests(SynchronousTestCase):
    def test_edges_get_a_path_as_browsers_send_it(self) -> None:
        """Edges get a path as browsers send it, and without a slash at its end."""
        edge: Any = FakeProxyProcess()
        caches = ProxyCaches(lambda: [edge])
        for typed, sent in {
            "/news/": "/news",
            "/": "",
            "/café au lait": "/caf%C3%A9%20au%20lait",
            "/日本": "/%E6%97%A5%E6%9C%AC",
            "/caf%C3%A9/@a,b": "/caf%C3%A9/@a,b",
        }.items():
            self.successResultOf(Deferred.fromCoroutine(caches.clear("shop", typed)))
            self.assertEqual(edge.path, sent)
