"""What ``ood update`` and ``deploy`` order about the snapshot, and their question if it fails."""

import sys

from twisted.internet.defer import fail

from ood.errors import SnapshotFailedError
from tests.cli.support import CliCase, Terminal


class SnapshotTests(CliCase):
    def setUp(self) -> None:
        super().setUp()
        self.orders, deploy = [], self.controller.deploy

        def without_room(name, order, report):
            self.orders.append(order)
            if order.snapshot is None:
                return fail(SnapshotFailedError("there is no room"))
            return deploy(name, order, report)

        self.controller.deploy = without_room

    def answering(self, answer: str):
        self.patch(sys, "stdin", Terminal(answer))
        status = self.ood("update", "shop.example", terminal=True).status
        return status, [order.snapshot for order in self.orders]

    def test_flag_changes_nothing_else_in_the_order(self) -> None:
        for command, if_new in (("update", True), ("deploy", False)):
            self.ood(command, "shop.example", "--no-snapshot")
            self.assertEqual((self.orders[-1].snapshot, self.orders[-1].if_new), ("none", if_new))

    def test_update_stops_by_default(self) -> None:
        self.assertEqual(self.answering("\n"), (1, [None]))

    def test_confirmed_update_still_saves_what_it_can(self) -> None:
        self.assertEqual(self.answering("y\n"), (0, [None, "optional"]))
