"""keepalived's health check: fails if ood serves visitors on another machine, but not here.

It runs every second as a separate program, so it imports almost nothing::

    python -I -S check.py [/FILE] [HOST:PORT ...] [ADDRESS/LENGTH@INTERFACE ...]

FILE holds the deadline of an upgrade of ood, during which visitors wait briefly and would gain
nothing from a failover. The first host is this machine; the others could take over its addresses.
If none of them responds either, as when all are overloaded, the addresses stay here.

Assigned addresses get a short lifetime, which each check extends. If keepalived dies and another
machine takes them over, they soon expire here.
"""

import socket
import struct
import sys
import time

ANSWER_SECONDS = 1.0
"""Timeout for ood on this machine; refused connections are retried until it expires."""
OTHERS_SECONDS = 0.2
"""Timeout for each of the other machines."""
PAUSE_SECONDS = 0.1
LIFETIME_SECONDS = 4
"""Lifetime of an address: longer than the time until the next check."""
REQUEST = b"GET / HTTP/1.1\r\nConnection: close\r\n\r\n"
"""A request without Host, which the proxy answers itself without disturbing an app."""


# rtnetlink(7): each message has a header, an ifaddrmsg, and attributes.
HEADER = struct.Struct("=LHHLL")
ADDRESS = struct.Struct("=BBBBL")
ATTRIBUTE = struct.Struct("=HH")
LIFETIMES = struct.Struct("=LLLL")
"""An address's preferred and valid lifetimes in seconds, and its creation and update times."""
RTM_NEWADDR, RTM_DELADDR, RTM_GETADDR = 20, 21, 22
NLMSG_ERROR, NLMSG_DONE = 2, 3
NLM_F_REQUEST, NLM_F_ACK, NLM_F_REPLACE, NLM_F_DUMP = 0x1, 0x4, 0x100, 0x300
IFA_ADDRESS, IFA_LOCAL, IFA_CACHEINFO = 1, 2, 6
IFA_F_NODAD = 2
ANSWER_BYTES = 1 << 16
"""Receive buffer size: more than the kernel sends at a time."""

LocalAddress = tuple[int, int, int, bytes]
"""An address of this machine: family, prefix length, interface, and the address itself."""


def responds(target: str, seconds: float) -> bool:
    """Whether an HTTP server responds at ``target``."""
    host, _, port = target.rpartition(":")
    end = time.monotonic() + seconds
    while (left := end - time.monotonic()) > 0:
        try:
            with socket.create_connection((host.strip("[]"), int(port)), left) as sock:
                sock.sendall(REQUEST)
                sock.settimeout(max(end - time.monotonic(), 0.001))
                if sock.recv(5) == b"HTTP/":
                    return True
        except OSError:
            pass
        time.sleep(PAUSE_SECONDS)  # noqa: TID251 - this program does nothing else
    return False


def should_keep_addresses(here: str, *others: str) -> bool:
    """Whether this machine should keep its floating IPs: it responds, or no other does."""
    return responds(here, ANSWER_SECONDS) or not any(
        responds(other, OTHERS_SECONDS) for other in others
    )


def is_upgrading(path: str) -> bool:
    """Whether another version of ood is taking over now."""
    try:
        with open(path, encoding="ascii") as file:
            return time.monotonic() < float(file.read())
    except (OSError, ValueError):
        return False


def packed_address(target: str) -> bytes:
    """Return the IP address of ``ADDRESS/LENGTH@INTERFACE`` in binary form."""
    address = target.partition("/")[0]
    return socket.inet_pton(socket.AF_INET6 if ":" in address else socket.AF_INET, address)


def netlink_request(netlink: socket.socket, kind: int, flags: int, body: bytes) -> list[bytes]:
    """Send a netlink request; return the reply's messages without their headers."""
    netlink.send(HEADER.pack(HEADER.size + len(body), kind, NLM_F_REQUEST | flags, 0, 0) + body)
    found: list[bytes] = []
    while True:
        answer = netlink.recv(ANSWER_BYTES)
        while answer:
            length, kind, *_ = HEADER.unpack_from(answer)
            if kind in (NLMSG_DONE, NLMSG_ERROR):
                return found
            found.append(answer[HEADER.size : length])
            answer = answer[length + 3 & ~3 :]


def local_addresses(netlink: socket.socket) -> dict[LocalAddress, int]:
    """Return this machine's addresses, each with the time of its creation.

    Trying to bind wouldn't work on machines that allow any address.
    """
    local = {}
    for message in netlink_request(netlink, RTM_GETADDR, NLM_F_DUMP, ADDRESS.pack(0, 0, 0, 0, 0)):
        family, prefix, _, _, interface = ADDRESS.unpack_from(message)
        found, at = {}, ADDRESS.size
        while at < len(message):
            length, kind = ATTRIBUTE.unpack_from(message, at)
            found[kind] = message[at + ATTRIBUTE.size : at + length]
            at += length + 3 & ~3
        address = found.get(IFA_LOCAL, found[IFA_ADDRESS])
        local[family, prefix, interface, address] = LIFETIMES.unpack(found[IFA_CACHEINFO])[2]
    return local


def change_address(netlink: socket.socket, kind: int, local: LocalAddress) -> None:
    """Remove an IP address from its interface, or reset its lifetime, through netlink."""
    family, prefix, interface, address = local
    # A preferred IPv6 address would become the source address of outgoing connections.
    preferred = 0 if family == socket.AF_INET6 else LIFETIME_SECONDS
    body = ADDRESS.pack(family, prefix, IFA_F_NODAD, 0, interface)
    for attribute, value in (
        (IFA_LOCAL, address),
        (IFA_ADDRESS, address),
        (IFA_CACHEINFO, LIFETIMES.pack(preferred, LIFETIME_SECONDS, 0, 0)),
    ):
        body += ATTRIBUTE.pack(ATTRIBUTE.size + len(value), attribute) + value
    netlink_request(netlink, kind, NLM_F_ACK | NLM_F_REPLACE * (kind == RTM_NEWADDR), body)


def extend_lifetimes(addresses: set[bytes]) -> None:
    """Extend the lifetimes of the ``addresses`` that this machine has.

    If keepalived has just removed an address, the kernel recreates it. Another machine holds the
    address by then, so it is removed again.
    """
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW) as netlink:
        before = {
            local: at for local, at in local_addresses(netlink).items() if local[-1] in addresses
        }
        for local in before:
            change_address(netlink, RTM_NEWADDR, local)
        for local, created in local_addresses(netlink).items():
            if before.get(local, created) != created:
                change_address(netlink, RTM_DELADDR, local)


def main(arguments: list[str]) -> int:
    """Run the health check and extend the floating IPs' lifetimes; return the exit status."""
    floating = [one for one in arguments if "@" in one]
    hosts = [one for one in arguments if one not in floating and one[0] != "/"]
    files = [one for one in arguments if one[0] == "/"]

    def upgrading() -> bool:
        return any(is_upgrading(one) for one in files)

    # Check again at the end: an upgrade may have begun in the meantime.
    if hosts and not (upgrading() or should_keep_addresses(*hosts) or upgrading()):
        return 1
    extend_lifetimes({packed_address(target) for target in floating})
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
