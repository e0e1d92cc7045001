"""Cluster routes."""

from __future__ import annotations

from ood.errors import UnavailableError
from ood.model.cluster.members import NewCluster, NewMember
from ood.testing.cluster import HERE, OTHER
from tests.api.support import ApiCase

ROOT = "/api/v1/cluster"


class ClusterRouteTests(ApiCase):
    """A machine that starts out standalone."""

    def test_standalone_machine_suggests_creating_a_cluster(self) -> None:
        """On a standalone machine, cluster routes get 404 with a hint to create a cluster."""
        for method, path in (
            ("GET", ""),
            ("POST", "/invitations"),
            ("POST", "/leave"),
            ("DELETE", "/machines/server2"),
            ("GET", "/backup"),
        ):
            answer = self.ask(method, ROOT + path)
            self.assertEqual(answer.status, 404)
            self.assertIn("ood cluster create", answer.error["hint"])

    def test_cluster_can_be_created_only_once(self) -> None:
        """Creation passes its options on. Afterwards, create, join and restore get 409."""
        order = {"name": "server1", "etcd": ["https://10.0.0.9:2379"]}
        self.assertEqual(self.ask("POST", ROOT, json=order).value, {"renewed": True})
        wanted = NewCluster(name="server1", etcd=("https://10.0.0.9:2379",))
        self.assertEqual(self.cluster.orders, [wanted])
        self.assertEqual(self.ask("GET", ROOT).value["machines"][0]["name"], "server1")
        for path in ("", "/join", "/restore"):
            self.assertEqual(self.ask("POST", ROOT + path, json={}).status, 409)

    def test_joining_requires_a_host_and_a_token(self) -> None:
        """Joining requires a host and a token, and rejects unknown or mistyped keys."""
        order = {"host": "10.0.0.1", "token": "a-token", "witness": True}
        for wrong in ({"host": "10.0.0.1"}, {**order, "wittness": True}, {**order, "witness": 1}):
            self.assertEqual(self.ask("POST", f"{ROOT}/join", json=wrong).error["code"], "invalid")
        self.assertEqual(self.ask("POST", f"{ROOT}/join", json=order).status, 200)
        wanted = NewMember(host="10.0.0.1", token="a-token", witness=True)
        self.assertEqual(self.cluster.orders, [wanted])

    def test_failed_creation_can_be_retried(self) -> None:
        self.cluster.failures.append(UnavailableError("no etcd"))
        self.assertEqual(self.ask("POST", ROOT, json={}).status, 503)
        self.assertEqual(self.ask("POST", ROOT, json={}).status, 201)

    def test_backup_and_restore(self) -> None:
        """A cluster's backup can be restored as a new cluster."""
        self.cluster.machines = (HERE, OTHER)
        backup = self.ask("GET", f"{ROOT}/backup").value
        self.cluster.machines = ()
        for wrong in ({}, {"backup": []}, {"backup": {}}):
            self.assertEqual(self.ask("POST", f"{ROOT}/restore", json=wrong).status, 400)
        answer = self.ask("POST", f"{ROOT}/restore", json={"backup": backup, "name": "server9"})
        self.assertEqual(answer.status, 201)
        [(place, content)] = self.cluster.orders
        self.assertEqual(
            (place.name, content.values), ("server9", {"certs/shop.example": b"a key"})
        )

    def test_leaving_is_forced_only_on_request(self) -> None:
        """Leaving is forced only by ``force=true``, and an invalid value is rejected."""
        self.cluster.machines = (HERE, OTHER)
        self.assertEqual(self.ask("POST", f"{ROOT}/leave?force=perhaps").status, 400)
        for query in ("", "?force=true"):
            self.cluster.machines = (HERE, OTHER)
            self.assertEqual(self.ask("POST", f"{ROOT}/leave{query}").status, 200)
            self.assertEqual(self.ask("GET", ROOT).status, 404)
        self.assertEqual(self.cluster.orders, [False, True])
