"""CA rollover after a machine has left."""

from __future__ import annotations

from typing import Any

from ood.cluster.etcd.messages import RangeReply
from ood.cluster.features.lifecycle.rollover import CaRollover
from ood.cluster.membership.identity import CertificateAuthority
from tests.cluster.support import ChannelCase, Member, until


class _Etcd:
    """A fake etcd that records the CAs it trusts at each reload."""

    def __init__(self, member: Member) -> None:
        self._identity = member.identity
        self.trusted: list[CertificateAuthority] = []

    def maintain(self) -> None: ...

    async def reload(self) -> None:
        self.trusted.append(self._identity.shared_authority())

    async def newest(self, *_: object) -> RangeReply:
        return RangeReply()


class RolloverTests(ChannelCase):
    def add(self, member: Member) -> tuple[CaRollover, _Etcd]:
        etcd: Any = _Etcd(member)
        rollover = CaRollover(
            member.clock,
            member.identity,
            member.channel.roster,
            member.members,
            self.shared,
            client=etcd,
            etcd=etcd,
            endpoint="",
        )
        rollover.mount(member.channel.routes)
        rollover.setServiceParent(member.service)
        return rollover, etcd

    async def test_all_machines_trust_the_new_ca_before_any_uses_it(self) -> None:
        """All machines trust the new CA before any uses it; an offline machine catches up."""
        one, two, away, gone = await self.start("one", "two", "away", "gone")
        (rollover, etcd), (_, other) = self.add(one), self.add(two)
        await until(lambda: len(one.members.answering) == 4)
        for member in (away, gone):
            await member.stop()
        await one.channel.roster.remove("gone")
        await until(lambda: one.members.answering == {"one", "two"})
        await rollover.replace()

        old, new = self.authority, one.identity.shared_authority()
        self.assertNotEqual(new.key, old.key)
        for trusted in (etcd.trusted, other.trusted):
            self.assertEqual([one.key for one in trusted], [old.key, new.key, new.key])
            self.assertEqual([len(one.trusted) for one in trusted], [1, 1, 0])
        self.assertFalse(one.channel.roster.removed)

        back = self.make("away", away.machine, away.identity.key)
        late, _ = self.add(back)
        back.start()
        self.assertEqual(await back.members.ask("two", "GET", "/api/v1/apps"), {"apps": []})
        late.check()
        await until(lambda: back.identity.shared_authority() == new)
