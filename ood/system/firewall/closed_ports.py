"""Reads the machine's firewalls, which needs root, and says how to open the ports they close."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec

from ood.common.programs import program_output
from ood.errors import Remedy
from ood.system.firewall.iptables import iptables_closes
from ood.system.firewall.nftables import closing_chains
from ood.system.firewall.request import ClosedPort
from ood.system.firewall.ufw import ufw_closes

UFW_FILES = ("/etc/ufw/before.rules", "/etc/ufw/after.rules")
PERSISTENCE = Path("/usr/sbin/netfilter-persistent")


@dataclass(frozen=True)
class Firewalls:
    """The rules of each kind of firewall.

    :ivar ufw: the output of ``ufw status verbose``.
    :ivar ufw_rules: ufw's handwritten rules, which its status doesn't show.
    :ivar iptables: the output of ``iptables-save``.
    :ivar can_save: whether netfilter-persistent restores those rules at boot.
    :ivar nftables: the kernel's ruleset, which includes that of firewalld.
    """

    ufw: str = ""
    ufw_rules: str = ""
    iptables: str = ""
    can_save: bool = False
    nftables: Sequence[Mapping[str, Any]] = ()

    def closing(self, port: int) -> Iterator[ClosedPort]:
        """Yield an entry for each firewall that closes ``port``."""
        chains = [*closing_chains(self.nftables, port)]
        native = [
            chain
            for chain in chains
            if (chain["family"], chain["table"], chain["name"]) != ("ip", "filter", "INPUT")
        ]
        if ufw_closes(self.ufw, self.ufw_rules, port):
            yield ClosedPort("ufw", port, Remedy("", f"sudo ufw allow {port:d}/tcp"))
        elif native != chains or iptables_closes(self.iptables, port):
            command = f"sudo iptables -I INPUT -p tcp --dport {port:d} -j ACCEPT"
            remedy = Remedy("open it now, and in the rules that are loaded at boot", command)
            if self.can_save:
                remedy = Remedy("", f"{command} && sudo netfilter-persistent save")
            yield ClosedPort("iptables", port, remedy)
        for chain in native:
            if chain["table"] == "firewalld":
                command = f"sudo firewall-cmd --add-port={port:d}/tcp"
                yield ClosedPort(
                    "firewalld", port, Remedy("", f"{command} && {command} --permanent")
                )
            else:
                where = "the chain {name} of the table {family} {table}".format_map(chain)
                fix = f'add "tcp dport {port} accept" to {where}, usually in /etc/nftables.conf'
                yield ClosedPort("nftables", port, Remedy(fix))


def read_firewalls() -> Firewalls:
    """Return the rules that this user can read. Blocks."""
    ruleset, handwritten = [], ""
    with suppress(msgspec.DecodeError):
        listed = program_output("nft", "--json", "--terse", "list", "ruleset")
        ruleset = msgspec.json.decode(listed)["nftables"]  # noqa: TID251 - nft's output
    for path in UFW_FILES:
        with suppress(OSError):
            handwritten += Path(path).read_text("utf-8", "replace")
    return Firewalls(
        ufw=program_output("ufw", "status", "verbose"),
        ufw_rules=handwritten,
        iptables=program_output("iptables-save"),
        can_save=PERSISTENCE.exists(),
        nftables=ruleset,
    )


def main(request: list[int]) -> list[ClosedPort]:
    """Return those of the requested ports that are closed."""
    firewalls = read_firewalls()
    return [closed for port in request for closed in firewalls.closing(port)]
