"""Who is told what: one message for one cause, without secrets; heartbeats and outages."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.common.clock import wall_time
from ood.errors import InvalidError
from ood.events.bus import EventBus
from ood.model.document import App, Document, Settings
from ood.model.monitoring.notify import NotifyTarget, mask_targets
from ood.model.monitoring.problems import Problem
from ood.model.schema import changed_settings, check_settings
from ood.model.secrecy.settings import secrets_of
from ood.notify.core.coalesce import MESSAGES_PER_HOUR_MAX, WINDOW_SECONDS
from ood.notify.core.message import AppDiagnostics
from ood.notify.core.secrets import mask, secrets_to_mask
from ood.notify.core.selection import HOLD_SECONDS
from ood.notify.outages import TOLD_PER_HOUR_MAX, OutageDetector
from ood.notify.senders import NotificationSender
from ood.notify.service import BEAT_SECONDS, Notifier, NotifierDependencies
from ood.system import processes
from ood.text.truncation import truncate

PERSON = NotifyTarget(webhook="http://person/", events=("attention",))
RELEASED = NotifyTarget(webhook="http://released/")
HEARTBEAT = NotifyTarget(heartbeat="http://monitor/")


def problem(kind: str, *apps: str) -> Problem:
    return Problem(id=kind, kind=kind, subject=kind, apps=apps, since="", cause=f"{kind}.")


class NotifierCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock, self.events = Clock(), EventBus()
        self.requests: list[tuple[str, bytes | None]] = []
        self.problems: list[Problem] = []
        self.deploying: set[str] = set()
        self.obstacle, self.status = "", 200
        around = NotifierDependencies(
            evidence=lambda app: AppDiagnostics(log=(f"a line of {app}",)),
            problems=lambda: self.problems,
            announced=lambda: self.problems,
            is_explained=lambda app: any(app in found.apps for found in self.problems),
            is_busy=self.deploying.__contains__,
            obstacle=lambda: self.obstacle,
        )
        sender = NotificationSender(None, self.clock, None, "web1", self.request)
        self.directory = Path(self.mktemp())
        self.notifier = Notifier(
            self.directory, self.clock, self.events, sender, pace=self.clock, deps=around
        )
        self.notifier.startService()
        self.addCleanup(self.notifier.stopService)
        self.use(PERSON, RELEASED)

    def request(self, url: str, body: bytes | None) -> Deferred[int]:
        self.requests.append((url, body))
        return succeed(self.status if body else 200)

    def use(self, *targets: NotifyTarget) -> None:
        self.notifier.converge(Document(settings=Settings(notify=targets)))

    def announce(self, outcome: str, kind: str, *apps: str) -> None:
        found = problem(kind, *apps)
        self.problems = [] if outcome == "ended" else [found]
        plain = msgspec.to_builtins(found)
        self.events.publish("problem", found.cause, outcome=outcome, problem=plain)

    def die(self, reason: str = "exited with status 1") -> None:
        self.events.publish("death", f"a worker {reason}", "shop", reason=reason)

    def told(self, target: NotifyTarget) -> list[str]:
        self.clock.pump([HOLD_SECONDS, WINDOW_SECONDS])
        events = [json.loads(body)["event"] for url, body in self.requests if url == target.url]
        return [event["data"].get("outcome", event["kind"]) for event in events]


class SelectionTests(NotifierCase):
    def test_new_target_gets_the_open_problems_that_concern_it(self) -> None:
        new = NotifyTarget(webhook="http://new/", events=("attention",), apps=("shop",))
        silenced = msgspec.structs.replace(problem("hole", "shop"), silenced_until="later")
        self.problems = [problem("crash", "shop"), problem("backup", "blog"), silenced]
        self.use(PERSON, new)
        self.use(PERSON, new, HEARTBEAT)
        self.assertEqual((self.told(new), self.told(PERSON)), (["began"], []))

    def test_crash_loop_is_one_problem_for_a_person_and_the_released_events_for_others(
        self,
    ) -> None:
        self.die()
        self.events.publish("errored", "shop is errored", "shop")
        self.announce("began", "crash", "shop")
        self.clock.advance(HOLD_SECONDS)
        self.announce("lasts", "crash", "shop")
        self.events.publish("recovered", "shop is responding again", "shop")
        self.announce("ended", "crash", "shop")
        self.assertEqual(self.told(PERSON), ["began", "lasts", "ended"])
        self.assertEqual(self.told(RELEASED), ["death", "errored", "lasts", "recovered"])

    def test_problem_that_no_event_has_told_reaches_every_target(self) -> None:
        for kind in ("database", "backup"):
            self.announce("began", kind)
        self.assertEqual((self.told(PERSON), self.told(RELEASED)), (["began"] * 2,) * 2)

    def test_unexplained_deaths_of_one_kind_reach_a_person_once(self) -> None:
        for reason, count in (("exited", 1), ("exited", 1), ("was killed", 2)):
            self.die(reason)
            self.assertEqual(self.told(PERSON), ["death"] * count)

    def test_death_is_dropped_for_a_problem_that_is_not_announced(self) -> None:
        self.die()
        self.problems = [problem("database", "shop")]
        self.assertEqual(self.told(PERSON), [])

    def test_failed_deployment_stands_for_its_deaths(self) -> None:
        self.deploying.add("shop")
        self.die()
        self.events.publish("deploy", "it failed", "shop", outcome="failed")
        self.deploying.clear()
        self.assertEqual(self.told(PERSON), ["failed"])

    def test_failed_automatic_update_is_one_message_on_each_channel(self) -> None:
        self.events.publish("deploy", "it failed", "shop", outcome="failed", automatic=True)
        self.announce("began", "update", "shop")
        self.assertEqual((self.told(PERSON), self.told(RELEASED)), (["began"], ["failed"]))

    def test_update_that_finds_nothing_new_notifies_no_person(self) -> None:
        result = {"action": "deploy", "outcome": "succeeded", "before": "1"}
        self.events.publish("deploy", "up to date", "shop", release="1", **result)
        self.assertEqual(self.told(PERSON), [])
        self.events.publish("deploy", "done", "shop", release="2", **result)
        self.assertEqual(self.told(PERSON), ["succeeded"])

    def test_target_of_an_app_hears_of_a_cause_that_affects_several(self) -> None:
        target = msgspec.structs.replace(PERSON, apps=("blog",))
        self.use(target)
        self.announce("began", "database", "shop", "blog")
        self.announce("began", "crash", "shop")
        self.assertEqual(self.told(target), ["began"])

    def test_target_of_an_app_gets_no_logs_of_other_apps(self) -> None:
        self.use(msgspec.structs.replace(PERSON, apps=("wiki",)))
        self.status = 503  # so that the message stays in the outbox
        self.announce("began", "database", "blog", "forum", "shop", "wiki")
        (outbox,) = self.directory.glob("*.json")
        (message,) = json.loads(outbox.read_bytes())["waiting"]
        self.assertEqual(message["logs"], {"wiki": ["a line of wiki"]})

    def test_event_with_a_name_that_is_not_utf8_is_told(self) -> None:
        self.events.publish("security", "a new file a\udcff", "shop", subject="a\udcff")
        self.assertEqual(self.told(RELEASED), ["security"])

    def test_many_deployments_do_not_delay_a_problem(self) -> None:
        for number in range(MESSAGES_PER_HOUR_MAX + 1):
            self.events.publish("deploy", "done", f"app{number}", outcome="succeeded")
        self.announce("began", "database")
        self.assertEqual(self.told(PERSON)[-1], "began")


class HeartbeatTests(NotifierCase):
    def beats(self) -> bool:
        self.requests.clear()
        self.clock.advance(BEAT_SECONDS)
        return (HEARTBEAT.url, None) in self.requests

    def test_heartbeat_stops_while_no_visitor_can_be_served(self) -> None:
        self.use(HEARTBEAT, PERSON)
        self.assertTrue(self.beats())
        self.obstacle = "no edge runs"
        self.assertFalse(self.beats())

    def test_heartbeat_stops_for_a_problem_only_if_nobody_can_be_told(self) -> None:
        self.use(HEARTBEAT, PERSON)
        self.announce("began", "database")
        self.assertTrue(self.beats())
        self.status = 503
        self.announce("lasts", "database")
        self.beats()
        self.assertFalse(self.beats())
        (trouble,) = self.notifier.troubles()
        self.assertIn("status 503", trouble.cause)

    def test_heartbeat_stops_when_the_only_message_about_a_problem_is_refused(self) -> None:
        self.use(HEARTBEAT, PERSON)
        self.status = 404
        self.events.publish("deploy", "done", "shop", outcome="succeeded")
        self.assertEqual(list(self.notifier.troubles()), [])
        self.status = 200
        self.notifier.test()
        self.status = 404
        self.announce("began", "database")
        self.assertFalse(self.beats())
        (trouble,) = self.notifier.troubles()
        self.assertIn("status 404", trouble.cause)

    def test_heartbeat_stops_for_a_problem_that_no_target_asks_for(self) -> None:
        of_blog = msgspec.structs.replace(PERSON, apps=("blog",))
        self.use(HEARTBEAT, of_blog, NotifyTarget(webhook="http://team/", events=("deploy",)))
        self.announce("began", "crash", "blog")
        self.assertTrue(self.beats())
        self.announce("began", "crash", "shop")
        self.assertFalse(self.beats())


class OutageTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.path, self.events = Path(self.mktemp()), EventBus()

    def test_new_boot_is_told_as_a_failure_of_the_server(self) -> None:
        self.path.write_text('{"boot": "an earlier one"}')
        OutageDetector(self.path, self.events).begin(wall_time())
        self.assertIn("power failure", self.events.after(0)[0].text)

    def test_container_that_lost_power_is_not_told_as_a_crash(self) -> None:
        for started in (1, 2):
            self.patch(processes, "read", lambda _, at=started: SimpleNamespace(started=at))
            OutageDetector(self.path, self.events).begin(wall_time())
        self.assertIn("power failure", self.events.after(0)[0].text)

    def test_service_that_keeps_crashing_tells_only_the_first_times(self) -> None:
        for _ in range(10):
            OutageDetector(self.path, self.events).begin(wall_time())
        self.assertEqual(self.events.last_id, TOLD_PER_HOUR_MAX)


class SecretTests(SynchronousTestCase):
    def secrets(self, env: dict[str, str]) -> set[str]:
        return secrets_to_mask(secrets_of(App(env=env)), {"shop.example"})

    def test_variables_are_masked_unless_they_are_known_to_be_harmless(self) -> None:
        variables = {
            "DB_PASS": "hunter",
            "STRIPE": "sk_live_51H",
            "MONGO": "mongodb://app:p%40ss-word@db/app",
            "PEM": "-----BEGIN\nMIIEvQIBADAN\n-----END",
            "NODE_ENV": "production",
            "SITE": "shop.example",
            "DATA": "/srv/shop/data",
        }
        secrets = self.secrets(variables)
        for line in ("hunter", "sk_live_51H", "p@ss-word", "p%40ss-word", "MIIEvQIBADAN"):
            self.assertEqual(mask(f"got {line}!", secrets), "got ***!")
        harmless = "shop.example runs in production from /srv/shop/data"
        self.assertEqual(mask(harmless, secrets), harmless)

    def test_simple_password_is_masked_by_an_abbreviated_name(self) -> None:
        for name in ("DB_PW", "DBPW", "adminPin", "WIFI_PSK", "MAIL_LOGIN", "INVITE_CODE"):
            self.assertEqual(self.secrets({name: "hunter"}), {"hunter"}, name)
        for name in ("PING_HOST", "MAPPING", "ENCODE", "PWA_NAME"):
            self.assertEqual(self.secrets({name: "shop"}), set(), name)

    def test_secret_is_masked_as_javascript_encodes_it(self) -> None:
        secrets = self.secrets({"SMTP_PASS": "Summer 24!#~"})
        for spelling in ("Summer%2024!%23~", "Summer+24%21%23%7E"):
            self.assertEqual(mask(f"body: u=ann&p={spelling}", secrets), "body: u=ann&p=***")

    def test_secret_is_masked_wherever_a_text_was_cut(self) -> None:
        key = "sk_live_51HxQ9...aBcDeFgH7iJkLmN0"
        for secret in (key, key.replace(".", "")):
            for length in range(8, 40):
                masked = mask(f"{truncate(f'got {secret} twice', length)} at a.js", {secret})
                self.assertRegex(masked, r"^got \*\*\*[ a-z]*(\.\.\.)? at a\.js$")
        self.assertEqual(mask("postgres://app:s3c...", ()), "postgres://app:***...")

    def test_mysql_remark_on_the_password_stays(self) -> None:
        line = "Access denied for user 'a'@'b' (using password: YES)"
        self.assertEqual(mask(line, ()), line)

    def test_unknown_secret_is_masked_by_its_label(self) -> None:
        for line in (
            "{ password: 'a s3cret' }",
            '{"apiKey":"s3cret"}',
            "Authorization: Bearer s3cret",
            "GET /a?access_token=s3cret&b",
            "postgres://app:s3cret@db/app",
        ):
            self.assertNotIn("s3cret", mask(line, ()))


class SettingTests(SynchronousTestCase):
    def mail(self, **server: Any) -> dict[str, Any]:
        login = {"host": "smtp.example.org", "user": "ann", "password": "verysecret"}
        return {"email": "ann@example.org", "smtp": login | server}

    def test_tls_follows_the_port(self) -> None:
        targets = check_settings({"notify": [self.mail(), self.mail(port=465)]}).notify
        ways = [(target.smtp.port, target.smtp.tls) for target in targets]
        self.assertEqual(ways, [(587, "starttls"), (465, "tls")])

    def test_relay_without_a_login_needs_no_tls(self) -> None:
        (target,) = check_settings({"notify": [self.mail(tls="none", user="", password="")]}).notify
        self.assertEqual(target.smtp.tls, "none")

    def test_unsafe_mail_settings_are_refused_without_showing_the_password(self) -> None:
        addresses = ("-oQ@x.org", "a@x.org,b@x.org", "a\n@x.org", "|sh@x.org", "/etc/a@x.org")
        for target in (
            *({"email": address} for address in addresses),
            self.mail(tls="none"),
            self.mail(user=""),
            self.mail(password="verysecret\n"),
        ):
            error = self.assertRaises(InvalidError, check_settings, {"notify": [target]})
            self.assertNotIn("verysecret", str(error))

    def test_masked_password_is_restored_only_for_its_server(self) -> None:
        stored = check_settings({"notify": [self.mail(), {"apprise": "tgram://verysecret/1"}]})
        shown = json.loads(msgspec.json.encode(mask_targets(stored.notify)))
        self.assertNotIn("verysecret", str(shown))
        self.assertEqual(changed_settings(stored, {"notify": shown}), stored)
        shown[0]["smtp"]["host"] = "elsewhere.example"
        self.assertRaises(InvalidError, changed_settings, stored, {"notify": shown})
