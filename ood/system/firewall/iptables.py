"""Translates iptables rules to those of nftables, whose own listing omits their options."""

from __future__ import annotations

import re
from collections.abc import Container, Iterator, Mapping
from typing import Any

from ood.system.firewall.nftables import chain_closes

_FILTER_TABLE = re.compile(r"^\*filter$(.*?)^COMMIT$", re.MULTILINE | re.DOTALL)
_QUOTED = re.compile(r'"(?:\\.|[^"\\\n])*"')
_OPTION = re.compile(r"(! )?(-\S+)((?: [^-!\s]\S*)*)")
_FIELDS = {
    "-p": {"meta": {"key": "l4proto"}},
    "-i": {"meta": {"key": "iifname"}},
    "--state": {"ct": {"key": "state"}},
    "--ctstate": {"ct": {"key": "state"}},
    "--dport": {"payload": {"protocol": "tcp", "field": "dport"}},
    "--dports": {"payload": {"protocol": "tcp", "field": "dport"}},
}
_PLAIN_MODULES = frozenset({"tcp", "state", "conntrack", "multiport", "comment"})
"""Modules that match every packet unless an option restricts them."""


def iptables_closes(saved: str, port: int) -> bool:
    """Whether the rules that iptables-save has printed drop every new connection to ``port``."""
    table = _QUOTED.sub("text", "".join(_FILTER_TABLE.findall(saved)))
    policies = dict(re.findall(r"(?m)^:(\S+) (\S+)", table))
    chains: dict[str, list[list[Mapping[str, Any]]]] = {name: [] for name in policies}
    for chain, rule in re.findall(r"(?m)^-A (\S+) (.*)", table):
        chains[chain].append([*_statements(rule, policies)])
    return "INPUT" in chains and chain_closes(chains, "INPUT", policies["INPUT"].lower(), port)


def _statements(rule: str, chains: Container[str]) -> Iterator[Mapping[str, Any]]:
    for negation, option, text in _OPTION.findall(rule):
        value = text.strip()
        if option in {"-j", "-g"}:
            jump = {"jump" if option == "-j" else "goto": {"target": value}}
            yield jump if value in chains else {value.lower(): None}
            return
        if option in _FIELDS and not negation:
            items = [*map(_item, value.lower().split(","))]
            yield {"match": {"op": "in", "left": _FIELDS[option], "right": items}}
        elif option != "--comment" and not (option == "-m" and value in _PLAIN_MODULES):
            yield {"match": None}


def _item(text: str) -> object:
    if re.fullmatch(r"\d+:\d+", text):
        return {"range": [*map(int, text.split(":"))]}
    return int(text) if text.isdecimal() else text
