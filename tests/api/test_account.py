"""A user's own account: password, recovery codes, and warnings before a lock-out."""

from __future__ import annotations

import json
from typing import Any

from msgspec.structs import replace

from ood.api.public.accounts import INVITATION_SECONDS
from ood.api.second_factor import HMAC_BLOCK_BYTES
from ood.api.users import WAITING_MAX, WRONG_SECONDS
from ood.cluster.features.accounts.merge import AccountTable, SyncState, pull
from ood.model.document import Settings
from tests.api.support import Answer
from tests.api.test_public import DOMAIN, PASSWORD, SESSION, PublicCase, session_of

NEW = "battery staple"
CHANGE, CODES = "/api/v1/credentials/password", "/api/v1/credentials/recovery-codes"
SETTINGS = "/api/v1/settings"
FROM_PAGE = {"Content-Type": "application/json", "Sec-Fetch-Site": "same-origin"}


class AccountCase(PublicCase):
    session: dict[str, Any]

    def call(self, path: str, method: str = "POST", /, **body: object) -> Answer:
        return self.public(f"{method} {path}", self.session | FROM_PAGE, json.dumps(body))

    def on_loopback(self, path: str, method: str = "POST", /, **body: object) -> Answer:
        login = self.ask("POST", "/ui/login", data={"user": "ann", "token": PASSWORD})
        headers = {**session_of(login, "ood-2016"), **FROM_PAGE, "Authorization": None}
        return self.ask(method, path, headers=headers, json=body)


class CredentialTests(AccountCase):
    def setUp(self) -> None:
        super().setUp()
        login = self.enrol(readOnly=True)
        self.session, self.codes = session_of(login), login.value["recoveryCodes"]
        self.other = session_of(self.log_in(self.codes.pop()))

    def logged_in(self) -> list[bool]:
        sessions = (self.session, self.other)
        return [self.public(f"GET {SESSION}", session).status == 200 for session in sessions]

    def test_new_password_replaces_the_old_one_and_ends_other_sessions(self) -> None:
        self.assertEqual(self.call(CHANGE, currentPassword=PASSWORD, password=NEW).status, 204)
        self.assertEqual(self.logged_in(), [True, False])
        self.restart()
        statuses = [self.log_in(self.code(30), password).status for password in (PASSWORD, NEW)]
        self.assertEqual(statuses, [401, 200])

    def test_new_recovery_codes_replace_the_old_ones_and_end_other_sessions(self) -> None:
        new = self.call(CODES, currentPassword=PASSWORD).value["codes"]
        self.assertEqual(self.logged_in(), [True, False])
        self.restart()
        codes = (self.codes[0], self.code(), new[0], self.code(30))
        self.assertEqual([self.log_in(code).status for code in codes], [401, 401, 200, 200])

    def test_mistakes_change_nothing(self) -> None:
        before = self.file.read_bytes()
        for answer in (
            self.call(CODES, currentPassword=NEW),
            self.call(CHANGE, currentPassword=NEW, password=NEW),
            self.call(CHANGE, currentPassword=PASSWORD, password="short"),
            self.call(CHANGE, password=NEW),
        ):
            self.assertEqual(answer.status, 400)
        self.assertEqual((self.file.read_bytes(), self.logged_in()), (before, [True, True]))

    def test_guesses_wait_in_the_queue_of_logins(self) -> None:
        for _ in range(WAITING_MAX + 1):
            self.connect("POST /ui/login", {}, b"user=ann&token=wrong")
        self.assertEqual(self.call(CODES, currentPassword=PASSWORD).status, 429)
        self.clock.pump([WRONG_SECONDS] * WAITING_MAX)

    def test_login_without_a_second_factor_gets_no_recovery_codes(self) -> None:
        self.assertEqual(self.on_loopback(CODES, currentPassword=PASSWORD).status, 409)
        changed = self.on_loopback(CHANGE, currentPassword=PASSWORD, password=NEW)
        self.assertEqual(changed.status, 204)

    def test_token_with_the_name_of_a_user_has_no_account(self) -> None:
        self.session = {"Authorization": f"Bearer {self.api.tokens.add('ann', (), False, None)}"}
        self.assertEqual(self.call(CODES, currentPassword=PASSWORD).status, 409)
        self.assertEqual(self.public("GET /api/v1/account", self.session).status, 409)

    def test_cluster_members_take_each_new_set_of_recovery_codes(self) -> None:
        old = self.api.users.stored["ann"]
        for _ in range(HMAC_BLOCK_BYTES):
            assert old.factor is not None
            self.assertIsNotNone(old.factor.use(self.code(30), self.clock.seconds()))
            new = replace(old, factor=old.factor.with_new_recovery_codes()[0])
            self.assertFalse(new.same_as(old))  # which ends their sessions
            state = SyncState(AccountTable({"ann": old}))
            for ours, theirs in ((old, new), (new, old)):
                merged, _state = pull({"ann": ours}, state, AccountTable({"ann": theirs}))
                self.assertEqual(merged, {"ann": new})
            old = new

    def test_only_administrators_see_second_factors_and_invitations(self) -> None:
        def listed() -> Any:
            return self.ask("GET", "/api/v1/users").value["users"][0]

        plain = {"name": "ann", "readOnly": True}
        self.assertEqual(self.public("GET /api/v1/users", self.session).value["users"], [plain])
        self.assertEqual(listed(), {**plain, "recoveryCodesLeft": len(self.codes)})
        self.invite()
        self.assertEqual({*listed()}, {*plain, "invitationExpires", "needsInvitation"})
        self.clock.advance(INVITATION_SECONDS)
        self.assertTrue(listed()["invitationExpired"])


class LockoutTests(AccountCase):
    def setUp(self) -> None:
        super().setUp()
        self.session = session_of(self.enrol())
        settings = Settings(web_domain=DOMAIN, trusted_proxies=("10.0.0.1/32",))
        store = self.api.grants.store
        self.successResultOf(store.update(lambda document: replace(document, settings=settings)))

    def test_change_that_may_cut_off_the_user_needs_a_confirmation(self) -> None:
        for key, value in (
            ("webDomain", None),
            ("webDomain", "admin.example.com"),
            ("webAllow", ["192.0.2.2-192.0.2.9", "2001:db8::/32"]),
            ("listen", "loopback"),
            ("httpsPort", 444),
            ("trustedProxies", None),
            ("trustedProxiesOnly", True),
            ("proxyProtocol", ["10.0.0.1"]),
        ):
            self.assertEqual(self.call(SETTINGS, "PATCH", **{key: value}).error["code"], "unsafe")
        self.assertEqual(self.controller.calls, [])
        self.assertEqual(self.call(SETTINGS, "PATCH", webDomain=None, overwrite=True).status, 200)

    def test_change_that_keeps_the_user_connected_needs_none(self) -> None:
        changes = {"webAllow": ["192.0.2.0/24"], "trustedProxies": ["10.0.0.0/8"], "apiPort": 2017}
        self.assertEqual(self.call(SETTINGS, "PATCH", **changes).status, 200)

    def test_on_loopback_only_the_port_matters_and_commands_are_not_asked(self) -> None:
        self.assertEqual(self.on_loopback(SETTINGS, "PATCH", webDomain=None).status, 200)
        self.assertEqual(self.on_loopback(SETTINGS, "PATCH", apiPort=2017).status, 409)
        self.assertEqual(self.ask("PATCH", SETTINGS, json={"apiPort": 2017}).status, 200)
