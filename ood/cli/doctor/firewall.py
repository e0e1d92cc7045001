"""Finds a firewall on this machine that closes port 80 or 443.

A port counts as closed only if no rule could admit a visitor: one that isn't understood may.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from ood.cli.doctor.facts import WARN, CheckResult, MachineFacts
from ood.errors import Hint, Remedy
from ood.model.deployment.public_url import USUAL_PORTS

_UFW_CLOSED = re.compile(r"^Default: (?:deny|reject) \(incoming\)", re.MULTILINE)
_UFW_ALLOWED = re.compile(r"^(.+?) +(?:ALLOW|LIMIT) IN\b", re.MULTILINE)
_UFW_PORTS = re.compile(r"(?:^| )(\d+(?:[:,]\d+)*)(?:/tcp)?(?: |$)")

_OTHER_PROTOCOLS = ("udp", "icmp", "icmpv6", "igmp")
_ACCEPT, _DROP, _RETURN, _CONTINUE = "accept", "drop", "return", "continue"

Chains = Mapping[str, Sequence[Sequence[Mapping[str, Any]]]]
"""The rules of a table's chains, as libnftables-json(5) describes them."""


def check_firewall(facts: MachineFacts) -> Iterator[CheckResult]:
    """Warn if ufw, firewalld or nftables blocks visitors on port 80 or 443."""
    ports = set(facts.ports.values())
    if facts.document is not None and facts.document.settings.listen == "loopback":
        ports = set(facts.listeners) if facts.document.settings.is_behind_web_server else set()
    for port in sorted(ports.intersection(USUAL_PORTS)):
        if _ufw_closes(facts, port):
            yield _closed("ufw", port, Remedy("", f"sudo ufw allow {port:d}/tcp"))
        for chain in _closing_chains(facts.nftables, port):
            if chain["table"] == "firewalld":
                command = f"sudo firewall-cmd --add-port={port:d}/tcp"
                yield _closed("firewalld", port, Remedy("", f"{command} && {command} --permanent"))
            else:
                where = "the chain {name} of the table {family} {table}".format_map(chain)
                fix = f'add "tcp dport {port} accept" to {where}, usually in /etc/nftables.conf'
                yield _closed("nftables", port, fix)


def _closed(firewall: str, port: int, fix: Hint) -> CheckResult:
    return CheckResult(WARN, "firewall", f"{firewall} closes port {port} to visitors", fix)


def _ufw_closes(facts: MachineFacts, port: int) -> bool:
    handwritten = rf"(?m)^-A .*(?:\b(?:{port}|https?)\b|--match-set)"
    if not _UFW_CLOSED.search(facts.ufw) or re.search(handwritten, facts.ufw_rules):
        return False
    return not any(_ufw_covers(target, port) for target in _UFW_ALLOWED.findall(facts.ufw))


def _ufw_covers(target: str, port: int) -> bool:
    ports = _UFW_PORTS.search(target)
    if ports is None:
        return "/udp" not in target
    ranges = (item.split(":") for item in ports[1].split(","))
    return any(int(ends[0]) <= port <= int(ends[-1]) for ends in ranges)


def _closing_chains(ruleset: Sequence[Mapping[str, Any]], port: int) -> Iterator[Mapping[str, Any]]:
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
            if (chain["family"], chain["table"]) == key and chain.get("hook") == "input":
                verdicts = _chain_verdicts(chains, chain["name"], port)
                if verdicts <= ({_DROP, _RETURN} if chain.get("policy") == _DROP else {_DROP}):
                    yield chain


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
            case {"drop": _} | {"reject": _} | {"return": _}:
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
        case _:
            result = None
    return result
