"""What a move inside a cluster transfers and removes, and what losing a member costs."""

from __future__ import annotations

from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from ood.cluster.features.databases import SharedDatabase
from ood.cluster.features.moves import plan
from ood.cluster.features.moves.records import Leftover, Move, leftover_on
from ood.errors import ConflictError
from ood.model.cluster.risks import DOWN, FAILOVER, LossRisk, MemberData, assess_app, with_standby
from ood.model.cluster.standbys import StandbyStatus
from ood.model.document import App
from ood.model.logins import STANDBY_INSTANCE, Login

APP = App(release="1")
OLD = Login(engine="postgres", host="127.0.0.1", port=5432, database="a", user="a", password="old")
NEW = replace(OLD, password="new")
SAVED = "2026-01-01T00:00:00Z"


class MoveTests(SynchronousTestCase):
    def test_files_come_from_the_member_that_has_them(self) -> None:
        for written, source in (
            ({"a": []}, "a"),
            ({"a": [], "b": ["uploads"], "c": []}, "b"),
            ({"a": [], "c": ["uploads"]}, ""),
        ):
            self.assertEqual(plan.choose_files("shop", APP, "c", written), source)

    def test_member_that_cannot_be_checked_counts_as_having_files(self) -> None:
        written = {"a": None, "b": ["uploads"]}
        self.assertRaises(ConflictError, plan.choose_files, "shop", APP, "c", written)

    def test_app_with_a_standby_is_referred_to_the_switch(self) -> None:
        login = replace(OLD, instance=f"{STANDBY_INSTANCE}1")
        error = self.assertRaises(ConflictError, plan.check_no_standby, "shop", [login])
        self.assertIn("ood standby switch shop", error.hint)

    def test_only_the_unused_copy_is_removed(self) -> None:
        move = Move(id="1", destination="c", files_from="a", databases=(SharedDatabase("b", OLD),))
        move = replace(move, has_files=True, copies=(NEW,))
        moved = [leftover_on(name, "", move, has_moved=True) for name in "abc"]
        self.assertEqual(
            [(left.has_files, left.logins) for left in moved],
            [(True, ()), (False, (OLD,)), (False, ())],
        )
        self.assertEqual([left.has_served for left in moved], [True, True, False])
        *sources, destination = (leftover_on(name, "", move, has_moved=False) for name in "abc")
        self.assertEqual(sources, [Leftover(joined="")] * 2)
        self.assertEqual((destination.logins, destination.keepers), ((NEW,), ("a", "b")))


class RiskTests(SynchronousTestCase):
    def test_stateless_app_is_safe_only_while_a_second_member_responds(self) -> None:
        runners = {"a": MemberData(), "b": MemberData()}
        self.assertEqual(assess_app("blog", runners, {}, {"a", "b"}), [LossRisk(app="blog")])
        (risk,) = assess_app("blog", runners, {}, {"a"})
        self.assertEqual((risk.machine, risk.outage), ("a", DOWN))

    def test_database_where_the_app_does_not_run_has_no_backup(self) -> None:
        risks = assess_app("shop", {"a": MemberData(off_site=SAVED)}, {"b": ["Redis"]}, {"a", "b"})
        self.assertEqual([risk.off_site for risk in risks], [SAVED, None])

    def test_standby_counts_only_in_sync_and_with_a_quorum(self) -> None:
        risk = LossRisk(app="shop", machine="a", outage=DOWN)
        for in_sync, quorum, outage in (
            (True, True, FAILOVER),
            (False, True, DOWN),
            (True, False, DOWN),
        ):
            status = StandbyStatus(app="shop", leader="a", standby="b", in_sync=in_sync)
            self.assertEqual(with_standby(risk, status, keeps_quorum=quorum).outage, outage)
