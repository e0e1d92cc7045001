"""Client addresses in rules: networks, masks and ranges.

An error here could let anybody in, so every notation either means what its writer intended, or is
refused. An IPv4 address within IPv6 (``::ffff:192.0.2.1``) is the IPv4 address, as in the proxy.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from ipaddress import (
    IPv4Address,
    IPv4Network,
    IPv6Address,
    IPv6Network,
    ip_address,
    ip_network,
    summarize_address_range,
)

Address = IPv4Address | IPv6Address
Network = IPv4Network | IPv6Network

EVERYBODY = ("0.0.0.0/0", "::/0")
CLOUDFLARE = (
    *("173.245.48.0/20", "103.21.244.0/22", "103.22.200.0/22", "103.31.4.0/22"),
    *("141.101.64.0/18", "108.162.192.0/18", "190.93.240.0/20", "188.114.96.0/20"),
    *("197.234.240.0/22", "198.41.128.0/17", "162.158.0.0/15", "104.16.0.0/13"),
    *("104.24.0.0/14", "172.64.0.0/13", "131.0.72.0/22"),
    *("2400:cb00::/32", "2606:4700::/32", "2803:f800::/32", "2405:b500::/32"),
    *("2405:8100::/32", "2a06:98c0::/29", "2c0f:f248::/32"),
)
"""The networks of Cloudflare's proxies, from https://www.cloudflare.com/ips/."""
NAMED = {"all": EVERYBODY, "cloudflare": CLOUDFLARE}

_MAPPED = IPv6Network("::ffff:0:0/96")
_SEPARATOR = re.compile(r"[,;\n]+")
_DASH = re.compile("\\s*[-\u2013\u2014]\\s*")
_MASK_WORD = re.compile(r"\s+(?:net)?mask\s+", re.IGNORECASE)
_MASK = re.compile(r"(?:255|0)(?:\.\d{1,3}){3}")
"""A netmask; no client has such an address."""
_STARS = re.compile(r"(\d{1,3}(?:\.\d{1,3}){0,2})(?:\.\*){1,3}")


def is_in_networks(address: str, networks: Iterable[str]) -> bool:
    return bool(address) and any(ip_address(address) in ip_network(text) for text in networks)


def denied_networks(allow: Collection[str], deny: Collection[str]) -> tuple[str, ...]:
    """Return the networks that ``deny`` means: ``0.0.0.0/0`` is all, unless IPv6 is allowed."""
    ipv4, ipv6 = EVERYBODY
    return (*deny, ipv6) if ipv4 in deny and ipv6 not in (*allow, *deny) else tuple(deny)


def covered_networks(networks: Iterable[str], wider: Iterable[str]) -> Iterator[str]:
    """Yield those of ``networks`` that are within one of ``wider``."""
    around = {*map(ip_network, wider)}
    for text in networks:
        network = ip_network(text)
        if any(network.supernet(bits) in around for bits in range(network.prefixlen + 1)):
            yield text


def split_networks(text: str) -> list[str]:
    """Split ``text`` into networks, each with its mask or the end of its range."""
    found: list[str] = []
    for part in _SEPARATOR.split(text):
        for word in _MASK_WORD.sub("/", _DASH.sub("-", part.strip())).split():
            if found and _is_mask(word) and _is_ipv4(found[-1]):
                found[-1] += f"/{word}"
            else:
                found.append(word)
    return found


def parse_networks(text: str) -> tuple[str, ...]:
    """Normalize an item of a list to one or more networks.

    :raises ValueError: the item is invalid; the message suggests a likely correction.
    """
    words = split_networks(text)
    if len(words) != 1:
        raise ValueError(f"{text} contains several addresses; list them separately")
    word = words[0]
    if word.lower() in NAMED:
        return NAMED[word.lower()]
    first, dash, last = word.partition("-")
    return _range(first, last, text) if dash else (_network(word, text),)


def _is_ipv4(word: str) -> bool:
    try:
        return isinstance(ip_address(word), IPv4Address) and not _is_mask(word, lone=True)
    except ValueError:
        return False


def _is_mask(word: str, *, lone: bool = False) -> bool:
    """Whether a word is a netmask, or an inverted one as Cisco uses them.

    :param lone: whether the word stands alone, in which case ``0.0.0.0`` is an address.
    """
    return _MASK.fullmatch(word) is not None and not (lone and word == "0.0.0.0")  # noqa: S104


def _network(word: str, text: str) -> str:
    if _is_mask(word, lone=True):
        raise ValueError(f"{word} is a mask; write it after its network, as in 10.0.0.0/{word}")
    if word == "0.0.0.0":  # noqa: S104
        raise ValueError(
            f"{word} is not a client's address; for all addresses use all, or 0.0.0.0/0"
        )
    stars = _STARS.fullmatch(word)
    if stars is not None:
        numbers = stars[1].split(".")
        word = ".".join([*numbers, *["0"] * (4 - len(numbers))]) + f"/{8 * len(numbers)}"
    word = word.replace("[", "").replace("]", "")
    try:
        return str(_unmapped(ip_network(word)))
    except ValueError:
        pass
    try:
        meant = _unmapped(ip_network(word, strict=False))
    except ValueError:
        raise ValueError(f"{text} is neither an address nor a network") from None
    if meant.prefixlen == 0:
        raise ValueError(f"{text} matches all addresses; if you mean that, write {meant}")
    raise ValueError(f"{text} has bits beyond its prefix length; did you mean {meant}?")


def _unmapped(network: Network) -> Network:
    if isinstance(network, IPv4Network) or not network.subnet_of(_MAPPED):
        return network
    address = IPv4Address(int(network.network_address) & 0xFFFFFFFF)
    return IPv4Network((address, network.prefixlen - _MAPPED.prefixlen))


def _range(first: str, last: str, text: str) -> tuple[str, ...]:
    if last.isdecimal() and "." in first:  # 10.0.0.5-20
        last = f"{first.rpartition('.')[0]}.{last}"
    try:
        begin, end = _address(first), _address(last)
        networks = tuple(map(str, summarize_address_range(begin, end)))
    except (ValueError, TypeError):
        problem = "isn't a range of addresses, such as 10.0.0.5-10.0.0.20"
        raise ValueError(f"{text} {problem}") from None
    return networks


def _address(text: str) -> Address:
    address = ip_address(text.strip("[]"))
    mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
    return address if mapped is None else mapped
