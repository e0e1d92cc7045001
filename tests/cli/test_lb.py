"""``ood lb``, against the real routes backed by in-memory services."""

from __future__ import annotations

import json
import re
from pathlib import Path

from treq.testing import StubTreq
from twisted.internet.defer import Deferred, succeed

from ood.api.authentication import Mount
from ood.api.site import Api
from ood.balancer.report import DrainingServer
from ood.balancer.routes import Layer4Routes
from ood.model.services import Check
from tests.balancer.test_routes import Memory
from tests.cli.support import TOKEN, CliCase

ID = "tcp-10_0_0_1-80"
WHERE = ("-O", "10.0.0.1", "-R", "80")
SERVER = ("-o", "10.0.1.1", "-p", "80")


class LbCase(CliCase):
    """Base for tests of an API whose L4 routes are backed by in-memory services."""

    def setUp(self) -> None:
        super().setUp()
        self.layer4 = Memory()
        mount = Mount(Layer4Routes(self.layer4, TOKEN), checks_token=True)
        self.api = Api(self.controller, TOKEN, {"services": mount})
        self.stub = StubTreq(self.api.root)

    def lb(self, *arguments: str, status: int = 0, terminal: bool = False):
        result = self.ood("lb", *arguments, terminal=terminal)
        self.assertEqual(result.status, status, result.err)
        return result

    def kept(self):
        return [service.document() for service in self.layer4.kept]


class VerbTests(LbCase):
    def test_service_can_be_added_changed_shown_and_removed(self) -> None:
        """A service can be added with all flags, changed in one field, shown and removed."""
        flags = ("-T", "tcp", "-s", "rr", "-e", "60", "-n", "255.255.255.0")
        self.assertIn(f"{ID} is configured", self.lb("add-service", *WHERE, *flags).out)
        (service,) = self.kept()
        self.assertEqual(
            [service[key] for key in ("host", "port", "type", "scheduler", "persistence")],
            ["10.0.0.1", 80, "tcp", "rr", 60],
        )
        self.assertEqual(service["netmask"], "255.255.255.0")
        self.lb("set-service", ID, "-s", "sh")
        (changed,) = self.kept()
        self.assertEqual(changed, {**service, "scheduler": "sh"})
        self.assertEqual(self.lb("show-service", *WHERE, "--json").value["scheduler"], "sh")
        self.lb("set-service", *WHERE, "-j", json.dumps({"host": "10.0.0.1", "port": 80}))
        self.assertEqual(self.kept()[0]["scheduler"], "wlc")
        self.lb("remove-service", *WHERE, "-T", "tcp")
        self.assertEqual(self.kept(), [])

    def test_server_can_be_added_shown_and_removed(self) -> None:
        """A server can be added with all flags, shown by address or id, and removed."""
        self.lb("add-service", *WHERE)
        self.lb("add-server", *WHERE, *SERVER, *["-f", "m", "-w", "3", "-u", "10", "-l", "5"])
        self.assertEqual(
            self.kept()[0]["servers"],
            [
                {
                    "id": "10_0_1_1-80",
                    "host": "10.0.1.1",
                    "port": 80,
                    "forwarder": "m",
                    "weight": 3,
                    "upper_threshold": 10,
                    "lower_threshold": 5,
                }
            ],
        )
        for name in ((ID, "10_0_1_1-80"), (*WHERE, *SERVER), (*WHERE, "10_0_1_1-80")):
            shown = self.lb("show-server", *name, "--json").value
            self.assertEqual(shown["statistics"], {"active": 3})
        self.lb("add-server", ID, "--app", "shop.example", "-w", "0")
        listed = self.lb("show-servers", ID, "--json").value
        self.assertEqual([one["id"] for one in listed], ["10_0_1_1-80", "app-shop.example"])
        self.lb("remove-server", ID, "--app", "shop.example")
        self.lb("remove-server", *WHERE, *SERVER)
        self.assertEqual(self.kept()[0]["servers"], [])

    def test_remove_what_is_missing(self) -> None:
        """A mistyped name isn't reported as removed; an app's name may be spelled as elsewhere."""
        self.lb("add-service", *WHERE)
        self.lb("add-server", ID, "--app", "Shop.example")
        self.assertNotIn("Removed", self.lb("remove-service", "10.0.0.1:80").out)
        self.assertNotIn("Removed", self.lb("remove-server", ID, "10.0.1.1:80").out)
        self.assertIn("Removed", self.lb("remove-server", ID, "--app", "Shop.example").out)
        self.assertEqual(self.kept()[0]["servers"], [])
        self.assertIn("Removed", self.lb("remove-service", ID).out)

    def test_change_a_server(self) -> None:
        """``set-server`` changes only the given field. Weight 0 reports open connections."""
        self.lb("add-service", *WHERE)
        self.lb("add-server", *WHERE, *SERVER, "-w", "3", "-u", "9")
        answer = self.lb("set-server", ID, "10_0_1_1-80", "-w", "0").out
        self.assertEqual(answer, "10_0_1_1-80 gets no new connections; 3 left.\n")
        self.assertIn("Changed 10_0_1_1-80", self.lb("set-server", *WHERE, *SERVER, "-w", "2").out)
        (server,) = self.kept()[0]["servers"]
        self.assertEqual((server["weight"], server["upper_threshold"]), (2, 9))

    def test_changing_the_check_type_keeps_its_common_options(self) -> None:
        """Changing a health check's type keeps its common options, and ``none`` removes it."""
        check = ["--check", "http", "--check-path", "/up", "--check-status", "200-299"]
        check += ["--check-interval", "2"]
        self.lb("add-service", *WHERE, *check, "--drain", "5")
        found = {"type": "http", "path": "/up", "status": [200, 299], "interval": 2.0}
        self.assertEqual(self.checked(), found)
        self.lb("set-service", ID, "--check-timeout", "1")
        self.assertEqual(self.checked(), {**found, "timeout": 1.0})
        self.lb("set-service", ID, "--check", "script", "--check-script", "/bin/alive 'a b'")
        self.assertEqual(self.checked()["script"], ["/bin/alive", "a b"])
        self.assertEqual(self.checked()["interval"], 2.0)
        self.lb("set-service", ID, "--check", "none", "--proxy-protocol", "2")
        self.assertNotIn("check", self.kept()[0])
        self.assertEqual((self.kept()[0]["drain"], self.kept()[0]["proxy_protocol"]), (5, 2))
        self.lb("set-service", ID, "--check-status", "good", status=2)

    def checked(self):
        """Return the health check's non-default fields."""
        check = json.loads(json.dumps(self.kept()[0]["check"]))
        return {key: value for key, value in check.items() if value != getattr(Check(), key)}

    def test_removed_server_is_draining_while_it_has_connections(self) -> None:
        self.lb("add-service", *WHERE)
        self.lb("add-server", ID, *SERVER)
        self.layer4.leaving = [DrainingServer(ID, "10_0_1_1-80", 1, 25)]
        text = f"10_0_1_1-80 of {ID} is draining: 1 connection left, for up to 25 s"
        removed = self.lb("remove-server", ID, *SERVER).out.splitlines()
        self.assertEqual(removed, ["Removed 10_0_1_1-80.", text])
        self.lb("remove-service", ID)
        self.assertIn(text, self.lb("show-services").out)

    def test_address_can_be_given_by_its_interface_name(self) -> None:
        added = self.lb("add-service", "--interface", "lo", "-R", "81").out
        self.assertIn("tcp-127_0_0_1-81", added)

    def test_default_forwarder_differs_for_servers_and_apps(self) -> None:
        """By default a server gets forwarder ``r``, which needs no setup, and an app gets ``m``."""
        self.lb("add-service", *WHERE)
        self.lb("add-server", ID, *SERVER)
        self.lb("add-server", ID, *SERVER)
        self.lb("add-server", ID, "--app", "shop.example")
        self.assertEqual([one["forwarder"] for one in self.kept()[0]["servers"]], ["r", "m"])

    def test_id_uses_the_shortest_form_of_an_ipv6_address(self) -> None:
        """The id uses the shortest form of an IPv6 address, however the address was written."""
        self.lb("add-service", "-O", "fd00:0:0::1", "-R", "53", "-T", "udp")
        answer = self.lb("show-service", "-O", "fd00:0::1", "-R", "53", "-T", "udp", "--json").value
        self.assertEqual(answer["id"], "udp-fd00__1-53")

    def test_address_with_port(self) -> None:
        """HOST:PORT is accepted, but a bare IPv6 address's last group is not a port."""
        self.lb("add-service", "-O", "10.0.0.1:81")
        self.lb("add-server", "-O", "10.0.0.1:81", "-o", "10.0.1.1:8080")
        self.lb("add-service", "-O", "[fd00::1]:81")
        out = self.lb("show-services").out
        for name in ("tcp-10_0_0_1-81", "10_0_1_1-8080", "tcp-fd00__1-81"):
            self.assertIn(name, out)
        self.lb("add-service", "-O", "fd00::1", status=2)

    def test_lists_are_replaced_atomically(self) -> None:
        """``set-services`` and ``set-servers`` replace a list atomically, from JSON or a file."""
        file = Path(self.mktemp())
        file.write_text(json.dumps([{"host": "10.0.0.1", "port": 80}]))
        self.lb("set-services", "-j", f"@{file}")
        servers = [{"host": f"10.0.1.{n}", "port": 80} for n in (1, 2)]
        self.lb("set-servers", ID, "-j", json.dumps(servers))
        self.assertEqual(len(self.kept()[0]["servers"]), 2)
        result = self.lb("set-services", "-j", '[{"host": "x"}]', status=1)
        self.assertIn("[0].port: is missing", result.err)
        self.assertEqual(len(self.kept()), 1)
        self.assertIn("none left", self.lb("set-services", "-j", "[]").out)


class ShowTests(LbCase):
    def fill(self) -> None:
        server = {"host": "10.0.1.1", "port": 80, "forwarder": "m"}
        service = {"host": "10.0.0.1", "port": 80, "persistence": 60, "servers": [server]}
        self.lb("set-services", "-j", json.dumps([service]))

    def test_table_has_a_row_for_the_service_and_each_server(self) -> None:
        """The table has a row for the service and for each server, with their counters."""
        self.assertIn("no services yet", self.lb("show-services").out)
        self.fill()
        header, service, server = self.lb("show-services").out.splitlines()
        self.assertEqual(header.split()[:3], ["service", "scheduler", "server"])
        self.assertIn("wlc 60s", service)
        self.assertEqual(service.split()[8], "7")  # connections
        self.assertEqual(server.split()[2:6], ["10_0_1_1-80", "m", "1", "3"])

    def test_longest_ipv4_ids_fit_in_80_columns(self) -> None:
        """At 80 columns, the longest IPv4 ids are shown in full."""
        server = {"host": "192.168.100.101", "port": 10_080, "forwarder": "m"}
        service = {"host": "203.113.100.110", "port": 10_443, "servers": [server]}
        self.lb("set-services", "-j", json.dumps([service]))
        shown = self.lb("show-services", terminal=True).out
        lines = re.sub(r"\x1b\[[0-9;]*m", "", shown).splitlines()
        self.assertLessEqual(max(map(len, lines)), 80)
        for text in ("tcp-203_113_100_110-10443 ", "  192_168_100_101-10080 "):
            self.assertTrue(any(text in line for line in lines), lines)

    def test_unhealthy_server_is_listed_with_the_reason(self) -> None:
        """A server that fails its health check is listed with the reason."""
        self.fill()
        numbers = {"10_0_1_1-80": {"applied": False, "up": False, "check": "refused"}}
        answer = {ID: {"applied": True, "servers": numbers}}
        self.patch(self.layer4, "statistics", lambda: succeed(answer))
        lines = self.lb("show-services").out.splitlines()
        self.assertTrue(lines[2].endswith("down"), lines[2])
        self.assertEqual(lines[3], f"10_0_1_1-80 of {ID} is down: refused")

    def test_watch_refreshes_until_the_count_is_reached(self) -> None:
        """``watch`` refreshes at each interval and stops after ``--count`` updates."""
        self.fill()
        result = self.lb("watch", "--interval", "3", "--count", "3", "--json")
        self.assertEqual(len(result.out.splitlines()), 3)
        self.assertEqual(self.clock.seconds(), 6)

    def meanwhile(self, done: Deferred[None]) -> None:
        for _ in range(100):
            if not done.called:
                self.clock.advance(1)
                self.stub.flush()


class FailureTests(LbCase):
    """API errors exit with status 1, and usage errors with 2."""

    def test_error_message_of_the_api_is_shown_unchanged(self) -> None:
        self.assertEqual(self.lb("show-service", ID, status=1).err, "ood: No Service Found\n")
        self.lb("add-service", *WHERE)
        self.assertIn("exists", self.lb("add-service", *WHERE, "-s", "rr", status=1).err)
        failed = self.lb("add-server", ID, *SERVER, "-f", "x", "--json", status=1).err
        self.assertEqual(json.loads(failed)["error"]["message"], "Invalid Server Forwarder")

    def test_allowed_values_are_appended_to_the_message(self) -> None:
        """The CLI appends the allowed values to the API's generic message."""
        error = self.lb("add-service", *WHERE, "-s", "best", status=1).err
        self.assertTrue(
            error.startswith("ood: Invalid Service Scheduler\n  - allowed: rr, wrr"), error
        )

    def test_wrong_token_is_explained(self) -> None:
        """A wrong token is explained even though the routes respond without a body."""
        self.token = "another"
        self.assertIn("doesn't belong to", self.lb("show-services", status=1).err)

    def test_missing_or_conflicting_arguments_are_usage_errors(self) -> None:
        for line in (
            "show-service",
            "show-service -O 10.0.0.1",
            f"show-service {ID} -O 10.0.0.1",
            "add-service -O 10.0.0.1",
            f"add-service {ID}",
            f"set-service {ID}",
            f"add-server {ID}",
            f"add-server {ID} -o 10.0.1.1",
            f"remove-server {ID}",
            f"set-server {ID} 10_0_1_1-80",
            "set-services",
            "set-services -j {",
            "set-services -j @/nothing",
            f"add-server {ID} -j []",
            f"set-service {ID} --check script --check-script it's",
            f'set-service {ID} -j {{"check":"http"}}',
            "watch --interval 0",
            "show-servicee",
        ):
            self.lb(*line.split(), status=2)
