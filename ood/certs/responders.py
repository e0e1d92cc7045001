"""Responders for http-01 and tls-alpn-01, and for dns-01 by a command that sets TXT records.

The command is called without a shell as ``COMMAND... add|remove NAME VALUE``; the same three are
in ``OOD_ACME_ACTION``, ``OOD_ACME_NAME`` and ``OOD_ACME_VALUE``. ``add`` returns once the record
is visible; a name may have several values at once.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from pathlib import Path

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger
from zope.interface import implementer

from ood.certs.client import Challenge
from ood.certs.errors import AcmeError
from ood.certs.files import read_record, write_record
from ood.certs.interfaces import IResponder
from ood.certs.pem import make_challenge
from ood.common.background import deferred
from ood.interfaces import Certificate, RunCommand


@implementer(IResponder)
class HttpResponder:
    """Holds the answers to ACME http-01 challenges, for the proxy to serve.

    The host doesn't matter: an app may redirect the CA to another of its names, tokens can't be
    guessed, and an answer is useless without the account's key.

    :param changed: called after a change.
    :ivar answers: by token.
    :ivar names: the names to validate, by token.
    """

    challenge_type = "http-01"

    def __init__(self, changed: Callable[[], None] = lambda: None) -> None:
        self._changed = changed
        self.answers: dict[str, bytes] = {}
        self.names: dict[str, str] = {}

    def start_responding(self, server_name: str, challenge: Challenge, response: Challenge) -> None:
        self.answers[challenge.token] = response.key_authorization.encode()
        self.names[challenge.token] = server_name
        self._changed()

    def stop_responding(self, server_name: str, challenge: Challenge, response: Challenge) -> None:
        self.answers.pop(challenge.token, None)
        self.names.pop(challenge.token, None)
        self._changed()


@implementer(IResponder)
class TlsResponder:
    """Creates the temporary certificates that answer ACME tls-alpn-01 challenges.

    :param now: returns the wall-clock time.
    :param changed: called after a change.
    """

    challenge_type = "tls-alpn-01"

    def __init__(
        self, now: Callable[[], datetime], changed: Callable[[], None] = lambda: None
    ) -> None:
        self._now = now
        self._changed = changed
        self._certificates: dict[str, tuple[str, Certificate]] = {}

    def start_responding(self, server_name: str, challenge: Challenge, response: Challenge) -> None:
        certificate = make_challenge(server_name, self._now(), response.digest)
        self._certificates[server_name] = (challenge.token, certificate)
        self._changed()

    def stop_responding(self, server_name: str, challenge: Challenge, response: Challenge) -> None:
        if self._certificates.get(server_name, ("",))[0] == challenge.token:
            del self._certificates[server_name]
            self._changed()

    def certificates(self) -> dict[str, Certificate]:
        """Return the current challenge certificates by name."""
        return {name: certificate for name, (_, certificate) in self._certificates.items()}


ADD_SECONDS = 600.0
"""Timeout of ``add``: some commands wait for all name servers."""
REMOVE_SECONDS = 60.0
"""Timeout of ``remove``, for which the service waits when it stops."""

TxtRecord = tuple[str, str]
AwaitReplication = Callable[[], "Deferred[None]"]


@implementer(IResponder)
class DnsHookResponder:
    """Answers ACME dns-01 challenges with a command that sets and removes TXT records.

    :param command: the command with its first arguments.
    :param journal: a file with the records that are set, so that a crash leaves none behind.
    :param replicated: fires when the journal is replicated to other machines.
    """

    log = Logger()
    challenge_type = "dns-01"

    def __init__(
        self,
        run: RunCommand,
        command: tuple[str, ...],
        journal: Path,
        replicated: AwaitReplication = lambda: succeed(None),
    ) -> None:
        self._run = run
        self._command = command
        self._journal = journal
        self._replicated = replicated
        self._records: list[TxtRecord] = read_record(journal, list[TxtRecord], [])

    @deferred
    async def start_responding(
        self, server_name: str, challenge: Challenge, response: Challenge
    ) -> None:
        """Set the record; fire when the command has returned."""
        record = _record(server_name, response)
        self._save([*self._records, record])
        await self._replicated()
        await self._call("add", record)

    def stop_responding(
        self, server_name: str, challenge: Challenge, response: Challenge
    ) -> Deferred[None]:
        """Remove the record; fire when the command has returned."""
        return Deferred.fromCoroutine(self._remove(_record(server_name, response)))

    async def _remove(self, record: TxtRecord) -> None:
        if record not in self._records:
            return
        try:
            await self._call("remove", record)
        except AcmeError as error:
            self.log.warn(
                "can't remove the DNS record {name}: {error}", name=record[0], error=error
            )
        self._save([one for one in self._records if one != record])

    async def remove_leftovers(self) -> None:
        """Remove records that an earlier run left behind."""
        for record in tuple(self._records):
            await self._remove(record)

    def _save(self, records: list[TxtRecord]) -> None:
        self._records = records
        write_record(self._journal, records)

    async def _call(self, action: str, record: TxtRecord) -> None:
        """Run the command.

        :raises AcmeError: the command failed; the message includes the end of its output.
        """
        name, value = record
        env = {"OOD_ACME_ACTION": action, "OOD_ACME_NAME": name, "OOD_ACME_VALUE": value}
        seconds = ADD_SECONDS if action == "add" else REMOVE_SECONDS
        fault = await self._run((*self._command, action, name, value), env, b"", seconds)
        if fault:
            raise AcmeError("hook", f"acmeDnsHook {action}: {fault}")


def _record(server_name: str, challenge: Challenge) -> TxtRecord:
    """Return name and value of the TXT record that validates a name."""
    return f"_acme-challenge.{server_name.removeprefix('*.')}", challenge.validation
