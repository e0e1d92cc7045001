"""Recovery from crashes during an order, damaged files and forgotten accounts."""

from __future__ import annotations

from pathlib import Path

from ood.certs.errors import AcmeError
from tests.certs.ca import Machine
from tests.certs.test_issuing import HOUR, NAME, IssuingCase


class CrashTests(IssuingCase):
    """The machine crashes during an order and restarts."""

    def test_at_every_step(self) -> None:
        """After a crash at any request, the certificate is issued with at most one extra order."""
        self.machine.start(NAME)
        self.machine.turn(10)
        steps = len(self.ca.requests)
        self.assertGreater(steps, 8)
        for step in range(1, steps + 1):
            directory = Path(self.mktemp()).absolute()
            machine = Machine(directory)
            machine.ca.crash = step
            machine.start(NAME)
            machine.turn(10)
            self.assertEqual(machine.issued.by_name, {}, step)
            for call in machine.clock.getDelayedCalls():
                call.cancel()
            machine.ca.crash = None
            machine.http.answers.clear()
            machine.start(NAME)
            machine.turn(10)
            self.assertEqual(list(machine.issued.by_name), [NAME], step)
            # A crash can always fall between the CA accepting an order and ood recording it.
            placed = len(machine.ca.asked("place"))
            self.assertLessEqual(placed, 2, step)
            if placed == 2:
                self.assertIn("place", [one for one, _ in machine.ca.requests[:step]])
                self.assertEqual(machine.ca.requests[step - 1][0], "place")
            self.assertEqual(machine.http.answers, {})

    def test_kept_and_not_noted(self) -> None:
        """After a crash just after storing the certificate, the finished order is not resumed."""
        self.ca.looks = 10_000
        self.machine.start(NAME)
        order = self.directory / "orders" / f"{NAME}.json"
        self.machine.turn(5)
        placed = order.read_bytes()
        self.ca.looks = 1
        self.machine.turn(30)
        self.assertFalse(order.exists())
        self.successResultOf(self.machine.service.stopService())
        (self.directory / "journal.json").unlink()
        order.write_bytes(placed)
        before = self.pem()
        service = self.machine.start(NAME)
        self.assertFalse(order.exists())
        self.assertEqual(service.journal.entry(NAME).ca_profile, service.ca_profile)
        asked = service.issue_cert(NAME)
        self.machine.turn(10)
        self.successResultOf(asked)
        self.assertNotEqual(self.pem(), before)
        self.assertEqual(len(self.ca.orders), 2)

    def test_forgotten_order_is_placed_again(self) -> None:
        self.ca.looks = 10_000
        self.machine.start(NAME)
        self.machine.turn(5)
        self.successResultOf(self.machine.service.stopService())
        self.assertEqual(len(list((self.directory / "orders").iterdir())), 1)
        self.ca.looks = 1
        self.ca.refusals["order"] = [(404, "malformed", {})]
        self.machine.start(NAME)
        self.machine.turn(10)
        self.assertIn(NAME, self.machine.issued.by_name)
        self.assertEqual(len(self.ca.orders), 2)

    def test_order_is_resumed_if_the_certificate_cannot_be_written(self) -> None:
        """If the certificate can't be written, the same order is resumed later."""
        blocked = self.directory / "acme" / f"{NAME}.pem"
        blocked.mkdir(parents=True)
        self.machine.start(NAME)
        asked = self.machine.service.issue_cert(NAME)
        self.machine.turn(10)
        self.failureResultOf(asked, AcmeError)
        problem = self.machine.service.journal.entry(NAME).problem
        self.assertIn("can't be saved", problem)
        blocked.rmdir()
        self.machine.turn(HOUR)
        self.assertIn(NAME, self.machine.issued.by_name)
        self.assertEqual(len(self.ca.orders), 1)

    def test_corrupt_records_are_set_aside(self) -> None:
        """Corrupt records are set aside and the certificate is obtained again."""
        self.machine.start(NAME)
        self.machine.turn(10)
        self.successResultOf(self.machine.service.stopService())
        (self.directory / "journal.json").write_bytes(b"{")
        (self.directory / "acme" / f"{NAME}.pem").write_bytes(b"rubbish")
        (self.directory / "orders" / f"{NAME}.json").write_bytes(b"\0")
        self.machine.start(NAME)
        self.machine.turn(10)
        self.assertIn(NAME, self.machine.issued.by_name)
        self.assertTrue((self.directory / "journal.json.damaged").exists())


class AccountTests(IssuingCase):
    def test_forgotten_account_is_registered_again(self) -> None:
        self.machine.start(NAME)
        self.machine.turn(10)
        self.ca.refusals["place"] = [(400, "accountDoesNotExist", {})]
        asked = self.machine.service.issue_cert(NAME)
        self.machine.turn(10)
        self.successResultOf(asked)
        self.assertEqual(len(self.ca.asked("account")), 2)
