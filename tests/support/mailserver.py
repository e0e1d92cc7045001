"""A real SMTP server on loopback, which keeps what it receives."""

from __future__ import annotations

import asyncio
import email
import json
import logging
import socket
import ssl
import threading
from concurrent.futures import Future
from contextlib import closing
from dataclasses import dataclass
from email import policy
from email.message import EmailMessage
from typing import Any

from aiosmtpd.smtp import SMTP, AuthResult, Envelope, LoginPassword

from tests.support.ood import PATIENCE_SECONDS, RunningOod, wait_until
from tests.support.ports import free_ports

ADDRESS = "ann@example.org"

logging.getLogger("mail.log").disabled = True
logging.getLogger("asyncio").disabled = True  # it reports each refused handshake


@dataclass(frozen=True)
class Mail:
    sender: str
    recipients: list[str]
    raw: bytes
    greeting: str

    @property
    def message(self) -> EmailMessage:
        return email.message_from_bytes(self.raw, policy=policy.default)

    @property
    def subject(self) -> str:
        return str(self.message["Subject"])

    @property
    def text(self) -> str:
        return self.message.get_content().replace("\r\n", "\n")


class MailServer:
    """Runs from its creation until :meth:`close`; :meth:`start` brings it back on the same port.

    :param tls: ``none``, or ``starttls`` or ``tls`` with ``context``.
    :param login: the user and password that it requires.
    :param options: for :class:`aiosmtpd.smtp.SMTP`.
    :ivar refusals: its next replies to messages; after them, it accepts.
    :ivar logins: the number of attempts to log in.
    """

    def __init__(
        self,
        tls: str = "none",
        context: ssl.SSLContext | None = None,
        login: tuple[str, str] | None = None,
        port: int = 0,
        **options: Any,
    ) -> None:
        self.port = port or free_ports(1)[0]
        self.mails: list[Mail] = []
        self.refusals: list[str] = []
        self.logins = 0
        self.login = login
        self._tls, self._context, self._options = tls, context, options
        self._thread: threading.Thread | None = None
        self.start()

    def start(self) -> None:
        listening = socket.create_server(("127.0.0.1", self.port))
        self._closing: Future[None] = Future()
        self._thread = threading.Thread(target=asyncio.run, args=[self._serve(listening)])
        self._thread.daemon = True
        self._thread.start()

    async def _serve(self, listening: socket.socket) -> None:
        context = self._context if self._tls == "tls" else None
        loop = asyncio.get_running_loop()
        with closing(await loop.create_server(self._session, sock=listening, ssl=context)):
            await asyncio.wrap_future(self._closing)

    def close(self) -> None:
        if self._thread is not None:
            self._closing.set_result(None)
            self._thread.join()
            self._thread = None

    def _session(self) -> SMTP:
        return SMTP(
            self,
            hostname="mail.test",
            loop=asyncio.get_running_loop(),
            tls_context=self._context if self._tls == "starttls" else None,
            authenticator=self._authenticate,
            auth_require_tls=self._tls == "starttls",
            **self._options,
        )

    def _authenticate(self, *arguments: Any) -> AuthResult:
        given: LoginPassword = arguments[-1]
        self.logins += 1
        right = (given.login.decode(), given.password.decode()) == self.login
        return AuthResult(success=right, handled=False)

    async def handle_DATA(self, _server: SMTP, session: Any, envelope: Envelope) -> str:
        if self.login and not session.authenticated:
            return "530 Authentication required"
        if self.refusals:
            return self.refusals.pop(0)
        self.mails.append(
            Mail(
                envelope.mail_from, envelope.rcpt_tos, envelope.original_content, session.host_name
            )
        )
        return "250 OK"

    def target(self, **more: Any) -> dict[str, Any]:
        """Return an entry for the setting ``notify``."""
        server = {"host": "127.0.0.1", "port": self.port, "tls": self._tls}
        if self.login:
            server["user"], server["password"] = self.login
        return {"email": ADDRESS, "smtp": server, **more}

    def subscribe(self, service: RunningOod) -> None:
        """Make this the service's only target, without a test message."""
        service.ood("config", "--set", "notify", json.dumps([self.target()]))

    def matching(self, *words: str) -> list[Mail]:
        """Return the mails that have each of ``words`` in their subject or text."""
        return [
            mail
            for mail in list(self.mails)
            if all(word in f"{mail.subject}\n{mail.text}" for word in words)
        ]

    def wait_for(self, *words: str, seconds: float = PATIENCE_SECONDS) -> Mail:
        """Return the first mail that has each of ``words``, once it has arrived."""
        try:
            wait_until(lambda: self.matching(*words), f"a mail with {words}", seconds)
        except AssertionError as error:
            raise AssertionError(f"{error}; got {self.subjects}") from None
        return self.matching(*words)[0]

    @property
    def subjects(self) -> list[str]:
        return [mail.subject for mail in self.mails]
