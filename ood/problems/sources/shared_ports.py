"""Reports the addresses that ood doesn't serve because another program shares a public port."""

from __future__ import annotations

from collections.abc import Iterator

from ood.control.listening import ListeningSockets
from ood.errors import Remedy
from ood.interfaces import IStore
from ood.model.http.domain_targets import is_private
from ood.model.monitoring.findings import ADVICE, PROBLEM
from ood.model.monitoring.problems import Trouble
from ood.net.listen import unbound_addresses
from ood.problems.sources.core.words import join_names


class SharedPortSource:
    """Reports addresses that were taken when ood started, or that have appeared since."""

    def __init__(self, listening: ListeningSockets, store: IStore) -> None:
        self._store = store
        self._bound: dict[int, set[str]] = {}
        for sock in () if listening.listen == "loopback" else (*listening.http, *listening.https):
            address, port, *_ = sock.getsockname()
            self._bound.setdefault(port, set()).add(address)
        self._taken = {port: unbound_addresses(bound) for port, bound in self._bound.items()}

    def __call__(self) -> Iterator[Trouble]:
        for port, bound in self._bound.items():
            missing, taken = unbound_addresses(bound), self._taken[port]
            if self._store.document.settings.tunnel_domains:  # the tunnel's own address
                missing -= {*filter(is_private, taken)}
            if not missing:
                continue
            is_taken = bool(missing & taken)
            text = "stop that program, then restart ood" if is_taken else "to listen there too"
            yield Trouble(
                kind="service",
                code="port_shared",
                severity=PROBLEM if is_taken or not all(map(is_private, missing)) else ADVICE,
                subject=f"port {port}",
                cause=f"ood doesn't listen on port {port} of {join_names(sorted(missing))}: "
                "another program had that port on one address when ood started.",
                remedies=(
                    Remedy(text, "sudo systemctl restart ood"),
                    Remedy("to find the program", f"sudo ss -ltnp sport = :{port:d}"),
                ),
            )
