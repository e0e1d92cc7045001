"""Patroni's gateway and a standby's records, with a real etcd."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase, TestCase

from ood.cluster.etcd import messages as m
from ood.cluster.etcd.gateway import EtcdRefusedError
from ood.cluster.features.standby.decisions import Removal, publish, publish_removal
from ood.cluster.features.standby.gateway import EtcdGateway
from ood.cluster.features.standbys import check_change
from ood.cluster.store.replicated import ReplicatedStore
from ood.cluster.store.standbys import STANDBYS, LagReport, StandbyRecords
from ood.errors import ConflictError
from ood.model.cluster.standbys import Standby
from ood.model.document import App, Document
from ood.model.logins import ServerProfile
from tests.support.etcd import MISSING, Etcds, clock, until

STANDBY = Standby(
    app="shop",
    id="ffffffff",
    user="ood-shop",
    engines=("postgres",),
    addresses={"one": "127.0.0.1", "two": "127.0.0.1"},
    port=0,
    pem=b"",
    etcd=0,
    profile=ServerProfile(),
)
PREFIX = b"/ood/patroni/ffffffff/"
LEADER, SYNC = PREFIX + b"leader", PREFIX + b"sync"
SHOP = App(user="ood-shop", machines=("one",), release="1")
DOCUMENT = Document(apps={"shop": SHOP})


class Member:
    """Records what the gateway says about its leadership."""

    is_eligible, expires = True, 0.0

    async def may_lead(self) -> bool:
        return self.is_eligible

    def extend(self, expires: float) -> None:
        self.expires = expires

    def resign(self) -> None:
        self.expires = 0.0


def make_gateway(client: Any, member: Member) -> EtcdGateway:
    return EtcdGateway(client, clock, STANDBY, prefix=PREFIX, me="one", leadership=member)


class IsolationTests(SynchronousTestCase):
    def test_gateway_refuses_other_keys_leases_and_requests(self) -> None:
        other, gateway = b"/ood/document", make_gateway(None, Member())
        nested = {"request_txn": {"compare": [], "success": [m.delete(other)]}}
        for path, body in (
            ("kv/range", {"key": other}),
            ("kv/range", {"key": PREFIX, "range_end": b"\0"}),
            ("kv/range", {"key": PREFIX, "rangeEnd": b"\0"}),
            ("kv/deleterange", {"key": PREFIX, "range_end": b"/p"}),
            ("kv/put", {"key": LEADER, "lease": 7}),
            ("kv/txn", {"compare": [{"key": other, "target": "MOD"}], "success": []}),
            ("kv/txn", {"compare": [], "success": [m.get(other)]}),
            ("kv/txn", {"compare": [], "success": [], "failure": [nested]}),
            ("watch", {"create_request": {"key": other}}),
            ("lease/keepalive", {"ID": 7}),
            ("lease/revoke", {"ID": 7}),
            ("cluster/member/remove", {"ID": 7}),
        ):
            with self.assertRaises(EtcdRefusedError):
                gateway.parse(f"/v3/{path}", msgspec.json.encode(body))

    def test_member_without_a_standby_imports_none_of_its_code(self) -> None:
        imports = "sys, ood.cluster.features.subsystem, ood.plugins.ood_databases"
        script = f"import {imports}; print(*sys.modules)"
        modules = subprocess.check_output([sys.executable, "-c", script], text=True).split()
        self.assertNotIn("ood.cluster.features.standby", modules)
        self.assertNotIn("ood.databases.postgres.standby_server", modules)


class LeaderTests(TestCase):
    skip = MISSING or None

    async def setUp(self) -> None:
        etcds = await Etcds.start(Path(self.mktemp()), "one")
        self.addCleanup(etcds.close)
        self.values = etcds.values("one")

    async def write(self, *steps: dict[str, Any]) -> None:
        reply = await self.values.client.txn([], steps)
        await until(lambda: self.values.mirror.cluster)
        await self.values.mirror.wait_for_revision(reply.header.revision)

    async def assert_refused(self, kind: type[Exception], work: Any) -> None:
        with self.assertRaises(kind):
            await work

    async def test_member_leads_only_while_its_lease_holds_the_key(self) -> None:
        member = Member()
        gateway = make_gateway(self.values.client, member)

        async def ask(name: str, **body: object) -> dict[str, Any]:
            path = f"/v3/{name}"
            return await gateway.forward(path, gateway.parse(path, msgspec.json.encode(body)))

        lease = (await ask("lease/grant", TTL=60))["ID"]
        claim = {"key": LEADER, "value": b"one", "lease": lease}
        member.is_eligible = False
        await self.assert_refused(EtcdRefusedError, ask("kv/put", **claim))
        self.assertEqual(member.expires, 0)
        member.is_eligible = True
        await ask("kv/put", **claim)
        first = member.expires
        await ask("lease/keepalive", ID=lease)
        self.assertTrue(0 < first < member.expires < clock.seconds() + 60)
        await ask("kv/deleterange", key=LEADER)
        self.assertEqual(member.expires, 0)

        await self.write(m.put(LEADER, b"two"))
        await self.assert_refused(EtcdRefusedError, ask("kv/put", **claim))
        await ask("lease/keepalive", ID=lease)
        self.assertEqual(member.expires, 0)

    async def test_standby_that_lacks_some_data_leaves_the_choice_to_the_administrator(
        self,
    ) -> None:
        members = SimpleNamespace(me="two", answering={"one", "two"})
        records = StandbyRecords(self.values, members, SimpleNamespace(document=DOCUMENT))
        ReplicatedStore(self.values).watch(STANDBYS, records.apply)
        await self.write(m.put(LEADER, b"one"), m.put(SYNC, b'{"sync_standby": "two"}'))
        standby = replace(STANDBY, etcd=self.values.mirror.cluster)
        await publish(records, standby, "one")
        term = records.patroni_key(standby, "leader").mod_revision
        for omitted in ("", "it has an SQLite file"):
            report = LagReport(term, "", machine="one", gap="any", omitted=omitted)
            records.lags[standby.id], members.answering = report, {"one", "two"}
            self.assertEqual(records.describe(standby).reason, omitted)
            members.answering = {"two"}
            self.assertEqual(records.describe(standby).needs_choice, bool(omitted))
            self.assertEqual(records.may_lead(standby, "two", report), not omitted)
        await self.write(m.delete(LEADER))
        self.assertTrue(records.may_lead(standby, "one", report))
        self.assertFalse(records.may_lead(standby, "two", report))

    async def test_patronis_keys_decide_which_copy_may_be_used(self) -> None:
        members = SimpleNamespace(me="two", answering={"one", "two"})
        records = StandbyRecords(self.values, members, SimpleNamespace(document=DOCUMENT))
        ReplicatedStore(self.values).watch(STANDBYS, records.apply)
        await self.write(m.put(LEADER, b"one"), m.put(SYNC, b'{"sync_standby": "two"}'))
        standby = replace(STANDBY, etcd=self.values.mirror.cluster)
        self.assertTrue(records.is_forgotten(standby), "a new cluster has no record")
        await publish(records, standby, "one")
        term = records.patroni_key(standby, "leader").mod_revision
        records.lags[standby.id] = LagReport(term, "")
        self.assertTrue(records.describe(standby).in_sync)

        await self.assert_refused(ConflictError, publish_removal(records, standby, Removal("two")))
        for change in ({"machines": ("two",)}, {"user": "www-data"}, {"release": None}):
            after = DOCUMENT.with_app("shop", replace(SHOP, **change))
            self.assertRaises(ConflictError, check_change, records, DOCUMENT, after)

        members.answering = {"two"}
        self.assertFalse(records.describe(standby).needs_choice)
        await self.write(m.put(SYNC, b'{"sync_standby": null}'))
        self.assertTrue(records.describe(standby).needs_choice)
        await self.write(m.delete(SYNC))
        self.assertTrue(records.is_forgotten(standby))
