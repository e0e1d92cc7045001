"""Backup routes."""

from __future__ import annotations

import json
from typing import Any

from twisted.internet.defer import Deferred, fail, succeed
from zope.interface import implementer

from ood.api.site import Api
from ood.errors import OodError, UnavailableError
from ood.interfaces.backups import IBackups
from ood.model.data.backups import GOOD, BackupSet, BackupStatus, RestoreOrder, RestoreResult
from ood.model.deployment.release import OnStep, Step
from tests.api.support import TOKEN, ApiCase

ROOT = "/api/v1/backups"
STATUS = BackupStatus(state=GOOD, place="/backups")


@implementer(IBackups)
class MemoryBackups:
    """In-memory backups.

    :ivar orders: arguments of the calls.
    :ivar failure: if set, a restore fails with this error after its first step.
    """

    def __init__(self) -> None:
        self.orders: list[object] = []
        self.failure: OodError | None = None

    def status(self) -> BackupStatus:
        return STATUS

    def use(self, repository: str, key: str) -> Deferred[BackupStatus]:
        self.orders.append((repository, key))
        return succeed(STATUS)

    def make(self, told: OnStep) -> Deferred[BackupStatus]:
        told(Step(step="saving shop", elapsed_ms=1))
        return succeed(STATUS)

    check = make

    def saved(self, repository: str, key: str) -> Deferred[list[BackupSet]]:
        self.orders.append((repository, key))
        return succeed([BackupSet(name="20260102-030405", time="", machine="a", sites=())])

    def restore(self, order: RestoreOrder, told: OnStep, _: object) -> Deferred[RestoreResult]:
        self.orders.append(order)
        told(Step(step="restoring shop", elapsed_ms=1))
        return (
            fail(self.failure) if self.failure else succeed(RestoreResult(time="", sites=("shop",)))
        )


class BackupRouteTests(ApiCase):
    def setUp(self) -> None:
        super().setUp()
        self.backups = MemoryBackups()
        self.api = Api(self.controller, TOKEN, backups=self.backups)
        self.treq = type(self.treq)(self.api.root)

    def lines(self, path: str, **options: Any) -> list[Any]:
        """POST to ``path`` and return the streamed JSON objects."""
        return [json.loads(line) for line in self.ask("POST", path, **options).body.splitlines()]

    def test_backup_streams_each_step_and_then_the_status(self) -> None:
        """A backup streams each step, followed by the backup status."""
        step, last = self.lines(ROOT)
        self.assertEqual((step["step"], last["result"]["state"]), ("saving shop", "good"))
        self.assertEqual(self.ask("GET", ROOT).value["place"], "/backups")
        self.assertEqual(len(self.ask("GET", f"{ROOT}/saved").value["backups"]), 1)

    def test_invalid_location_is_rejected_without_echoing_its_password(self) -> None:
        """Invalid locations are rejected, including URLs with a password, which is not echoed."""
        for wrong in ("here", "sftp://me:secret@nas/ood"):
            answer = self.ask("PUT", f"{ROOT}/place", json={"place": wrong})
            self.assertEqual(answer.error["code"], "invalid")
            self.assertNotIn(b"secret", answer.body)
        self.assertEqual(self.ask("PUT", f"{ROOT}/place", json={"place": "/disk"}).status, 200)
        self.assertEqual(self.backups.orders, [("/disk", "")])

    def test_restore_request_is_passed_on_and_failure_is_reported(self) -> None:
        """A restore request is passed on unchanged, and a failure is reported in the last line."""
        order = {"sites": ["shop"], "key": "AAAA"}
        self.assertEqual(self.lines(f"{ROOT}/restore", json=order)[-1]["result"]["sites"], ["shop"])
        self.assertEqual(self.backups.orders, [RestoreOrder(sites=("shop",), key="AAAA")])
        self.assertNotIn("AAAA", repr(self.backups.orders))
        self.backups.failure = UnavailableError("the NAS is off")
        last = self.lines(f"{ROOT}/restore", json=order)[-1]
        self.assertEqual(last["error"]["message"], "the NAS is off")
