"""The remedies of a plan that was made for another app."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.model.deployment.inherited_plan import addressed_to
from ood.model.document import App, Document
from ood.model.plan import Plan
from ood.model.plan_findings import plan_step


def command_for_clone(original: str, command: str) -> str:
    document = Document(apps={original: App(), "staging": App(clone_of=original)})
    plan = Plan(findings=(plan_step("missing", "Something is missing.", command),))
    return addressed_to(plan, "staging", document).findings[0].remedies[0].command


class CommandTests(SynchronousTestCase):
    def test_each_command_names_the_clone_and_a_directory_keeps_its_name(self):
        self.assertEqual(
            command_for_clone("shop", "ood config -a shop -s directory shop && ood deploy shop"),
            "ood config -a staging -s directory shop && ood deploy staging",
        )

    def test_verb_stays_if_the_original_has_its_name(self):
        self.assertEqual(
            command_for_clone("worker", "ood worker add worker mail"), "ood worker add staging mail"
        )
