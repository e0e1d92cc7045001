"""A removed machine loses access to the others."""

from __future__ import annotations

import sys
from functools import partial

from tests.integration.cluster.case import ClusterCase
from tests.support.machines import Machine
from tests.support.ood import wait_until

ASK = """
import http.client, ssl, sys
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
context.load_cert_chain("home/cluster/machine.pem")
client = http.client.HTTPSConnection(sys.argv[1], int(sys.argv[2]), context=context, timeout=20)
try:
    client.request("GET", sys.argv[3])
    print(client.getresponse().status)
except (ssl.SSLError, ConnectionError):
    pass
"""
"""Sends a request to another machine, using the local machine's certificate."""
API, ETCD = ("2017", "/api/v1/apps"), ("2018", "/health")


def ask(machine: Machine, other: Machine, port: str, path: str) -> str:
    """Return the HTTP status that ``machine`` gets from ``other``, or "" if refused."""
    return machine.shell(sys.executable, "-c", ASK, other.address, port, path).strip()


class RemovedTests(ClusterCase):
    """A machine is removed while partitioned, and then reconnects."""

    def test_api_and_etcd_refuse_a_removed_machine(self) -> None:
        """The machine still has its certificate, but both the API and etcd refuse it."""
        machines = self.machines
        one, two, three = machines.values()
        for place in (API, ETCD):
            self.assertEqual(ask(three, one, *place), "200")

        machines.part({"server1", "server2"}, {"server3"})
        wait_until(lambda: not one.sees(*machines), "a machine is missed")
        one.ood("cluster", "remove", "server3")
        machines.heal()
        self.assertEqual(ask(three, one, *API), "")
        wait_until(lambda: not ask(three, one, *ETCD), "etcd knows what was revoked")
        for place in (API, ETCD):
            wait_until(lambda place=place: ask(two, one, *place) == "200", "a member is let in")

        three.stop()
        three.start()
        wait_until(partial(two.sees, "server1", "server2"), "the others are as they were")
