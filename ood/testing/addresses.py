"""An in-memory fake of floating IPs."""

from __future__ import annotations

import msgspec
from twisted.internet.defer import Deferred, fail, succeed
from zope.interface import implementer

from ood.errors import NotFoundError, OodError
from ood.interfaces import IFloatingAddresses
from ood.model.cluster.addresses import AddressStatus, parse_address


@implementer(IFloatingAddresses)
class MemoryAddresses:
    """A fake of a cluster's floating IPs, which assigns each to one machine immediately.

    :ivar statuses: the reported states, by address.
    :ivar failures: errors with which the next calls of ``add_address`` fail, one per call.
    """

    def __init__(self) -> None:
        self.statuses: dict[str, AddressStatus] = {}
        self.failures: list[OodError] = []

    @property
    def known(self) -> tuple[str, ...]:
        return tuple(self.statuses)

    def addresses(self) -> Deferred[list[AddressStatus]]:
        return succeed([*self.statuses.values()])

    def add_address(self, address: str) -> Deferred[AddressStatus]:
        try:
            name = parse_address(address).address
        except OodError as error:
            return fail(error)
        if self.failures:
            return fail(self.failures.pop(0))
        self.statuses[name] = AddressStatus(address=name, machines=("server1",))
        return succeed(self.statuses[name])

    def remove_address(self, address: str) -> Deferred[None]:
        if self.statuses.pop(address, None) is None:
            return fail(NotFoundError(f"{address} isn't an address of the cluster"))
        return succeed(None)

    def change(self, address: str, **fields: object) -> None:
        """Change the reported state of an address."""
        self.statuses[address] = msgspec.structs.replace(self.statuses[address], **fields)
