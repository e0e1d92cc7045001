"""Short durations without a unit."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.control.server_file.reader import SectionReader
from ood.errors import Fault
from ood.model.schema import APP_KEYS, check_settable


def faults_in_server_file(given: dict[str, object], **present: object) -> list[str]:
    faults: list[Fault] = []
    SectionReader("", present, faults, [], is_typed=True).settings(APP_KEYS, given)
    return [fault.key for fault in faults]


class PlainNumberTests(SynchronousTestCase):
    def test_numbers_that_ood_has_written_are_accepted(self) -> None:
        check_settable({"killTimeout": 30, "rules": {"/api": {"responseTimeout": 30}}})

    def test_zero_a_switch_and_a_long_duration_need_no_unit(self) -> None:
        check_settable({"restartDelay": "0", "cache": "1", "killTimeout": "1600"})

    def test_server_file_needs_units(self) -> None:
        given = {"killTimeout": 30, "rules": {"/api": "responseTimeout=30"}, "instances": 3}
        self.assertEqual(faults_in_server_file(given), ["killTimeout", "responseTimeout"])

    def test_exported_rule_is_accepted_on_a_new_server(self) -> None:
        self.assertEqual(faults_in_server_file({"rules": {"/api": {"responseTimeout": 500}}}), [])

    def test_server_file_may_repeat_the_present_value(self) -> None:
        self.assertEqual(faults_in_server_file({"killTimeout": 30}, killTimeout=30), [])
