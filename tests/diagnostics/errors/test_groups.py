"""Errors are found in output, cleared of visitors' data, and grouped."""

from __future__ import annotations

import json

from twisted.trial.unittest import SynchronousTestCase

from ood.diagnostics.errors.core.groups import GROUPS_MAX, ErrorGroups
from ood.diagnostics.errors.core.messages import scrub_message
from ood.diagnostics.errors.core.stacks import parse_stack_traces
from ood.model.monitoring.diagnostics import CodeLocation

FRAME = "\n    at async pay (/app/(shop)/a.js:20:7)"
PLACE = CodeLocation(function="pay", file="/app/(shop)/a.js", line=20, column=7)


def messages(text: str) -> list[str]:
    return [trace.message for trace in parse_stack_traces(text)]


class StackTests(SynchronousTestCase):
    def test_all_loggers_give_the_same_error(self) -> None:
        stack = f"TypeError: no cart{FRAME}"
        for text in (
            f"GET / 200\n{stack}\nGET / 200",
            f"Checkout error: {stack} {{\n  digest: '1'\n}}",
            f"\x1b[31m[Nest] 7 - ERROR [ExceptionsHandler] \x1b[39m{stack}",
            f"[Nest] 7 - ERROR [ExceptionsHandler] no cart\n{stack}",
            json.dumps({"level": 50, "err": {"message": 'a "b"', "stack": stack}}),
        ):
            self.assertEqual(parse_stack_traces(text), [("TypeError: no cart", (PLACE,), "")], text)

    def test_cause_is_part_of_its_error(self) -> None:
        text = f"TypeError: fetch failed{FRAME} {{\n  [cause]: Error: refused{FRAME}\n}}"
        self.assertEqual(
            messages(f"{text}\nError: next{FRAME}"),
            ["TypeError: fetch failed; caused by Error: refused", "Error: next"],
        )

    def test_error_without_frames_keeps_its_cause(self) -> None:
        text = f"[TypeError: fetch failed] {{\n  [cause]: AggregateError [ECONNREFUSED]: {FRAME}"
        self.assertEqual(
            messages(text), ["TypeError: fetch failed; caused by AggregateError: ECONNREFUSED"]
        )

    def test_long_message_keeps_its_ends_but_no_parameters(self) -> None:
        text = f"OrmError: \nInvalid call:\n  name: Ann\n\nAge is missing.\nparams: Ann,3{FRAME}"
        self.assertEqual(messages(text), ["OrmError: Invalid call: Age is missing."])

    def test_warnings_and_traces_are_not_errors(self) -> None:
        self.assertEqual(messages(f"Trace: here{FRAME}\nDeprecationWarning: old{FRAME}"), [])


class MessageTests(SynchronousTestCase):
    def test_names_in_code_and_schema_remain(self) -> None:
        for text in (
            "TypeError: Cannot read properties of undefined (reading 'items')",
            "TypeError: Cannot destructure property 'id' of 'req.body' as it is undefined.",
            'error: null value in column "a" of relation "b" violates check constraint "c"',
            "Error: Table 'shop.orders' doesn't exist",
            "Error: ENOENT: no such file or directory, open '/srv/terms.html'",
            "Error: connect ECONNREFUSED 10.0.0.5:6379",
            "Error: Invalid `prisma.user.create()` invocation",
        ):
            self.assertEqual(scrub_message(text), text)

    def test_data_of_visitors_is_removed(self) -> None:
        for form, value in (
            ('invalid input syntax for type integer: "%s"', "ann"),
            ("Duplicate entry 'O'%s' for key 'name'", "Neil"),
            ("Key (name)=(%s) already exists", "ann"),
            ("select * from cards where pin = %s - failed", "4711"),
            ('Unexpected token \'x\', "a" %s" is not valid JSON', "ann"),
            ("bad order {name: %s}", "ann"),
            ("GET /find?%s failed", "ann"),
            ("GET /reset/%s failed", "9f8e7d6c5b4a39281706"),
            ("GET /reset/%s failed", "aXk3Lq9z"),
            ("card %s declined", "4242 4242 4242 4242"),
            ("no user %s", "ann@example.com"),
            ("blocked %s", "203.0.113.9"),
            ("too many requests from %s:51234", "203.0.113.9"),
            ("blocked ip_%s", "203.0.113.9"),
            ("blocked %s", "2001:db8::9"),
            ("a %s b", "\x1b"),
        ):
            self.assertNotIn(value, scrub_message(form % value))


class GroupTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.groups = ErrorGroups()

    def add(self, message: str, line: int = 1, release: str = "1", route: str = "") -> None:
        place = CodeLocation(file="a.js", line=line)
        self.groups.add(message, place, release=release, time="", route=route)

    def test_ids_and_moved_lines_make_no_new_group(self) -> None:
        self.add("Error: no product 17")
        self.add("Error: no product red-shoes")
        self.add("Error: no product 9a", line=8, release="2")
        (group,) = self.groups.records
        self.assertEqual((group.count, group.first_release), (3, "1"))
        self.assertEqual(group.message, "Error: no product ***")
        self.assertEqual(group.location, CodeLocation(file="a.js", line=8))

    def test_other_place_or_name_is_another_error(self) -> None:
        self.add('error: relation "a" does not exist')
        self.add('error: relation "b" does not exist')
        self.add('error: relation "b" does not exist', line=2)
        self.assertEqual(len(self.groups.records), 3)

    def test_error_that_is_logged_and_captured_counts_once(self) -> None:
        self.add("Error: x")
        self.add("Error: x", route="GET /a")
        self.assertEqual(
            [(one.count, one.routes) for one in self.groups.records], [(1, ("GET /a",))]
        )

    def test_flood_of_different_errors_does_not_displace_a_repeated_one(self) -> None:
        for line in (0, *range(2 * GROUPS_MAX)):
            self.add("Error: x", line)
        self.assertEqual((len(self.groups.records), self.groups.records[0].count), (GROUPS_MAX, 2))
