"""The API's listener for the public domain: what it accepts, invitations, second factors."""

from __future__ import annotations

from datetime import datetime, timezone
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from treq.testing import StubTreq
from twisted.internet.defer import maybeDeferred
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport
from twisted.web.http_headers import Headers
from twisted.web.static import Data

from ood.api.authentication import Mount
from ood.api.public.accounts import INVITATION_SECONDS, LOGINS_MAX
from ood.api.publiclistener import ANONYMOUS_BYTES_MAX, HEARTBEAT_SECONDS, public_site
from ood.api.second_factor import WRONG_CODES_MAX
from ood.api.site import Api, WebInterfaceFiles
from ood.api.users import WRONG_SECONDS
from ood.model.http import passwords
from ood.store.config_file import FileStore
from tests.api.support import TOKEN, Answer, ApiCase
from tests.support.authenticator import one_time_code

DOMAIN = "ood.example.com"
PASSWORD = "correct horse"
SESSION = "/api/v1/session"
FROM_EDGE = {"Host": DOMAIN, "X-Forwarded-Proto": "https", "X-Real-IP": "192.0.2.1"}


def session_of(login: Answer, cookie: str = "__Host-ood") -> dict[str, Any]:
    value = (login.header("Set-Cookie") or "").partition(";")[0].partition("=")[2]
    return {
        "Cookie": f"{cookie}={value}",
        "Ood-Key": login.value["key"],
        "X-Requested-With": "ood",
    }


class PublicCase(ApiCase):
    def setUp(self) -> None:
        super().setUp()
        self.patch(passwords, "COST_LOG2", 10)
        self.clock = Clock()
        self.clock.advance(1_800_000_000)
        self.file = Path(self.mktemp())
        self.restart()

    def restart(self) -> None:
        page = Data(b"secret", "text/plain")
        self.api = Api(
            self.controller,
            TOKEN,
            {
                "services": Mount(page, "X-AUTH-TOKEN", checks_token=True),
                "metrics": Mount(page, is_open=lambda: True),
            },
            store=FileStore(self.file.parent, maybeDeferred),
            clock=self.clock,
            page=WebInterfaceFiles(users=self.file),
            web_url=lambda: f"https://{DOMAIN}",
        )
        self.api.accounts.now = lambda: datetime.fromtimestamp(self.clock.seconds(), timezone.utc)
        self.api.public_root.domain = DOMAIN
        self.treq = StubTreq(self.api.root)

    def connect(self, line: str, headers: Any, body: bytes = b"") -> tuple[Any, StringTransport]:
        protocol, transport = (
            public_site(self.api, self.clock).buildProtocol(None),
            StringTransport(),
        )
        protocol.makeConnection(transport)
        fields = {**FROM_EDGE, "Content-Length": len(body), **headers}
        head = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
        protocol.dataReceived(f"{line} HTTP/1.1\r\n{head}\r\n".encode("latin-1") + body)
        return protocol, transport

    def public(self, line: str, headers: Any = None, content: str = "", /, **form: str) -> Answer:
        _, transport = self.connect(line, headers or {}, (content or urlencode(form)).encode())
        self.clock.advance(WRONG_SECONDS)
        head, _, body = transport.value().partition(b"\r\n\r\n")
        status, *lines = head.split(b"\r\n")
        fields = {name: [value] for name, value in (line.split(b": ", 1) for line in lines)}
        return Answer(int(status.split()[1]), Headers(fields), body)

    def invite(self, **access: Any) -> str:
        answer = self.ask("POST", "/api/v1/users/ann/invitation", json={"apps": None, **access})
        return str(answer.value["url"]).partition("#invitation=")[2]

    def open(self, invitation: str) -> Answer:
        return self.public("POST /ui/login/invitation", invitation=invitation)

    def accept(self, invitation: str, **changes: str) -> Answer:
        form = {"key": self.key, "password": PASSWORD, "otp": self.code(), **changes}
        return self.public("POST /ui/login/accept", invitation=invitation, **form)

    def enrol(self, **access: Any) -> Answer:
        self.invitation = self.invite(**access)
        self.key = self.open(self.invitation).value["key"]
        return self.accept(self.invitation)

    def code(self, ahead: int = 0) -> str:
        return one_time_code(self.key, self.clock.seconds() + ahead)

    def log_in(self, code: str, password: str = PASSWORD) -> Answer:
        return self.public("POST /ui/login", user="ann", token=password, otp=code)


class CredentialTests(PublicCase):
    def test_root_token_is_refused_in_every_form(self) -> None:
        for path in (SESSION, "/services", "/metrics"):
            for headers in ({}, {"Authorization": f"Bearer {TOKEN}"}, {"X-AUTH-TOKEN": TOKEN}):
                self.assertEqual(self.public(f"GET {path}", headers).status, 401, path)
        self.assertEqual(self.public("POST /ui/login", token=TOKEN).status, 401)

    def test_login_link_is_refused(self) -> None:
        link = self.ask("POST", "/api/v1/login-code").value
        self.assertEqual(self.public(f"GET {link['path']}").status, 405)
        self.assertEqual(self.public("POST /ui/login", code=link["code"]).status, 401)
        self.assertEqual(self.public("POST /ui/%6cogin", code=link["code"]).status, 404)

    def test_session_counts_only_on_its_own_listener(self) -> None:
        public = self.enrol()
        local = self.ask("POST", "/ui/login", data={"user": "ann", "token": PASSWORD})
        for login, statuses in ((public, (200, 401)), (local, (401, 200))):
            there = self.public(f"GET {SESSION}", session_of(login))
            here = self.ask(
                "GET", SESSION, headers={**session_of(login, "ood-2016"), "Authorization": None}
            )
            self.assertEqual((there.status, here.status), statuses)

    def test_named_token_keeps_its_limits(self) -> None:
        headers = {"Authorization": f"Bearer {self.api.tokens.add('ci', (), False, None)}"}
        self.assertEqual(self.public(f"GET {SESSION}", headers).value["name"], "ci")
        for path in ("/api/v1/settings", "/services"):
            self.assertEqual(
                self.public(f"GET {path}", {**headers, "X-AUTH-TOKEN": TOKEN}).status, 403
            )

    def test_other_hosts_origins_and_plain_http_are_refused(self) -> None:
        session = session_of(self.enrol())
        for headers in (
            {"Host": "localhost"},
            {"Origin": "https://shop.example.com"},
            {"Origin": f"https://{DOMAIN}:8000"},
            {"Sec-Fetch-Site": "same-site"},
            {"X-Forwarded-Proto": "http"},
        ):
            self.assertEqual(self.public(f"GET {SESSION}", session | headers).status, 403, headers)

    def test_routes_that_a_cluster_adds_later_are_served(self) -> None:
        session = session_of(self.enrol())
        self.api.root.inner = merged = Data(b"all machines", "text/plain")
        merged.isLeaf = True
        self.assertEqual(self.public("GET /api/v1/apps", session).body, b"all machines")

    def test_malformed_requests_get_client_errors(self) -> None:
        self.assertEqual(self.public(f"GET {SESSION}", {"Authorization": "\xff"}).status, 400)
        self.assertEqual(self.public(f"GET /ui/{'x' * 300}.js").status, 404)

    def test_large_body_is_kept_only_with_credentials(self) -> None:
        size = ANONYMOUS_BYTES_MAX + 1
        root = {"Authorization": f"Bearer {TOKEN}"}
        for headers, kept in (({}, 0), (root, 0), (session_of(self.enrol()), size)):
            unfinished = {**headers, "Content-Length": size + 1}
            protocol, _ = self.connect("PUT /api/v1/uploads/1", unfinished, bytes(size))
            self.assertEqual(protocol._channel.requests[0].content.tell(), kept)

    def test_silent_stream_gets_heartbeats_until_the_domain_is_unset(self) -> None:
        _, transport = self.connect(
            "GET /api/v1/apps/shop.example/log?follow=true", session_of(self.enrol())
        )
        self.clock.pump([HEARTBEAT_SECONDS] * 2)
        self.assertEqual(transport.value()[-6:], b"1\r\n \r\n", transport.value())
        self.api.public_root.domain = None
        self.clock.advance(HEARTBEAT_SECONDS)
        self.assertEqual(transport.value()[-5:], b"0\r\n\r\n")


class InvitationTests(PublicCase):
    def test_invitation_works_once(self) -> None:
        self.assertEqual(self.enrol().status, 200)
        self.restart()
        self.assertEqual(self.accept(self.invitation).status, 404)

    def test_invitation_expires_or_is_replaced(self) -> None:
        old, new = self.invite(), self.invite()
        self.restart()
        self.assertEqual((self.open(old).status, self.open(new).status), (404, 200))
        self.clock.advance(INVITATION_SECONDS)
        self.assertEqual(self.open(new).status, 404)

    def test_mistakes_leave_the_invitation_valid(self) -> None:
        invitation = self.invite()
        self.key = self.open(invitation).value["key"]
        for mistake in ({"otp": "é"}, {"password": "short"}, {"key": "é"}, {"key": ""}):
            self.assertEqual(self.accept(invitation, **mistake).status, 400, mistake)
        self.assertEqual(self.accept(invitation).status, 200)

    def test_new_invitation_resets_the_factor_and_keeps_the_access(self) -> None:
        old = self.enrol(readOnly=True)
        self.invite()
        self.assertEqual(self.public(f"GET {SESSION}", session_of(old)).status, 401)
        for code in (self.code(30), old.value["recoveryCodes"][0]):
            self.assertEqual(self.log_in(code).status, 401)
        self.assertTrue(self.public(f"GET {SESSION}", session_of(self.enrol())).value["readOnly"])


class FactorTests(PublicCase):
    def test_password_alone_neither_logs_in_nor_enrols(self) -> None:
        self.ask("PUT", "/api/v1/users/ann", json={"password": PASSWORD, "apps": None})
        self.key = "A" * 32
        self.assertEqual(self.log_in("").status, 401)
        self.assertEqual(self.accept("", user="ann").status, 404)
        self.enrol()
        self.assertEqual(self.log_in("").status, 401)

    def test_codes_work_once_even_across_a_restart(self) -> None:
        recovery = self.enrol().value["recoveryCodes"][0]
        for code in (self.code(), self.code(60)):
            self.assertEqual(self.log_in(code).status, 401)
        for code in (self.code(30), recovery.upper()):
            self.assertEqual(self.log_in(code).status, 200)
            self.restart()
            self.assertEqual(self.log_in(code).status, 401)

    def test_wrong_passwords_neither_lock_out_nor_use_up_a_code(self) -> None:
        self.enrol()
        for _ in range(WRONG_CODES_MAX + 1):
            self.assertEqual(self.log_in(self.code(30), "wrong password").status, 401)
        self.assertEqual(self.log_in(self.code(30)).status, 200)

    def test_guessing_codes_ends_until_a_recovery_code_is_used(self) -> None:
        recovery = self.enrol().value["recoveryCodes"][0]
        for _ in range(WRONG_CODES_MAX):
            self.log_in("1")
        statuses = [self.log_in(code).status for code in (self.code(30), recovery, self.code(30))]
        self.assertEqual(statuses, [401, 200, 200])

    def test_recovery_code_is_admitted_during_a_flood_of_logins(self) -> None:
        recovery = self.enrol().value["recoveryCodes"][0]
        for code, status in ((self.code(30), 429), (recovery, 200)):
            for client in range(LOGINS_MAX):
                self.connect("POST /ui/login", {"X-Real-IP": f"198.51.100.{client}"}, b"user=x")
            self.assertEqual(self.log_in(code).status, status)
