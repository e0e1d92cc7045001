"""The L4 routes return the responses and errors that clients of the seed system expect."""

from __future__ import annotations

import json

from treq.testing import StubTreq
from twisted.internet.defer import Deferred, fail, succeed
from twisted.trial.unittest import SynchronousTestCase
from zope.interface import implementer
from zope.interface.verify import verifyObject

from ood.balancer.interfaces import ILayer4Admin
from ood.balancer.report import DrainingServer
from ood.balancer.routes import Layer4Routes
from ood.errors import StoreError

TOKEN = "s3cret"


@implementer(ILayer4Admin)
class Memory:
    """In-memory L4 services, with no store behind them."""

    def __init__(self):
        self.kept = ()
        self.leaving = []
        self.changes = 0
        self.answer = lambda: succeed(None)

    def services(self):
        return self.kept

    def with_default_forwarders(self, service):
        return service.with_forwarder("r")

    def replace(self, services):
        self.changes += 1

        def keep(result):
            self.kept = services

        return self.answer().addCallback(keep)

    def draining(self):
        return succeed(self.leaving)

    def statistics(self):
        server = {"10_0_1_1-80": {"active": 3}}
        return succeed({"tcp-10_0_0_1-80": {"connections": 7, "servers": server}})


def service(**fields):
    return {"host": "10.0.0.1", "port": 80, "scheduler": "rr", **fields}


def server(number=1, **fields):
    return {"host": f"10.0.1.{number}", "port": 80, "forwarder": "m", **fields}


ID = "tcp-10_0_0_1-80"


class RoutesCase(SynchronousTestCase):
    def setUp(self):
        self.layer4 = Memory()
        verifyObject(ILayer4Admin, self.layer4)
        self.treq = StubTreq(
            Layer4Routes(self.layer4, TOKEN, lambda: [("127.0.0.1", 2016), ("", 8443)])
        )

    def send(self, method, path, body=None, headers=None, raw=None):
        """Return status and body, checking that the body is newline-terminated JSON."""
        headers = {"X-AUTH-TOKEN": TOKEN} if headers is None else headers
        data = raw if raw is not None else (b"" if body is None else json.dumps(body).encode())
        asking = self.treq.request(method, f"http://api{path}", data=data, headers=headers)
        self.treq.flush()
        response = self.successResultOf(asking)
        content = self.successResultOf(response.content())
        if not content:
            return response.code, None
        self.assertTrue(content.endswith(b"\n"))
        self.assertEqual(response.headers.getRawHeaders("Content-Type"), ["application/json"])
        return response.code, json.loads(content)

    def refused(self, status, text, *request):
        self.assertEqual(self.send(*request), (status, {"error": text}))

    def add(self, *servers, **fields):
        return self.send("POST", "/services", service(servers=list(servers), **fields))


class ServicesTests(RoutesCase):
    def test_an_empty_list(self):
        self.assertEqual(self.send("GET", "/services"), (200, []))

    def test_added_service_is_returned_with_defaults(self):
        """Adding a service returns it with defaults filled in; services are listed in order."""
        status, first = self.add(server())
        self.assertEqual((status, first["id"], first["persistence"]), (200, ID, 0))
        self.add(port=81)
        listed = self.send("GET", "/services")[1]
        self.assertEqual([one["port"] for one in listed], [80, 81])
        self.assertEqual(self.send("GET", f"/services/{ID}"), (200, first))

    def test_secrets_of_checks(self):
        """A check's payload is hidden from callers who may not see secrets."""
        probe = {"type": "tcp", "port": 6379, "send": "AUTH s3cret", "expect": "OK"}
        _, made = self.add(check=probe)
        self.assertEqual(made["check"]["send"], "AUTH s3cret")
        self.assertEqual(self.add(port=81, check={"type": "http", "path": "/?k=s3cret"})[0], 200)
        self.treq = StubTreq(Layer4Routes(self.layer4, TOKEN, may_see_all=lambda _: False))
        for path in ("/services", f"/services/{ID}"):
            status, shown = self.send("GET", path)
            self.assertEqual(status, 200)
            self.assertNotIn("s3cret", json.dumps(shown))

    def test_adding_a_service_again_is_a_no_op_unless_it_differs(self):
        """Re-adding a service is a no-op; a different one gets a 409 listing the differences."""
        self.add(server(weight=3), drain=5)
        _, standing = self.send("GET", f"/services/{ID}")
        for same in ({}, {"servers": []}, {"servers": [server(weight=3)]}):
            self.assertEqual(self.send("POST", "/services", service(**same)), (200, standing))
        self.assertEqual(self.layer4.changes, 1)
        how = "(change it with PUT /services/:id or ood lb set-service)"
        for other, what in (
            ({"scheduler": "wrr", "drain": 30}, "scheduler is rr, not wrr; drain is 5, not 30"),
            ({"servers": [server()]}, "10_0_1_1-80: weight is 3, not 1"),
            ({"servers": [server(2)]}, "servers are 10_0_1_1-80, not 10_0_1_2-80"),
        ):
            text = f"{ID} exists and is different: {what} {how}"
            self.refused(409, text, "POST", "/services", service(**other))

    def test_address_of_a_named_interface_becomes_the_host(self):
        """A service may name a local interface, whose address becomes the host."""
        wanted = {"interface": "lo", "port": 81}
        for host in ({}, {"host": ""}, {"host": "10.0.0.9"}):
            status, answer = self.send("POST", "/services", {**wanted, **host})
            self.assertEqual((status, answer["id"]), (200, "tcp-127_0_0_1-81"))
        self.refused(
            400,
            'interface: "none0" has no address on this server',
            *("POST", "/services", {"interface": "none0", "port": 81}),
        )

    def test_put_replaces_the_whole_list(self):
        """PUT replaces the whole list in the given order; repeating it is a no-op."""
        self.add()
        wanted = [service(port=82), service(port=81)]
        status, answer = self.send("PUT", "/services", wanted)
        self.assertEqual((status, [one["port"] for one in answer]), (200, [82, 81]))
        self.send("PUT", "/services", wanted)
        self.assertEqual(self.layer4.changes, 2)

    def test_all_or_nothing(self):
        """One invalid service rejects the whole list."""
        self.add()
        status, _ = self.send("PUT", "/services", [service(port=81), service(scheduler="best")])
        self.assertEqual(status, 400)
        self.assertEqual([one.port for one in self.layer4.kept], [80])

    def test_last_entry_wins_if_a_list_repeats_an_id(self):
        """If a list repeats a service or server ID, the last entry wins."""
        wanted = [service(), service(port=81), service(scheduler="sh")]
        _, answer = self.send("PUT", "/services", wanted)
        found = [(one["port"], one["scheduler"]) for one in answer]
        self.assertEqual(found, [(80, "sh"), (81, "rr")])
        _, answer = self.send("PUT", f"/services/{ID}/servers", [server(), server(weight=7)])
        self.assertEqual([one["weight"] for one in answer], [7])

    def test_service_is_replaced_in_place(self):
        """A service is replaced in place; an unknown ID gets 404 and a malformed one 400."""
        self.add()
        self.add(port=81)
        self.assertEqual(self.send("PUT", f"/services/{ID}", service(scheduler="sh"))[0], 200)
        self.assertEqual([one.scheduler for one in self.layer4.kept], ["sh", "rr"])
        self.refused(
            404, "No Service Found", "PUT", "/services/tcp-10_0_0_9-80", service(host="10.0.0.9")
        )
        self.refused(400, "No Service Found", "PUT", "/services/nonsense", service())

    def test_replacing_by_another_id(self):
        """A service's address can change unless the new address is taken."""
        self.add()
        self.add(port=81)
        self.assertEqual(self.send("PUT", f"/services/{ID}", service(port=82))[0], 200)
        status, _ = self.send("PUT", "/services/tcp-10_0_0_1-82", service(port=81))
        self.assertEqual(status, 409)
        self.assertEqual([one.port for one in self.layer4.kept], [82, 81])

    def test_deleting_a_service_is_idempotent(self):
        self.add()
        for _ in range(2):
            self.assertEqual(self.send("DELETE", f"/services/{ID}"), (200, {"msg": "Success"}))
        self.refused(404, "No Service Found", "GET", f"/services/{ID}")
        self.assertEqual(self.layer4.changes, 2)


class ServersTests(RoutesCase):
    path = f"/services/{ID}/servers"

    def test_life_of_a_server(self):
        """A server can be added, listed, fetched and deleted, and deletion is idempotent."""
        self.add()
        status, added = self.send("POST", self.path, server())
        self.assertEqual((status, added["id"]), (200, "10_0_1_1-80"))
        self.assertEqual(self.send("GET", self.path), (200, [added]))
        self.assertEqual(self.send("GET", f"{self.path}/10_0_1_1-80"), (200, added))
        for _ in range(2):
            answer = self.send("DELETE", f"{self.path}/10_0_1_1-80")
            self.assertEqual(answer, (200, {"msg": "Success"}))
        self.refused(404, "No Server Found", "GET", f"{self.path}/10_0_1_1-80")

    def test_adding_a_server_again_is_a_no_op_unless_it_differs(self):
        self.add(server())
        self.assertEqual(self.send("POST", self.path, server())[0], 200)
        self.assertEqual(self.send("POST", self.path, server(weight=9))[0], 409)

    def test_server_is_replaced_in_place(self):
        """A server is replaced in place; its address can change unless the new one is taken."""
        self.add(server(), server(2))
        path = f"{self.path}/10_0_1_1-80"
        self.assertEqual(self.send("PUT", path, server(weight=0))[1]["weight"], 0)
        self.assertEqual(self.send("PUT", path, server(3))[1]["id"], "10_0_1_3-80")
        self.assertEqual([one.host[-1] for one in self.layer4.kept[0].servers], ["3", "2"])
        self.refused(404, "No Server Found", "PUT", path, server())
        self.assertEqual(self.send("PUT", f"{self.path}/10_0_1_3-80", server(2))[0], 409)

    def test_missing_forwarder_is_chosen_by_ood(self):
        """A missing, empty or auto forwarder is chosen by ood; repeating the request is a no-op."""
        self.add()
        for wanted in ({}, {"forwarder": ""}, {"forwarder": "auto"}):
            for _ in range(2):
                status, one = self.send(
                    "POST", self.path, {"host": "10.0.1.1", "port": 80, **wanted}
                )
                self.assertEqual((status, one["forwarder"]), (200, "r"))
        self.assertEqual(self.layer4.changes, 2)

    def test_replacing_the_server_list_is_atomic(self):
        self.add(server())
        self.assertEqual(self.send("PUT", self.path, [server(2), server(3, weight=-1)])[0], 400)
        self.assertEqual([one.host for one in self.layer4.kept[0].servers], ["10.0.1.1"])
        self.assertEqual(self.send("PUT", self.path, [server(3), server(2)])[0], 200)
        self.assertEqual([one.host[-1] for one in self.layer4.kept[0].servers], ["3", "2"])

    def test_without_the_service(self):
        for method, body in (("GET", None), ("POST", server()), ("PUT", [])):
            self.refused(404, "No Service Found", method, self.path, body)
        self.refused(404, "No Service Found", "GET", f"{self.path}/10_0_1_1-80")
        self.assertEqual(self.send("DELETE", f"{self.path}/x"), (200, {"msg": "Success"}))


class MessageTests(RoutesCase):
    def test_error_messages_match_those_that_clients_compare_against(self):
        """Error messages match the strings that existing clients compare against."""
        for body, text in (
            (service(type="sctp"), "Unsupported Protocol - 'sctp'"),
            (service(scheduler="best"), "Invalid Service Scheduler"),
            (service(servers=[server(forwarder="x")]), "Invalid Server Forwarder"),
            (
                service(servers=[server(forwarder="g", port=81)]),
                "Invalid Server Port for Forwarder",
            ),
            (service(host="127.0.0.1", port=2016), "Socket in use: '127.0.0.1:2016'"),
            (service(port=8443), "Socket in use: '10.0.0.1:8443'"),
        ):
            self.refused(400, text, "POST", "/services", body)
        self.assertEqual(self.add(host="10.0.0.1", port=2016)[0], 200)

    def test_bad_json_gets_400_with_its_position(self):
        for raw in (b"", b"{", b"[" * 100_000, b"\xff"):
            status, answer = self.send("POST", "/services", raw=raw)
            self.assertEqual((status, answer["error"]), (400, "Bad JSON syntax received in body"))
            self.assertTrue(answer["detail"].startswith("line 1, column "), answer)

    def test_every_fault_is_reported_with_its_path(self):
        _, answer = self.send("PUT", "/services", [service(scheduler="best", port=0)])
        self.assertIn("[0].port: 0 is not valid", answer["error"])
        self.assertIn("[0].scheduler: Invalid Service Scheduler", answer["error"])

    def test_a_store_that_fails(self):
        """A store failure returns 500, and the next request succeeds."""
        self.layer4.answer = lambda: fail(StoreError("the disk is full"))
        self.assertEqual(self.add(), (500, {"error": "the disk is full"}))
        self.layer4.answer = lambda: succeed(None)
        self.assertEqual(self.add()[0], 200)

    def test_statistics_are_included_only_on_request(self):
        self.add(server())
        _, (one,) = self.send("GET", "/services?statistics=true")
        self.assertEqual(one["statistics"], {"connections": 7})
        self.assertEqual(one["servers"][0]["statistics"], {"active": 3})
        self.assertNotIn("statistics", self.send("GET", f"/services/{ID}")[1])


class DrainingTests(RoutesCase):
    def test_draining_servers_are_listed_even_without_their_service(self):
        """Draining servers are listed, even if their service has been deleted."""
        self.assertEqual(self.send("GET", "/services/draining"), (200, []))
        self.layer4.leaving = [DrainingServer(ID, "10_0_1_1-80", 3, 25)]
        left = {"service": ID, "server": "10_0_1_1-80", "connections": 3, "seconds_left": 25}
        self.assertEqual(self.send("GET", "/services/draining"), (200, [left]))


class TokenTests(RoutesCase):
    def test_token_counts_in_either_header_but_not_in_the_url(self):
        for name in ("X-AUTH-TOKEN", "X-NANOBOX-TOKEN", "x-auth-token"):
            self.assertEqual(self.send("GET", "/services", headers={name: TOKEN})[0], 200)
        for name in ("X-AUTH-TOKEN", "X-NANOBOX-TOKEN"):
            self.assertEqual(self.send("GET", f"/services?{name}={TOKEN}", headers={})[0], 401)

    def test_missing_or_wrong_token_gets_401_and_changes_nothing(self):
        """A missing or wrong token gets 401 with an empty body and changes nothing."""
        for headers in ({}, {"X-AUTH-TOKEN": "wrong"}, {"X-AUTH-TOKEN": ""}):
            answer = self.send("POST", "/services", service(), headers=headers)
            self.assertEqual(answer, (401, None))
        self.assertEqual(self.layer4.changes, 0)

    def test_an_empty_token_opens_nothing(self):
        """An empty configured token does not grant access."""
        self.treq = StubTreq(Layer4Routes(self.layer4, ""))
        self.assertEqual(self.send("GET", "/services", headers={"X-AUTH-TOKEN": ""})[0], 401)

    def test_options_are_exempt(self):
        self.assertEqual(self.send("OPTIONS", "/services", headers={}), (204, None))


class MethodTests(RoutesCase):
    def test_head_acts_like_get_and_requires_the_token(self):
        """HEAD acts like GET without a body and also requires the token."""
        self.assertEqual(self.send("HEAD", "/services"), (200, None))
        self.assertEqual(self.send("HEAD", "/services", headers={}), (401, None))

    def test_unsupported_methods_get_405(self):
        self.assertEqual(self.status("PATCH", "/services"), 405)
        self.assertEqual(self.status("POST", f"/services/{ID}"), 405)

    def status(self, method, path):
        asking = self.treq.request(method, f"http://api{path}", headers={"X-AUTH-TOKEN": TOKEN})
        self.treq.flush()
        return self.successResultOf(asking).code


class OrderTests(RoutesCase):
    def test_two_at_once(self):
        """Concurrent changes are serialized, and both take effect."""
        commits = []

        def commit():
            commits.append(Deferred())
            return commits[-1]

        self.layer4.answer = commit
        headers = {"X-AUTH-TOKEN": TOKEN}
        asking = [
            self.treq.post("http://api/services", data=json.dumps(body).encode(), headers=headers)
            for body in (service(), service(port=81))
        ]
        self.treq.flush()
        self.assertEqual(len(commits), 1)
        commits[0].callback(None)
        self.treq.flush()
        commits[1].callback(None)
        self.treq.flush()
        for one in asking:
            self.assertEqual(self.successResultOf(one).code, 200)
        self.assertEqual([one.port for one in self.layer4.kept], [80, 81])
