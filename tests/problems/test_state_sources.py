"""Which states of certificates, backups and machines are problems."""

from __future__ import annotations

from datetime import datetime, timezone
from typing import Any

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.backups.diagnosis import INSTALL
from ood.cluster.features.view.problemlist import find_unreachable_machines
from ood.model.data.backups import BackupStatus
from ood.model.status import CertificateStatus
from ood.problems import state_sources

NOW = datetime(2026, 1, 1, tzinfo=timezone.utc)
SOON, LATER = "2026-01-05T00:00:00Z", "2026-03-01T00:00:00Z"


class CertificateTests(SynchronousTestCase):
    def cause(self, source: str, state: str, app: str = "shop", **more: Any) -> str:
        status = CertificateStatus(
            name="shop.example", names=(), source=source, state=state, apps=(app,), **more
        )
        troubles = state_sources.CertificateSource(
            Clock(), lambda: [status], "shop".__eq__, lambda: NOW
        )
        return "".join(map(str, troubles()))

    def test_missing_expired_and_unrenewable_certificates_are_problems(self) -> None:
        self.assertIn("obtained: no DNS", self.cause("acme", "failed", trouble="no DNS"))
        self.assertIn("renewed: 503", self.cause("acme", "due", not_after=LATER, trouble="503"))
        self.assertIn("has expired", self.cause("file", "expired", not_after=SOON))
        self.assertIn("expires on 2026-01-05", self.cause("file", "due", not_after=SOON))

    def test_expiring_certificate_says_why_its_renewed_file_is_not_used(self) -> None:
        self.assertIn("wrong key", self.cause("file", "due", not_after=SOON, trouble="wrong key"))

    def test_remedy_is_a_renewal_unless_the_terms_are_missing(self) -> None:
        self.assertIn("ood cert renew shop.example", self.cause("acme", "failed"))
        self.assertIn("acmeAgreeTos", self.cause("acme", "due", not_after=SOON, needs_terms=True))

    def test_ordinary_states_and_stopped_apps_are_no_problems(self) -> None:
        self.assertEqual(self.cause("acme", "pending", trouble="terms"), "")
        self.assertEqual(self.cause("acme", "due", not_after=SOON), "")
        self.assertEqual(self.cause("file", "due", not_after=LATER), "")
        self.assertEqual(self.cause("self-signed", "expired", not_after=SOON), "")
        self.assertEqual(self.cause("acme", "failed", app="stopped", trouble="no DNS"), "")


class BackupTests(SynchronousTestCase):
    def test_late_backups_are_a_problem_with_the_last_good_one(self) -> None:
        [trouble] = state_sources.backup_troubles(
            BackupStatus(state="late", place="/b", wanted=True, good=SOON)
        )
        self.assertIn("are overdue. The last good backup is from 2026-01-05", trouble.cause)

    def test_remedy_of_the_error_comes_first_and_ends_with_a_backup(self) -> None:
        [trouble] = state_sources.backup_troubles(
            BackupStatus(state="failed", place="/b", remedies=(INSTALL,))
        )
        self.assertEqual(trouble.command, "sudo apt install restic && sudo ood backup")

    def test_command_after_a_failed_test_repeats_the_test(self) -> None:
        [trouble] = state_sources.backup_troubles(
            BackupStatus(state="failed", place="/b", good=SOON, tried=SOON)
        )
        self.assertIn("ood backup check", trouble.command)


class MachineTests(SynchronousTestCase):
    def subjects(self, here: str, answering: str) -> list[str]:
        machines = [
            {"name": name, "address": "", "here": name == here, "answers": name in answering}
            for name in "abc"
        ]
        cluster = {"machines": machines}
        return [trouble.subject for trouble in find_unreachable_machines(cluster, {})]

    def test_only_one_machine_reports_a_missing_one(self) -> None:
        self.assertEqual((self.subjects("b", "bc"), self.subjects("c", "bc")), (["a"], []))
