"""Unleash: feature flags. It has no uploads or plugins, so descriptions hold the content."""

from __future__ import annotations

from tests.integration.catalog.drivers import EMAIL, PASSWORD, Driver
from tests.support.mailserver import MailServer
from tests.support.ood import wait_until

FLAGS = "/api/admin/projects/default/features"


class App(Driver):
    previous, newer = "7.6.5", "8.*"
    env = {"CHECK_VERSION": "false", "SEND_TELEMETRY": "false"}
    starts_open = False

    def set_up(self) -> None:
        password = self.run("printenv", "UNLEASH_DEFAULT_ADMIN_PASSWORD")
        self.post("/auth/simple/login", {"username": "admin", "password": password})
        owner = {"email": EMAIL, "password": PASSWORD, "rootRole": "Admin", "sendEmail": False}
        self.post("/api/admin/user-admin", owner)

    def log_in(self) -> None:
        self.post("/auth/simple/login", {"username": EMAIL, "password": PASSWORD})

    def add(self, label: str, content: bytes) -> None:
        self.post(FLAGS, {"name": label, "description": content.decode()})

    def read(self) -> dict[str, bytes]:
        flags = self.get(FLAGS).json()["features"]
        return {flag["name"]: flag["description"].encode() for flag in flags}

    def send_mail(self, mailbox: MailServer) -> None:
        self.post("/auth/reset/password-email", {"email": EMAIL})
        wait_until(lambda: mailbox.mails, "the owner gets a link to reset the password")
        assert mailbox.mails[0].recipients == [EMAIL]
