"""Which apps count as down without a quorum, and which uploads as split."""

from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

from twisted.trial.unittest import SynchronousTestCase

from ood.cluster.features.dependencies import ClusterContext
from ood.cluster.features.split_uploads import digest_uploads
from ood.cluster.features.standby_files import mark_current
from ood.cluster.features.standbys import Standbys
from ood.cluster.features.view.problemlist import find_stranded_apps, find_unreachable_machines
from ood.cluster.features.view.quorum import apps_of_absent_members, quorum_trouble, still_absent
from ood.cluster.membership.probe import ProbeVerdict
from ood.cluster.membership.standing import MemberState
from ood.errors import ConflictError
from ood.model.cluster.members import Machine
from ood.model.cluster.standbys import StandbyStatus
from ood.model.document import App, Document
from ood.system.accounts import find_account
from tests.problems.test_list import MINUTE, ListCase

PLACES = {"everywhere": (), "here": ("a",), "there": ("b",), "replicated": ("a",)}


class QuorumTests(SynchronousTestCase):
    def trouble(self, state=MemberState.MEMBER, **verdicts):
        members = SimpleNamespace(me="a", machines={n: Machine(name=n, address="") for n in "abc"})
        standbys = SimpleNamespace(by_app={"replicated": None}, holds=lambda _: False)
        cluster = ClusterContext(members, None, None, standbys=standbys)
        cluster.standing.state, cluster.standing.verdicts = state, verdicts
        apps = {name: App(running=True, machines=places) for name, places in PLACES.items()}
        apps["stopped"] = App(running=False, machines=("b",))
        deps = SimpleNamespace(
            store=SimpleNamespace(document=Document(apps=apps)),
            databases=SimpleNamespace(remote=lambda _: (), stored=lambda _: ()),
        )
        return quorum_trouble(cluster, deps)

    def test_down_apps_are_named_and_the_lossless_remedy_is_first(self):
        pattern = "replicated, there are down.*start or reconnect b, c.*ood cluster recover"
        self.assertRegex(str(self.trouble()), pattern)

    def test_app_of_a_member_that_still_responds_is_not_down(self):
        self.assertEqual(self.trouble(b=ProbeVerdict.ACCEPTS).apps, ("replicated",))

    def test_local_app_is_down_after_a_boot(self):
        self.assertIn("here", self.trouble(MemberState.WAITING).apps)

    def test_old_member_is_told_to_join_the_recovered_cluster(self):
        (remedy,) = self.trouble(b=ProbeVerdict.STRANGER).remedies
        self.assertIn("ood cluster join", remedy.command)


class LostMemberTests(ListCase):
    def test_app_of_a_lost_member_is_down_through_quorum_loss_and_recovery(self):
        machines = {name: Machine(name=name, address="") for name in "abc"}
        members = SimpleNamespace(me="a", machines=machines, answering={"a", "c"})
        cluster = ClusterContext(members, None, None)
        apps = {name: App(running=True, machines=places) for name, places in PLACES.items()}
        deps = SimpleNamespace(
            store=SimpleNamespace(document=Document(apps=apps)),
            databases=SimpleNamespace(remote=lambda _: (), stored=lambda _: ()),
        )
        seen = [
            {"name": n, "address": "", "version": "", "here": n == "a", "answers": n != "b"}
            for n in machines
        ]
        down = apps_of_absent_members(cluster, deps)
        self.have(5, *find_unreachable_machines({"machines": seen}, down))
        self.assertIn("so there is down", self.problems.listed_for("there")[0].cause)
        self.assertEqual(self.problems.condition("everywhere"), "serving")
        self.wait(MINUTE)

        known = self.problems.unresolved
        self.have(5 * MINUTE, quorum_trouble(cluster, deps), *still_absent(cluster, known()))
        self.assertEqual(self.told(), ["machine began"] * 2)

        members.machines, members.answering = {"a": machines["a"]}, {"a"}
        stopped = dict.fromkeys(("there", "retired"), App(running=False, machines=("b",)))
        self.have(5 * MINUTE, *find_stranded_apps(members, stopped, known()))
        self.assertEqual([problem.apps for problem in known()], [("there",)])
        self.assertNotIn("Resolved", str([event.text for event in self.events]))


class StaleCopyTests(SynchronousTestCase):
    def test_start_is_refused_with_the_age_and_the_lossless_remedy_first(self):
        home, standby = Path(self.mktemp()), SimpleNamespace(app="shop", id="1")
        records = Mock(by_app={"shop": standby}, is_forgotten=lambda _: False)
        records.describe.return_value = StandbyStatus(
            app="shop", leader="a", standby="b", in_sync=False, needs_choice=True
        )
        standbys = Standbys(Mock(members=Mock(me="b")), Mock(home=Mock(path=home)), records)
        (home / "standbys/1").mkdir(parents=True)
        mark_current(home, standby)
        error = self.assertRaises(ConflictError, standbys.check_startable, "shop")
        self.assertRegex(str(error), "on b was last up to date.*reconnect a.*remove shop --force")


class UploadTests(SynchronousTestCase):
    def digest(self, *names, before=float("inf")):
        top = Path(self.mktemp()).absolute()
        for name in ("uploads/shipped.png", *names):
            (top / name).parent.mkdir(parents=True, exist_ok=True)
            (top / name).touch()
        return digest_uploads([str(top)], find_account(None, None), before)

    def test_uploads_count_whatever_their_directory_is_called(self):
        self.assertNotEqual(self.digest("belege/1.pdf"), self.digest())
        self.assertEqual(self.digest("public/sitemap.xml", "run/app.pid"), self.digest())

    def test_only_lasting_uploads_make_members_differ(self):
        harmless = ("logs/a.log", "uploads/tmp/a", ".next/media/a", "media/cache/a.png")
        self.assertEqual(self.digest(*harmless), self.digest())
        self.assertEqual(self.digest("uploads/a", before=0), self.digest(before=0))
        self.assertNotEqual(self.digest("public/uploads/a"), self.digest())
