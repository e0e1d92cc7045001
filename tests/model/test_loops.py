"""Detection of upstreams that point back to ood."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.errors import InvalidError
from ood.model.conflicts import check_change, check_conflicts
from ood.model.document import App, Document, Settings
from ood.model.http.rules import Route
from ood.model.http.upstreams import UPSTREAMS

MACHINE = frozenset(("192.0.2.7", "2001:db8::7"))
KIT = App(cwd="/srv", port=3001)


def proxy(port: int, *upstreams: str) -> App:
    return App(type="proxy", port=port, upstreams=UPSTREAMS.parse(list(upstreams)))


class LoopTests(SynchronousTestCase):
    def loops(self, **apps: App) -> list[str]:
        """Return the apps whose upstreams are refused."""
        document = Document(apps=apps, settings=Settings(http_port=8080, https_port=8443))
        check_conflicts(document)  # an existing loop must not prevent startup
        try:
            check_change(Document(), document, root=False, machine=MACHINE)
        except InvalidError as error:
            return [fault.key.split(".")[1] for fault in error.faults]
        return []

    def test_public_ports_of_ood_are_refused(self) -> None:
        """ood's public ports are refused, because the Host header would route back to the app."""
        for own in (
            "127.0.0.1:8080",
            "http://localhost:8080",
            "x.localhost:8080",
            "127.0.0.9:8080",
            "[::1]:8080",
            "[::ffff:127.0.0.1]:8080",
            "0.0.0.0:8080",
            "https://127.0.0.1:8443",
            "192.0.2.7:8080",
            "[2001:db8::7]:8080",
        ):
            self.assertEqual(self.loops(x=proxy(3000, "10.0.0.1:8080", own)), ["x"], own)
        for other in ("127.0.0.1:8081", "192.0.2.8:8080", "x.example:8080", "unix:/run/x"):
            self.assertEqual(self.loops(x=proxy(3000, other)), [], other)

    def test_apps_own_ports(self) -> None:
        """An app can forward to another app, but not in a cycle."""
        self.assertEqual(self.loops(x=proxy(3000, "127.0.0.1:3000")), ["x"])
        self.assertEqual(self.loops(x=proxy(3000, "127.0.0.1:3001"), kit=KIT), [])
        self.assertEqual(self.loops(x=proxy(3000, "[::1]:3000")), [])
        a, b, c = (proxy(3000 + one, f"localhost:{3000 + (one + 1) % 3}") for one in range(3))
        self.assertEqual(self.loops(a=a, b=b, c=c), ["a", "b", "c"])
        self.assertEqual(self.loops(a=a, b=b, c=proxy(3002, "10.0.0.1:80")), [])

    def test_route_counts_towards_a_cycle_unless_it_strips_its_prefix(self) -> None:
        for route, refused in ((Route("x"), ["x"]), (Route("x", strip=True), [])):
            kit = App(cwd="/srv", port=3001, routes={"/old": route})
            self.assertEqual(self.loops(kit=kit, x=proxy(3000, "127.0.0.1:3001")), refused)
