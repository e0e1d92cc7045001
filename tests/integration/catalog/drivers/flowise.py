"""Flowise: credentials, which it can read only with its key."""

from __future__ import annotations

from tests.integration.catalog.drivers import EMAIL, PASSWORD, Driver
from tests.support.mailserver import MailServer
from tests.support.ood import wait_until

API = "/api/v1"


class App(Driver):
    previous = "3.1.3"
    env = {"DISABLE_FLOWISE_TELEMETRY": "true", "OFFLINE": "true"}

    def set_up(self) -> None:
        owner = {"name": "Owner", "email": EMAIL, "credential": PASSWORD}
        self.post(f"{API}/account/register", {"user": owner})

    def log_in(self) -> None:
        self.headers["x-request-from"] = "internal"
        self.post(f"{API}/auth/login", {"email": EMAIL, "password": PASSWORD})

    def add(self, label: str, content: bytes) -> None:
        values = {"basicAuthUsername": content.decode()}
        credential = {"name": label, "credentialName": "httpBasicAuth", "plainDataObj": values}
        self.post(f"{API}/credentials", credential)

    def read(self) -> dict[str, bytes]:
        listed = self.get(f"{API}/credentials").json()
        found = (self.get(f"{API}/credentials/{entry['id']}").json() for entry in listed)
        return {one["name"]: one["plainDataObj"]["basicAuthUsername"].encode() for one in found}

    def send_mail(self, mailbox: MailServer) -> None:
        self.post(f"{API}/account/forgot-password", {"user": {"email": EMAIL}})
        wait_until(lambda: mailbox.mails, "the owner gets a link to reset the password")
        assert mailbox.mails[0].recipients == [EMAIL]
