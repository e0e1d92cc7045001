"""What happens to a machine's apps when it founds, joins or leaves a cluster."""

from __future__ import annotations

from pathlib import Path

from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from ood.cluster.features.lifecycle.documents import (
    check_apps_choice,
    check_name_reuse,
    document_after_quorum_loss,
    document_after_removal,
    new_cluster_document,
    readmitted_document,
    standalone_document,
    with_local_apps,
    without_apps,
    without_deleted_apps,
    without_machine,
)
from ood.cluster.membership.recovery_proof import Recovery
from ood.common.clock import wall_time
from ood.errors import ConflictError, InvalidError, QuestionError
from ood.model.cluster.members import Machine
from ood.model.document import App, Document

ONE = Machine(name="one", address="10.0.0.1")
TWO = Machine(name="two", address="10.0.0.2")
WITNESS = Machine(name="three", address="10.0.0.3", witness=True)


def document(**apps: App) -> Document:
    return Document(apps=apps)


def machines(found: Document) -> dict[str, tuple[str, ...]]:
    return {name: app.machines for name, app in found.apps.items()}


class OwnAppsTests(SynchronousTestCase):
    def test_blank_machine_cannot_take_the_name_that_a_site_with_data_waits_for(self) -> None:
        shared = document(blog=App(machines=("two",)), shop=App(machines=("one", "two")))
        refusal = self.assertRaises(ConflictError, check_name_reuse, shared, TWO, lambda _: False)
        self.assertIn("ood restore blog --machine two", refusal.hint)
        check_name_reuse(shared, TWO, lambda name: name == "blog")
        check_name_reuse(shared, WITNESS, lambda _: False)

    def test_user_must_choose_to_keep_or_remove_local_apps(self) -> None:
        """The user must choose to keep or remove local apps; a witness can only remove them."""
        own = document(blog=App(cwd="/srv/blog", port=3001))
        self.assertIn(
            "(blog)", self.assertRaises(QuestionError, check_apps_choice, own, "").message
        )
        error = self.assertRaises(QuestionError, check_apps_choice, own, "keep", witness=True)
        self.assertEqual([one.value for one in error.choices], ["remove"])
        self.assertRaises(InvalidError, check_apps_choice, own, "sell")
        for wanted in ("keep", "remove"):
            check_apps_choice(own, wanted)
        check_apps_choice(Document(), "")

    def test_local_apps_are_pinned_to_the_joining_machine(self) -> None:
        """Local apps are pinned to the joining machine, and a duplicate name is rejected."""
        shared = document(shop=App(cwd="/srv/shop", port=3001))
        both = with_local_apps(
            shared, document(blog=App(cwd="/srv/blog", port=3002)), ONE, root=True
        )
        self.assertEqual(machines(both), {"shop": (), "blog": ("one",)})
        self.assertRaises(ConflictError, with_local_apps, shared, shared, ONE, root=True)

    def test_conflicting_port_is_reassigned_only_if_ood_chose_it(self) -> None:
        """A conflicting port is reassigned if ood chose it, and rejected if the user did."""
        shared = document(shop=App(port=3001), cart=App(port=3002), old=App(port=80))
        own = document(blog=App(port=3001), wiki=App(port=3003))
        both = with_local_apps(shared, own, ONE, root=True)
        self.assertEqual([both.apps[name].port for name in ("blog", "wiki")], [3004, 3003])
        own = document(blog=App(port=80))
        self.assertRaises(InvalidError, with_local_apps, shared, own, ONE, root=True)

    def test_only_portable_apps_run_everywhere_in_a_new_cluster(self) -> None:
        """In a new cluster, only apps that can be copied or need no files run everywhere."""
        here = str(Path(self.mktemp()).absolute())
        own = document(
            files=App(cwd=here, port=3001),
            released=App(cwd=here, port=3002, release="r1"),
            job=App(type="job", cwd=here, release="r1", schedule="0 4 * * *"),
            away=App(type="proxy"),
            writes=App(cwd=here, port=3003, release="r1"),
            stays=App(cwd=here, port=3004, release="r1", machines=("gone",)),
        )
        found = machines(new_cluster_document(own, ONE, {}, ["writes"]))
        everywhere = {name for name, machines in found.items() if not machines}
        self.assertEqual(everywhere, {"released", "away"})
        self.assertEqual({*found.values()}, {(), ("one",)})

    def test_leaving_machine_keeps_the_apps_it_ran(self) -> None:
        """A leaving machine keeps the apps it ran; apps that ran only there stay pinned to it."""
        shared = document(
            everywhere=App(port=3001),
            here=App(port=3002, machines=("one", "two")),
            only=App(port=3004, machines=("one",)),
            there=App(port=3003, machines=("two",)),
        )
        left = {"everywhere": (), "here": (), "only": ("one",)}
        self.assertEqual(machines(standalone_document(shared, ONE)), left)
        self.assertEqual(machines(standalone_document(shared, WITNESS)), {})
        left = {"everywhere": (), "here": ("one",), "only": ("one",)}
        self.assertEqual(machines(without_machine(shared, "two")), left)

    def test_removed_machine_does_not_repeat_the_work_of_the_cluster(self) -> None:
        apps = {kind: App(type=kind, running=True) for kind in ("node", "worker", "job")}
        left = document_after_removal(document(**apps), ONE).apps
        self.assertEqual([name for name, app in left.items() if app.running], ["node"])

    def test_removed_machine_turns_tasks_off(self) -> None:
        shop = App(running=True, background_workers={"mailer": "node mailer.js"})
        left = document_after_removal(document(shop=shop), ONE).apps["shop"]
        self.assertEqual((left.running, left.run_tasks), (True, False))


class ReadmissionTests(SynchronousTestCase):
    """The machine ``one`` returns to the cluster that ``two`` has recovered."""

    OLD = App(port=3001, machines=("one",), release="r1", running=True)

    def merged(self, shared: Document, revision: int = 9, /, **local: App) -> Document:
        recovery = Recovery("two", wall_time(), frozenset({"shop"}), revision=5)
        return readmitted_document(
            shared, document(**local), ONE, {"two"}, recovery, revision=revision, root=True
        )

    def test_changes_in_the_new_cluster_stay(self) -> None:
        moved, stopped = replace(self.OLD, machines=("two",)), replace(self.OLD, running=False)
        for shared in (document(shop=moved), document(shop=stopped), document()):
            self.assertEqual(self.merged(shared, shop=self.OLD), shared)

    def test_waiting_app_gets_the_release_and_server_that_have_its_data(self) -> None:
        for stale in (replace(self.OLD, release="r0"), replace(self.OLD, machines=("three",))):
            merged = self.merged(document(shop=stale), shop=self.OLD)
            self.assertEqual(merged, document(shop=self.OLD))

    def test_member_that_was_off_for_longer_undoes_no_move_or_deletion(self) -> None:
        shared = document(shop=replace(self.OLD, machines=("three",)))
        self.assertEqual(self.merged(shared, 3, shop=self.OLD, blog=self.OLD), shared)

    def test_app_that_the_old_side_has_moved_away_waits_for_its_new_server(self) -> None:
        moved = replace(self.OLD, machines=("three",))
        self.assertEqual(self.merged(document(shop=self.OLD), shop=moved), document(shop=moved))

    def test_app_that_the_old_side_has_added_comes_along(self) -> None:
        self.assertEqual(self.merged(document(), blog=self.OLD), document(blog=self.OLD))


class SurvivorTests(SynchronousTestCase):
    """Two machines leave a cluster without a majority, and form a new one."""

    def setUp(self) -> None:
        self.before = document(
            everywhere=App(type="proxy", port=3001, running=True),
            first=App(port=3002, machines=("one",), running=True),
            second=App(port=3003, machines=("two",), running=True),
            lost=App(port=3004, machines=("three",), running=True),
        )
        own, former = document_after_quorum_loss(self.before, ONE)
        self.founded = new_cluster_document(own, ONE, {}, former=former)
        self.own, self.former = document_after_quorum_loss(self.before, TWO)

    def test_apps_of_other_machines_are_kept_stopped_and_stay_theirs(self) -> None:
        self.assertEqual(machines(self.founded), machines(self.before))
        running = {name for name, app in self.founded.apps.items() if app.running}
        self.assertEqual(running, {"everywhere", "first"})

    def test_second_survivor_brings_its_apps_back_to_life(self) -> None:
        both = with_local_apps(self.founded, self.own, TWO, root=True, former=self.former)
        lost = replace(self.before.apps["lost"], running=False)
        self.assertEqual(both, self.before.with_app("lost", lost))
        renamed = replace(TWO, name="new")
        both = with_local_apps(self.founded, self.own, renamed, root=True, former=self.former)
        self.assertEqual(both.apps["second"].machines, ("new",))

    def test_app_that_the_new_cluster_has_deleted_does_not_come_back(self) -> None:
        shared = without_apps(self.founded, ("first", "lost"))
        left = without_deleted_apps(self.own, shared, self.former, {"one"})
        self.assertEqual(left.apps.keys(), {"everywhere", "second", "lost"})

    def test_app_that_has_run_on_both_sides_is_a_conflict(self) -> None:
        moved = self.founded.with_app("second", App(port=3003, machines=("one",), running=True))
        started = self.own.with_app("first", self.before.apps["first"])
        for shared, own in ((moved, self.own), (self.founded, started)):
            with self.assertRaises(ConflictError):
                with_local_apps(shared, own, TWO, root=True, former=self.former)
