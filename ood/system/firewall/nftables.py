"""Evaluates nftables rules for a visitor's first packet."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

_OTHER_PROTOCOLS = ("udp", "icmp", "icmpv6", "igmp")
_ACCEPT, _DROP, _RETURN, _CONTINUE = "accept", "drop", "return", "continue"

Chains = Mapping[str, Sequence[Sequence[Mapping[str, Any]]]]
"""The rules of a table's chains, as libnftables-json(5) describes them."""


def closing_chains(ruleset: Sequence[Mapping[str, Any]], port: int) -> Iterator[Mapping[str, Any]]:
    """Yield the input chains that drop every new connection to ``port``."""
    objects = defaultdict(list)
    for entry in ruleset:
        for kind, value in entry.items():
            objects[kind].append(value)
    for table in objects["table"]:
        if table["family"] not in {"ip", "inet"} or "dormant" in str(table.get("flags")):
            continue
        key, chains = (table["family"], table["name"]), defaultdict(list)
        for rule in objects["rule"]:
            if (rule["family"], rule["table"]) == key:
                chains[rule["chain"]].append(rule["expr"])
        for chain in objects["chain"]:
            is_input = (chain["family"], chain["table"]) == key and chain.get("hook") == "input"
            if is_input and chain_closes(chains, chain["name"], chain.get("policy"), port):
                yield chain


def chain_closes(chains: Chains, name: str, policy: str | None, port: int) -> bool:
    """Whether a base chain drops every new connection to ``port``."""
    return _chain_verdicts(chains, name, port) <= ({_DROP, _RETURN} if policy == _DROP else {_DROP})


def _chain_verdicts(chains: Chains, name: str, port: int) -> set[str]:
    """Return the verdicts that a chain may reach for a new connection."""
    verdicts: set[str] = set()
    for rule in chains[name]:
        verdicts.update(_rule_verdicts(chains, rule, port))
        if _CONTINUE not in verdicts:
            return verdicts
        verdicts.remove(_CONTINUE)
    return verdicts | {_RETURN}


def _rule_verdicts(chains: Chains, rule: Sequence[Mapping[str, Any]], port: int) -> Iterator[str]:
    for statement in rule:
        match statement:
            case {"match": {"op": "==" | "in", "left": left, "right": right}}:
                matches = _matches(left, right, port)
                if not matches:
                    yield _CONTINUE
                if matches is False:
                    return
            case {"match": _} | {"limit": _}:
                yield _CONTINUE
            case {"vmap": {"key": left, "data": {"set": entries}}}:
                for right, verdict in entries:
                    if _matches(left, right, port) is not False:
                        yield from _rule_verdicts(chains, [verdict], port)
            case {"jump": {"target": target}} | {"goto": {"target": target}}:
                for verdict in _chain_verdicts(chains, target, port):
                    yield _CONTINUE if verdict == _RETURN and "jump" in statement else verdict
                return
            case {"drop": _} | {"reject": _} | {"return": _} | {"xt": {"name": "REJECT"}}:
                yield _RETURN if _RETURN in statement else _DROP
                return
            case {"counter": _} | {"log": _}:
                pass
            case _:
                yield _ACCEPT
    yield _CONTINUE


def _matches(left: Any, right: Any, port: int) -> bool | None:
    """Whether a visitor's first packet matches; None if that depends on the visitor."""
    match left, right:
        case (_, {"set": list(items)}) | (_, list(items)):
            results = {_matches(left, item, port) for item in items}
            result = True if True in results else None if None in results else False
        case {"payload": {"protocol": protocol}}, _ if protocol in _OTHER_PROTOCOLS:
            result = False
        case {"payload": {"protocol": "tcp" | "th", "field": "dport"}}, int():
            result = right == port
        case {"payload": {"field": "dport"}}, {"range": [int(first), int(last)]}:
            result = None if first <= port <= last else False
        case (
            (
                {"meta": {"key": "l4proto"}} | {"payload": {"field": "protocol" | "nexthdr"}},
                "udp" | "icmp" | "ipv6-icmp" | "igmp",
            )
            | (
                {"ct": {"key": "state" | "status"}},
                "established" | "related" | "invalid" | "dnat",
            )
            | ({"meta": {"key": "iif" | "iifname"}}, "lo" | "docker0")
        ):
            result = False
        case ({"meta": {"key": "l4proto"}}, "tcp") | ({"ct": {"key": "state"}}, "new"):
            result = True
        case _:
            result = None
    return result
