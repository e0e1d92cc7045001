"""Whether a machine may act as a member, decided over real TLS."""

from __future__ import annotations

import socket
from collections.abc import Callable

from msgspec.structs import replace
from twisted.internet.defer import Deferred, succeed

from ood.api.router import Route, Router
from ood.cluster.membership import probe
from ood.cluster.membership import standing as module
from ood.cluster.membership.probe import ProbeVerdict
from ood.cluster.membership.recovery_proof import PROOFS_PATH, Recovery, RecoveryProof
from ood.cluster.membership.standing import MemberState, StandingMonitor
from ood.common.clock import wall_time
from ood.errors import OodError
from tests.cluster.support import ChannelCase, Member, until
from tests.support.cluster import SharedValues

Prove = Callable[[Member, Member], object]


def signed_by(member: Member) -> RecoveryProof:
    return RecoveryProof.sign(Recovery("one", wall_time()), member.identity.key)


class StandingTests(ChannelCase):
    def setUp(self) -> None:
        super().setUp()
        self.patch(module, "PAUSE_SECONDS", 0.01)
        self.caught_up = 0

    def catch_up(self) -> Deferred[None]:
        self.caught_up += 1
        return succeed(None)

    def standing(self, member: Member, shared: SharedValues, boot: str) -> StandingMonitor:
        standing = StandingMonitor(
            member.clock,
            member.directory,
            shared,
            member.channel.roster,
            member.members,
            catch_up=self.catch_up,
            votes=True,
            is_leaving=lambda: False,
            boot=lambda: boot,
        )
        standing.setServiceParent(member.service)
        return standing

    async def stopped_member(self, *names: str) -> list[Member]:
        """Form a cluster whose last machine was confirmed, and is stopped now."""
        members = await self.start(*names)
        standing = self.standing(members[-1], self.shared, "first")
        await standing.until_member()
        self.stale = dict(self.shared.values)
        await members[-1].stop()
        return members

    def without_majority(self, member: Member, boot: str) -> StandingMonitor:
        """Start a machine that knows only what it knew when it stopped."""
        shared, current = SharedValues(), self.shared
        shared.values, shared.quorum = dict(self.stale), False
        self.shared = self.own = shared
        self.returned = self.again(member)
        self.shared = current
        return self.standing(self.returned, shared, boot)

    async def assertBecomes(self, standing: StandingMonitor, state: MemberState) -> None:
        await until(lambda: standing.state is not MemberState.ASKING)
        self.assertIs(standing.state, state)

    async def test_booted_machine_waits_until_a_majority_has_updated_its_document(self) -> None:
        one, two, three = await self.stopped_member("one", "two", "three")
        for member in (one, two):
            await member.stop()
        standing = self.without_majority(three, "second")
        await self.assertBecomes(standing, MemberState.WAITING)
        self.assertEqual(standing.peers(ProbeVerdict.SILENT), ["one", "two"])
        self.own.quorum = True
        await standing.until_member()
        self.assertEqual(self.caught_up, 2)

    async def test_restart_of_ood_on_a_lone_survivor_keeps_it_a_member(self) -> None:
        one, two, three = await self.stopped_member("one", "two", "three")
        for member in (one, two):
            await member.stop()
        await self.assertBecomes(self.without_majority(three, "first"), MemberState.MEMBER)

    async def test_one_of_two_machines_boots_without_the_other(self) -> None:
        one, two = await self.stopped_member("one", "two")
        await one.stop()
        await self.assertBecomes(self.without_majority(two, "second"), MemberState.MEMBER)

    async def test_one_of_two_machines_waits_if_the_other_is_in_a_new_cluster(self) -> None:
        one, two = await self.stopped_member("one", "two")
        await one.stop()
        self.shared = SharedValues()
        self.make("other", one.machine).start()
        standing = self.without_majority(two, "second")
        self.assertIs(await self.returned.members.probe("one"), ProbeVerdict.STRANGER)
        await self.assertBecomes(standing, MemberState.WAITING)

    async def returning_with_a_quorum(self, prove: Prove) -> StandingMonitor:
        """Boot a member while a new cluster at the first one's address offers it a proof."""
        one, _, three = await self.stopped_member("one", "two", "three")
        await one.stop()
        old, self.shared = self.shared, SharedValues()
        other = self.make("other", one.machine)

        async def proofs(_: object) -> object:
            return [prove(one, other)]

        other.channel.guests[three.identity.pin] = Router([(Route("GET", PROOFS_PATH), proofs)])
        other.start()
        self.shared = old
        return self.standing(self.again(three), old, "second")

    async def test_quorum_does_not_outweigh_a_recovery(self) -> None:
        standing = await self.returning_with_a_quorum(lambda member, _: signed_by(member))
        await self.assertBecomes(standing, MemberState.REMOVED)

    async def test_reinstalled_server_does_not_stop_a_majority(self) -> None:
        standing = await self.returning_with_a_quorum(lambda _, other: signed_by(other))
        await self.assertBecomes(standing, MemberState.MEMBER)

    async def test_proof_needs_more_than_a_members_public_key(self) -> None:
        standing = await self.returning_with_a_quorum(
            lambda member, other: replace(signed_by(other), signer=signed_by(member).signer)
        )
        await self.assertBecomes(standing, MemberState.MEMBER)

    async def test_malformed_proof_does_not_stop_a_majority(self) -> None:
        standing = await self.returning_with_a_quorum(lambda *_: {"signer": 1})
        await self.assertBecomes(standing, MemberState.MEMBER)

    async def test_silent_member_does_not_stop_a_majority(self) -> None:
        self.patch(probe, "ANSWER_SECONDS", 0.1)
        one, _, three = await self.stopped_member("one", "two", "three")
        await one.stop()
        with socket.create_server((one.machine.address, one.machine.port)):
            standing = self.standing(self.again(three), self.shared, "second")
            await self.assertBecomes(standing, MemberState.MEMBER)

    async def test_guest_reaches_only_its_own_routes(self) -> None:
        one, two = await self.start("one", "two")
        await one.channel.roster.remove("two")
        one.channel.guests[two.identity.pin] = Router([])
        for path in ("/api/v1/apps", "/cluster/join"):
            error = await self.fails(OodError, two.members.ask("one", "GET", path))
            self.assertEqual(error.http_status, 404)

    async def test_removed_machine_is_told_by_one_other_and_remembers_it(self) -> None:
        one, two, three = await self.stopped_member("one", "two", "three")
        await one.channel.roster.remove("three")
        await two.stop()
        standing = self.without_majority(three, "first")
        await until(lambda: standing.state is MemberState.REMOVED)
        for member in (one, self.returned):
            await member.stop()
        self.assertIs(self.without_majority(three, "first").state, MemberState.REMOVED)

    async def test_refusal_by_a_machine_that_missed_the_join_is_no_removal(self) -> None:
        one, two = await self.start("one", "two")
        self.stale = before = dict(self.shared.values)
        await two.stop()
        three = self.make("three")
        await one.channel.roster.add(three.machine, three.identity.pin)
        three.start()
        await self.standing(three, self.shared, "first").until_member()
        after = dict(self.shared.values)
        for member in (one, three):
            await member.stop()
        self.stale = before
        self.without_majority(two, "first")
        self.stale = after
        standing = self.without_majority(three, "first")
        self.assertIs(await self.returned.members.probe("two"), ProbeVerdict.REFUSES)
        await self.assertBecomes(standing, MemberState.WAITING)
