"""Whether an update has a migration to apply."""

from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.planning import pending_migrations
from ood.deploy.planning.migration import MainDatabase
from ood.deploy.planning.situation import Situation
from ood.detect.facts import Facts
from ood.detect.schema.facts import MIGRATES, SchemaFacts
from ood.model.deployment.release import DeployOrder
from ood.model.document import App
from tests.deploy.test_migration_policy import CHANGED, PUSH, SCRIPT, release

APPLIED = SchemaFacts(
    steps=(SCRIPT, PUSH), migrations=("1.sql", "2.sql"), numbered_migrations=2, build_migrator="a"
)


def in_step_and_build(step=SCRIPT, recorded=2, **changes):
    situation = Situation(
        name="shop",
        app=App(release="1"),
        order=DeployOrder(),
        facts=Facts(schema=replace(APPLIED, **changes)),
        current=release(MIGRATES),
        current_facts=Facts(schema=APPLIED),
    )
    database = MainDatabase("postgres", rows={"migrations": recorded})
    return pending_migrations.steps_will_migrate(
        situation, database, [step]
    ), pending_migrations.build_will_migrate(situation, database)


class PendingTests(SynchronousTestCase):
    def test_none_is_pending_if_the_journal_has_all_migrations(self):
        self.assertEqual(in_step_and_build(), (False, False))

    def test_migration_that_replaces_another_is_pending(self):
        self.assertEqual(in_step_and_build(migrations=("1.sql", "3.sql")), (True, True))

    def test_journal_that_differs_from_the_files_proves_nothing(self):
        for recorded in (0, 1, 3):
            self.assertEqual(in_step_and_build(recorded=recorded), (True, True))

    def test_changed_command_and_one_without_a_journal_may_always_migrate(self):
        self.assertEqual(in_step_and_build(CHANGED, build_migrator="b"), (True, True))
        self.assertEqual(in_step_and_build(PUSH, build_migrator=""), (True, True))
