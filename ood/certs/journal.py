"""State of orders, stored so that it survives restarts and crashes."""

from __future__ import annotations

from pathlib import Path

import msgspec
from twisted.logger import Logger

from ood.certs.core.schedule import RenewalWindow
from ood.certs.files import read_record, write_record
from ood.model.http.domain_targets import DomainTarget


class IssuanceRecord(msgspec.Struct, kw_only=True, rename="camel", omit_defaults=True):
    """The stored retry and renewal state of one domain's certificate.

    :ivar ca_profile: directory URL and profile of the certificate's order; empty if unknown.
    :ivar failures: consecutive failures since the last success.
    :ivar next_try: time before which no attempt is made.
    :ivar problem: the last failure, in words.
    :ivar window: when the CA suggests renewal.
    :ivar refusals: the times of the latest failed validations.
    :ivar dns: the state of DNS after a failed validation; None after other failures.
    :ivar early_tries: attempts that a change in DNS has brought forward.
    """

    ca_profile: str = msgspec.field(default="", name="terms")
    failures: int = 0
    next_try: float = 0.0
    problem: str = ""
    window: RenewalWindow | None = None
    refusals: tuple[float, ...] = ()
    dns: DomainTarget | None = None
    early_tries: int = 0


class PendingOrder(msgspec.Struct, kw_only=True, rename="camel"):
    """An unfinished ACME order, stored so that it can be resumed after a restart.

    :ivar url: the order's URL at the CA.
    :ivar key: the private key for its certificate.
    """

    url: str
    key: str
    ca_profile: str = msgspec.field(name="terms")


class IssuanceJournal:
    """Keeps each domain's ACME failures, renewal window and unfinished order on disk.

    Stores the names' records in one file, and each unfinished order in its own.
    """

    log = Logger()

    def __init__(self, directory: Path) -> None:
        self._file = directory / "journal.json"
        self._orders = directory / "orders"
        self._entries: dict[str, IssuanceRecord] = {}
        self.read()

    def read(self) -> None:
        """Load the records from the file."""
        self._entries = read_record(self._file, dict[str, IssuanceRecord], {})

    def entry(self, name: str) -> IssuanceRecord:
        """Return a name's record; change it with :meth:`put`."""
        return self._entries.get(name) or IssuanceRecord()

    def put(self, name: str, entry: IssuanceRecord) -> None:
        """Store ``entry``; if the write fails, keep it in memory for this run."""
        self._entries[name] = entry
        self._write()

    def _write(self) -> None:
        try:
            write_record(self._file, self._entries)
        except OSError as error:
            self.log.error("{path} can't be written: {error}", path=self._file, error=error)

    def forget(self, name: str) -> None:
        """Delete a name's record."""
        self.delete_order(name)
        if self._entries.pop(name, None) is not None:
            self._write()

    def retry_all(self) -> None:
        """Allow an attempt for every name now, because the cause of failures may have gone.

        Names that need no certificate now aren't tried, so their failures are deleted, too.
        """
        for name, entry in self._entries.items():
            fresh = msgspec.structs.replace(
                entry, next_try=0.0, failures=0, problem="", refusals=(), dns=None, early_tries=0
            )
            self._entries[name] = fresh
        self._write()

    def pending_order(self, name: str, ca_profile: str) -> PendingOrder | None:
        """Return a name's order, if it was placed with the same CA and profile."""
        found: PendingOrder | None = read_record(self._order(name), PendingOrder, None)
        return found if found is not None and found.ca_profile == ca_profile else None

    def save_order(self, name: str, order: PendingOrder) -> None:
        write_record(self._order(name), order)

    def delete_order(self, name: str) -> None:
        self._order(name).unlink(missing_ok=True)

    def _order(self, name: str) -> Path:
        return self._orders / f"{name.replace('*', '_')}.json"
