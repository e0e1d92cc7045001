"""Notification logic: coalescing, filtering, message formats and settings."""

from __future__ import annotations

import json
from typing import Any

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.errors import InvalidError
from ood.model.document import Settings
from ood.model.monitoring.notify import DEFAULT_EVENTS, Event, NotifyTarget, mask_url
from ood.model.schema import changed_settings, check_settings
from ood.notify.core import message, selection
from ood.notify.core.coalesce import (
    HOUR_SECONDS,
    KEYS_MAX,
    MESSAGES_PER_HOUR_MAX,
    WINDOW_SECONDS,
    Coalescer,
    Notification,
)

HOOK = "https://hooks.example/services/T0/B0/verysecret"


def event(number: int = 1, kind: str = "death", app: str = "site", **data: Any) -> Event:
    time = f"2026-01-01T00:00:{number % 60:02}.000Z"
    return Event(id=number, time=time, kind=kind, app=app, text=f"{app} {kind}", data=data)


class CoalesceTests(SynchronousTestCase):
    def test_first_at_once(self) -> None:
        """The first event is sent at once, and the following ones as one message with a count."""
        one = Coalescer()
        self.assertIsNone(one.due(0.0))
        one.take(event(1))
        self.assertEqual(one.due(10.0), 10.0)
        self.assertEqual(one.ready(10.0), [Notification(event(1), 1, event(1).time)])
        for number in range(2, 6):
            one.take(event(number))
        self.assertEqual(one.ready(10.0 + WINDOW_SECONDS - 1), [])
        self.assertEqual(one.due(11.0), 10.0 + WINDOW_SECONDS)
        self.assertEqual(
            one.ready(10.0 + WINDOW_SECONDS), [Notification(event(5), 4, event(2).time)]
        )
        one.take(event(6))
        self.assertEqual(one.ready(10.0 + 3 * WINDOW_SECONDS)[0].count, 1, "after a rest, at once")

    def test_events_of_another_app_or_kind_are_not_delayed(self) -> None:
        one = Coalescer()
        for number, (app, kind) in enumerate((("a", "death"), ("b", "death"), ("a", "errored"))):
            one.take(event(number, kind, app))
            self.assertEqual(len(one.ready(0.0)), 1)

    def test_last_message_about_a_flapping_app_tells_its_state(self) -> None:
        """The last message about an app that fails and recovers repeatedly tells its state."""
        for kinds in (("errored", "recovered"), ("recovered", "errored")):
            one, sent = Coalescer(), []
            for number in range(5):
                one.take(event(number, kinds[number % 2]))
                sent += one.ready(float(number))
            while (due := one.due(5.0)) is not None:
                sent += one.ready(due)
            self.assertEqual([batch.event.id for batch in sent], [0, 1, 3, 4])

    def test_failure_is_not_combined_with_a_success(self) -> None:
        one, sent = Coalescer(), []
        for number, outcome in enumerate(("succeeded", "failed", "succeeded")):
            one.take(event(number, "deploy", outcome=outcome))
            sent += one.ready(float(number))
        self.assertEqual([batch.event.data["outcome"] for batch in sent], ["succeeded", "failed"])
        self.assertEqual([batch.event.id for batch in one.ready(WINDOW_SECONDS)], [2])

    def test_failure_does_not_overtake_an_earlier_success(self) -> None:
        one, sent = Coalescer(), []
        for number, outcome in enumerate(("succeeded", "succeeded", "failed")):
            one.take(event(number, "deploy", outcome=outcome))
            sent += one.ready(float(number))
        sent += one.ready(WINDOW_SECONDS)
        self.assertEqual([batch.event.id for batch in sent], [0, 1, 2])

    def test_messages_over_the_hourly_limit_are_held(self) -> None:
        """Messages over the hourly limit are held until the limit allows them."""
        one = Coalescer()
        for number in range(MESSAGES_PER_HOUR_MAX + 5):
            one.take(event(number, app=f"app{number}"))
        self.assertEqual(len(one.ready(0.0)), MESSAGES_PER_HOUR_MAX)
        self.assertEqual(one.due(1.0), HOUR_SECONDS)
        self.assertEqual(len(one.ready(HOUR_SECONDS)), 5)
        self.assertIsNone(one.due(HOUR_SECONDS))

    def test_flushing_returns_all_pending_events(self) -> None:
        one = Coalescer()
        one.take(event(1))
        one.ready(0.0)
        one.take(event(2))
        one.take(event(3))
        self.assertEqual([batch.count for batch in one.flush()], [2])
        self.assertEqual(one.flush(), [])

    @given(st.lists(st.tuples(st.integers(0, 3), st.sampled_from("abc"), st.integers(0, 900))))
    def test_nothing_is_lost(self, steps: list[tuple[int, str, int]]) -> None:
        """Every event is counted in exactly one message, and windows are respected."""
        one, now, told = Coalescer(), 0.0, 0
        last: dict[str, float] = {}
        for count, app, pause in steps:
            for _ in range(count):
                one.take(event(app=app))
            now += pause
            for batch in one.ready(now):
                told += batch.count
                self.assertGreaterEqual(now - last.get(batch.event.app, -1e9), WINDOW_SECONDS)
                last[batch.event.app] = now
        told += sum(batch.count for batch in one.flush())
        self.assertEqual(told, sum(count for count, _, _ in steps))

    def test_memory_is_bounded_and_every_event_is_still_counted(self) -> None:
        """Memory is bounded for any number of apps, and every event is still counted."""
        one = Coalescer()
        for number in range(KEYS_MAX + 50):
            one.take(event(number, app=str(number)))
        flush = one.flush()
        self.assertEqual(
            (len(flush), sum(batch.count for batch in flush)), (KEYS_MAX + 1, KEYS_MAX + 50)
        )


class MessageTests(SynchronousTestCase):
    def test_target_gets_actionable_events_or_those_it_lists(self) -> None:
        """By default a target gets actionable events; otherwise only those it lists."""
        plain = NotifyTarget(webhook=HOOK)
        for kind in set(DEFAULT_EVENTS) - {"problem"}:
            self.assertTrue(selection.wants_event(plain, event(kind=kind, outcome="failed")))
        self.assertFalse(selection.wants_event(plain, event(kind="worker")))
        renewed = event(kind="certificate", outcome="obtained")
        self.assertFalse(selection.wants_event(plain, renewed))
        self.assertTrue(
            selection.wants_event(NotifyTarget(webhook=HOOK, events=("certificate",)), renewed)
        )
        self.assertTrue(
            selection.wants_event(NotifyTarget(webhook=HOOK, events=("all",)), event(kind="worker"))
        )
        some = NotifyTarget(webhook=HOOK, events=("errored",), apps=("shop",))
        self.assertFalse(selection.wants_event(some, event(kind="errored")))
        self.assertFalse(selection.wants_event(some, event(app="shop")))
        self.assertTrue(selection.wants_event(some, event(kind="errored", app="shop")))

    def test_chat_messages_are_escaped_and_limited_in_length(self) -> None:
        """Chat messages escape Slack's control characters, ping nobody, and are length-limited."""
        one = Event(id=1, time="t", kind="death", app="x", text="<!channel> & @everyone" * 200)
        body = message.webhook_body(Notification(one), "host")
        self.assertIn("&lt;!channel&gt; &amp; @\u200beveryone", body["text"])
        self.assertLessEqual(len(body["content"]), 2000)
        self.assertEqual(body["allowed_mentions"], {"parse": []})
        self.assertEqual(body["event"]["kind"], "death")
        json.dumps(body)

    def test_message_that_covers_several_events_gives_their_count(self) -> None:
        batch = Notification(event(5), 4, "2026-01-01T00:00:02.000Z")
        text = "[h] site death (the latest of 4 related events since 2026-01-01T00:00:02.000Z)"
        self.assertEqual(message.chat_text(batch, "h"), text)
        environment = message.program_environment(batch, "h")
        self.assertEqual(environment["OOD_EVENT_COUNT"], "4")
        self.assertEqual(environment["OOD_EVENT_KIND"], "death")

    def test_nul_bytes_are_dropped(self) -> None:
        """NUL bytes are dropped, since environment variables can't hold them."""
        one = Event(id=1, time="t", kind="death", app="x", text="a\0b")
        self.assertEqual(
            message.program_environment(Notification(one), "h")["OOD_EVENT_TEXT"], "ab"
        )


class SettingTests(SynchronousTestCase):
    """The ``notify`` setting."""

    def parsed(self, value: Any) -> tuple[NotifyTarget, ...]:
        return check_settings({"notify": value}).notify

    def test_setting_accepts_a_list_or_a_single_object(self) -> None:
        """The setting accepts a list or a single object, parsed or as JSON text."""
        hook = {"webhook": HOOK, "events": ["death"], "apps": ["site"]}
        run = {"command": ["/bin/page", "a b"]}
        expected = (
            NotifyTarget(webhook=HOOK, events=("death",), apps=("site",)),
            NotifyTarget(command=("/bin/page", "a b")),
        )
        self.assertEqual(self.parsed([hook, run]), expected)
        self.assertEqual(self.parsed(json.dumps([hook, run])), expected)
        self.assertEqual(self.parsed(json.dumps(run)), expected[1:])
        self.assertEqual(self.parsed([]), ())

    def test_invalid_value_is_rejected_without_echoing_the_url(self) -> None:
        for value, why in (
            ("[", "not valid JSON"),
            (3, "not a list"),
            ([3], "an object with"),
            ([{}], "exactly one of"),
            ([{"webhook": HOOK, "command": ["x"]}], "exactly one of"),
            ([{"webhook": "ftp://x/verysecret"}], "begins with http"),
            ([{"webhook": "https:///verysecret"}], "begins with http"),
            ([{"webhook": HOOK, "events": ["deaths"]}], "unknown event"),
            ([{"url": HOOK}], "unknown key"),
            ([{"command": []}], "exactly one of"),
            ([{"command": ["x"]}] * 17, "more than 16"),
        ):
            error = self.assertRaises(InvalidError, self.parsed, value)
            self.assertIn(why, str(error), value)
            self.assertNotIn("verysecret", str(error))

    def test_brackets_in_a_password_are_valid_on_every_python(self) -> None:
        (target,) = check_settings({"notify": [{"webhook": "https://u:p[w]@h.example/"}]}).notify
        self.assertRegex(mask_url(target.url), r"^https://h\.example/")

    def test_masked_url_reveals_only_the_host_and_can_be_sent_back(self) -> None:
        """A masked URL reveals only the host, and resolves to the stored URL when sent back."""
        self.assertRegex(
            mask_url("https://u:pw@h.example:8443/a?b#c"), r"^https://h\.example:8443/\*\*\*#"
        )
        self.assertRegex(mask_url("http://[fd00::1]:80/a"), r"^http://\[fd00::1\]:80/\*\*\*#")
        self.assertNotIn("verysecret", mask_url(HOOK))
        stored = Settings(notify=(NotifyTarget(webhook=HOOK), NotifyTarget(webhook=HOOK + "2")))
        change = {"notify": [{"webhook": mask_url(HOOK + "2"), "events": ["death"]}]}
        changed = changed_settings(stored, change)
        self.assertEqual(changed.notify, (NotifyTarget(webhook=HOOK + "2", events=("death",)),))
        other = {"notify": [{"webhook": mask_url(HOOK + "3")}]}
        self.assertRaises(InvalidError, changed_settings, stored, other)
        self.assertEqual(changed_settings(stored, {"apiPort": 4}).notify, stored.notify)
