"""The values that an app's variables have from one release to the next."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.planning.situation import Situation
from ood.deploy.planning.variables import SuppliedVariables, plan_variables
from ood.deploy.releases.inherited_state import build_settings_digest
from ood.detect.facts import Facts
from ood.detect.variables.facts import OWN_CHOICE
from ood.model.data.engines import FILE
from ood.model.deployment.release import DeployOrder, Release
from ood.model.document import BY_HAND, App
from ood.model.plan import INFERRED, VARIABLE, Plan, PlanEntry
from tests.detect.test_variables import analysed

SECRET = "ab" * 32
OWN = {"JWT_SECRET": SECRET, "SIZE": "20", "APP_URL": "{url}", "UPLOADS": "{data}/up"}
OTHERS = {"DB": "{postgres.url}", "SQLITE": FILE, "HOST": "127.0.0.1", "API": "{url}/api"}
WITHOUT_PLAN = Release(name="1", time="", source="", found={"env": OWN | OTHERS})


def supply(code: str = "", release: str | None = "1", **settings: Any) -> SuppliedVariables:
    situation = Situation(
        name="shop",
        app=App(source="/shop", release=release, **settings),
        order=DeployOrder(),
        facts=Facts(variables=analysed(code)),
        current=WITHOUT_PLAN if release else None,
        records=(WITHOUT_PLAN,),
    )
    return plan_variables(situation)


class KeptVariableTests(SynchronousTestCase):
    def test_app_of_an_older_version_keeps_its_variables_without_source_analysis(self) -> None:
        kept = supply(source_analysis=False)
        self.assertEqual((kept.values, kept.generated), (OWN, ()))
        self.assertEqual({entry.name for entry in kept.plan.entries}, {*OWN})
        self.assertNotIn(SECRET, repr(kept.plan))

    def test_secret_that_has_replaced_a_fallback_stays_without_a_warning(self) -> None:
        kept = supply("use(process.env.JWT_SECRET || 'secret')")
        self.assertEqual((kept.values, kept.plan.suggestions), (OWN, ()))

    def test_lifetime_from_an_older_version_stays_and_is_marked_if_ood_chose_it(self) -> None:
        for cited, shown in (("0.ts:1", OWN_CHOICE), (".env.example:1", ".env.example:1")):
            entry = PlanEntry(
                kind=VARIABLE, name="TTL", value="1d", basis=INFERRED, evidence=cited, setting=""
            )
            found, plan = {"env": {"TTL": "1d"}}, Plan(entries=(entry,))
            situation = Situation(
                name="shop",
                app=App(source="/shop", release="1"),
                order=DeployOrder(),
                facts=Facts(variables=analysed("jwt.sign(a, b, { expiresIn: process.env.TTL })")),
                current=Release(name="1", time="", source="", found=found, plan=plan),
            )
            kept = plan_variables(situation)
            self.assertEqual((kept.values, kept.plan.entries[0].evidence), ({"TTL": "1d"}, shown))

    def test_new_app_inherits_only_the_secrets_of_a_deleted_one(self) -> None:
        self.assertEqual(supply(release=None).values, {"JWT_SECRET": SECRET})

    def test_secret_that_the_administrator_has_replaced_is_forgotten(self) -> None:
        self.assertEqual(supply(env={"JWT_SECRET": "own"}).values["JWT_SECRET"], "own")

    def test_skipped_secret_returns_with_its_earlier_value(self) -> None:
        skipping = build_settings_digest(
            App(source="/shop", skip_detected=("variable:JWT_SECRET",))
        )
        for settings, expected in ((skipping, {"JWT_SECRET": SECRET}), ("", {})):
            later = [Release(name=n, time="", source="", build_settings=settings) for n in "32"]
            situation = Situation(
                name="shop",
                app=App(source="/shop", release="3"),
                order=DeployOrder(),
                current=later[0],
                records=(*later, WITHOUT_PLAN),
            )
            self.assertEqual(plan_variables(situation).values, expected)

    def test_removed_variable_is_neither_planned_nor_suggested(self) -> None:
        plan = supply("use(process.env.SIZE)", origins={"env.SIZE": BY_HAND}).plan
        self.assertNotIn("SIZE", repr(plan))
