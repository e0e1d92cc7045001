"""Parses the virtual servers of a ``keepalived.conf``: its syntax, then health checks, then
services.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from ood.cli.lb.service_import import Fields, ImportedServices

_TOKEN = re.compile(r'"([^"]*)"|([{}])|([^\s{}"#!]+)|([#!].*)')
_DEFINITION = re.compile(r"\s*\$(\w+)=(.*)")
_USE = re.compile(r"\$(?:\{(\w+)\}|(\w+)(?=\s|$))")
_PREPROCESSED = {
    "@": "conditional lines are not supported: keep only those that apply, without the @",
    "~": "repeated lines (~SEQ) are not supported: write them out",
    "include": "include is not supported: import that file separately",
}
_DEFINITIONS_MAX = 20
"""Maximum depth of definitions that refer to others."""


@dataclass
class Statement:
    """One statement of keepalived.conf, with its nested block.

    :ivar line: its line number.
    :ivar words: its name and arguments.
    :ivar block: the statements in its braces.
    """

    line: int
    words: list[str]
    block: list[Statement] = field(default_factory=list)

    @property
    def name(self) -> str:
        return self.words[0]

    @property
    def value(self) -> str:
        """The first argument, or an empty string."""
        return self.words[1] if len(self.words) > 1 else ""


def read_statements(text: str, imported: ImportedServices) -> list[Statement]:
    """Parse keepalived.conf into statements; note unsupported directives in ``imported``."""
    blocks: list[list[Statement]] = [[]]
    for number, line in _lines(text, imported):
        fresh = True
        for quoted, brace, plain, _ in _TOKEN.findall(line):
            if brace == "{":
                if blocks[-1]:
                    blocks.append(blocks[-1][-1].block)
                fresh = True
            elif brace:
                if len(blocks) > 1:
                    blocks.pop()
                fresh = True
            elif plain or quoted:
                if fresh:
                    blocks[-1].append(Statement(number, []))
                blocks[-1][-1].words.append(plain or quoted)
                fresh = False
    return blocks[0]


def _lines(text: str, imported: ImportedServices) -> Iterator[tuple[int, str]]:
    """Yield the lines with definitions expanded."""
    values: dict[str, str] = {}
    continued = False
    for number, line in enumerate(text.splitlines(), 1):
        definition = _DEFINITION.match(line)
        if continued or (definition and line.endswith("\\")):
            if not continued:
                imported.note(number, "multi-line definitions are not supported")
            continued = line.endswith("\\")
        elif definition:
            values[definition[1]] = definition[2].strip()
        else:
            first = (line.split() or [""])[0]
            what = _PREPROCESSED.get(first) or _PREPROCESSED.get(first[:1])
            if what:
                imported.note(number, what)
            else:
                yield number, _filled(line, values)


def _filled(line: str, values: dict[str, str]) -> str:
    for _ in range(_DEFINITIONS_MAX):
        after = _USE.sub(lambda match: values.get(match[1] or match[2], match[0]), line)
        if after == line:
            break
        line = after
    return line


CHECK_FIELDS = {
    "delay_loop": "interval",
    "connect_timeout": "timeout",
    "retry": "retries",
    "virtualhost": "host",
}
"""Check settings that may also appear on a virtual or real server."""

_DEFAULTS: Fields = {"interval": 60, "timeout": 5, "retries": 1}
"""keepalived's defaults; ood's intervals are shorter."""
_RETRIES = {"DNS_CHECK": 3, "MISC_CHECK": 0}
_QUERY_TYPES = {"A": 1, "NS": 2, "CNAME": 5, "SOA": 6, "MX": 15, "TXT": 16, "AAAA": 28}


def parse_number(text: str | int) -> float | int:
    """Parse a number; return 0 for invalid text, leaving errors to the service's validation."""
    try:
        value = float(text)
        return int(value) if value == int(value) else value
    except (ValueError, OverflowError):
        return 0


def check_field_value(statement: Statement) -> str | float:
    """Return the value of a keepalived health check setting: a host name or a number."""
    return statement.value if statement.name == "virtualhost" else parse_number(statement.value)


def read_check(checker: Statement, inherited: Fields, imported: ImportedServices) -> Fields | None:
    """Convert a keepalived checker, such as HTTP_GET, to a health check; None if unsupported.

    :param inherited: health check fields set by the enclosing virtual and real server.
    :param imported: collects notes about ignored lines.
    """
    read = CHECKERS[checker.name]
    if read is None:
        imported.note(checker.line, f"{checker.name} ignored: not supported")
        return None
    check = {**_DEFAULTS, **inherited}
    if checker.name in _RETRIES and "retries" not in inherited:
        check["retries"] = _RETRIES[checker.name]
    rest = []
    for one in checker.block:
        if one.name in CHECK_FIELDS:
            check[CHECK_FIELDS[one.name]] = check_field_value(one)
        elif one.name == "connect_port":
            check["port"] = parse_number(one.value)
        else:
            rest.append(one)
    host = check.pop("host", "")
    try:
        found = read(checker, rest, imported)
    except ValueError as error:
        imported.note(checker.line, f"{checker.name} ignored: {error}")
        return None
    if host and found["type"] in {"http", "https"}:
        found = {"host": host, **found}
    for one in rest:
        imported.note(one.line, f"{one.name} of {checker.name} ignored")
    return {**check, **found}


def _pop(rest: list[Statement], name: str) -> Statement | None:
    """Remove and return the first statement with this name."""
    found = next((one for one in rest if one.name == name), None)
    if found is not None:
        rest.remove(found)
    return found


def _http(checker: Statement, rest: list[Statement], imported: ImportedServices) -> Fields:
    """Convert HTTP_GET or SSL_GET; only the first URL is supported."""
    _pop(rest, "enable_sni")
    check: Fields = {"type": "https" if checker.name == "SSL_GET" else "http", "status": [200, 299]}
    url = _pop(rest, "url")
    for one in url.block if url else ():
        if one.name == "path":
            check["path"] = one.value
        elif one.name == "virtualhost":
            check["host"] = one.value
        elif one.name == "status_code":
            lowest, _, highest = one.value.partition("-")
            check["status"] = [parse_number(lowest), parse_number(highest or lowest)]
            if one.words[2:]:
                text = f"only {one.value} of status_code is used: a check can have one range"
                imported.note(one.line, text)
        else:
            imported.note(one.line, f"{one.name} ignored: only the status is checked")
    return check


def _tcp(_checker: Statement, _rest: list[Statement], _imported: ImportedServices) -> Fields:
    return {"type": "tcp"}


def _smtp(_checker: Statement, rest: list[Statement], _imported: ImportedServices) -> Fields:
    """Convert SMTP_CHECK to a wait for the greeting, which is as good as an answer to HELO."""
    _pop(rest, "helo_name")
    return {"type": "tcp", "expect": "220 "}


def _dns(_checker: Statement, rest: list[Statement], _imported: ImportedServices) -> Fields:
    """Convert DNS_CHECK to a UDP query whose answer must repeat the question."""
    kind, name = _pop(rest, "type"), _pop(rest, "name")
    labels = name.value.split(".") if name else []
    question = b"".join(bytes([len(label)]) + label.encode() for label in labels if label)
    question += b"\0" + _QUERY_TYPES.get(kind.value if kind else "SOA", 6).to_bytes(2, "big")
    question += b"\0\1"
    head = b"\0\1\1\0\0\1\0\0\0\0\0\0"  # ID 1, recursion desired, one question
    return {"type": "udp", "send": _escaped(head + question), "expect": _escaped(question)}


def _udp(_checker: Statement, rest: list[Statement], imported: ImportedServices) -> Fields:
    payload, reply = _pop(rest, "payload"), _pop(rest, "require_reply")
    if reply is None:
        if payload is not None:
            text = "payload ignored: it has no effect without require_reply"
            imported.note(payload.line, text)
        return {"type": "udp"}
    check: Fields = {"type": "udp", "send": _escaped(_hex(payload) if payload else b"\0")}
    if any("x" in word.lower() for word in reply.words[1:]):
        imported.note(
            reply.line, "any reply is accepted: wildcards in require_reply are not supported"
        )
    elif reply.words[1:]:
        check["expect"] = _escaped(_hex(reply))
    return check


def _hex(statement: Statement) -> bytes:
    """Decode keepalived's hexadecimal words; a single digit is a byte."""
    pairs = (word[at : at + 2] for word in statement.words[1:] for at in range(0, len(word), 2))
    return bytes(int(pair, 16) for pair in pairs)


def _escaped(data: bytes) -> str:
    return "".join(f"\\x{byte:02x}" for byte in data)


def _script(_checker: Statement, rest: list[Statement], _imported: ImportedServices) -> Fields:
    """Convert MISC_CHECK; exit status 0 means alive, as in ood."""
    path, timeout = _pop(rest, "misc_path"), _pop(rest, "misc_timeout")
    check: Fields = {"type": "script", "script": shlex.split(path.value) if path else []}
    if timeout is not None:
        check["timeout"] = parse_number(timeout.value)
    return check


CheckParser = Callable[[Statement, list[Statement], ImportedServices], Fields]
CHECKERS: dict[str, CheckParser | None] = {
    "HTTP_GET": _http,
    "SSL_GET": _http,
    "TCP_CHECK": _tcp,
    "SMTP_CHECK": _smtp,
    "DNS_CHECK": _dns,
    "UDP_CHECK": _udp,
    "MISC_CHECK": _script,
    "PING_CHECK": None,
    "BFD_CHECK": None,
    "FILE_CHECK": None,
}
"""Parsers by checker; None for unsupported ones."""


_FORWARDERS = {"NAT": "m", "DR": "g", "TUN": "i"}
_METHODS = frozenset({"lb_kind", "lvs_method"})
_FLAGS = {
    "ops": "one-packet",
    **{name: name for name in ("sh-port", "sh-fallback", "mh-port", "mh-fallback")},
}
_TEXTS = {
    "lb_algo": "scheduler",
    "lvs_sched": "scheduler",
    "persistence_granularity": "netmask",
}
_NUMBERS = {"weight": "weight", "uthreshold": "upper_threshold", "lthreshold": "lower_threshold"}
_PERSISTENCE_SECONDS = 360
"""keepalived's value for ``persistence_timeout`` without an argument."""
_RANGE = re.compile(r"(\d+\.\d+\.\d+\.)(\d{1,3})-(\d{1,3})")
_IGNORED_BLOCKS = {
    "global_defs": "ood has its own settings",
    "vrrp_instance": "VRRP is not imported; keep keepalived for that",
    "vrrp_sync_group": "VRRP is not imported; keep keepalived for that",
}


def read_keepalived(text: str) -> ImportedServices:
    """Parse keepalived.conf into balancer services, noting lines that can't be imported."""
    imported = ImportedServices()
    statements = read_statements(text, imported)
    groups = {one.value: one.block for one in statements if one.name == "virtual_server_group"}
    for one in statements:
        if one.name == "virtual_server":
            _add_service(one, groups, imported)
        elif one.name != "virtual_server_group":
            why = _IGNORED_BLOCKS.get(one.name, "not supported")
            imported.note(one.line, f"{one.name} ignored: {why}")
    return imported


def _add_service(
    statement: Statement, groups: dict[str, list[Statement]], imported: ImportedServices
) -> None:
    """Add a virtual server, once for each of its addresses."""
    service = VirtualServerParser(imported).read(statement)
    if service is None:
        return
    entries = [Statement(statement.line, statement.words[1:])]
    if statement.value == "group":
        entries = groups.get(" ".join(statement.words[2:]), [])
        if not entries:
            imported.note(statement.line, "this virtual_server_group does not exist")
    for entry in entries:
        try:
            found = list(_addresses(entry.words))
        except ValueError as error:
            imported.note(entry.line, f"skipped: {error}")
            continue
        for where in found:
            port = where.get("port", 0)
            servers = [{**one, "port": one["port"] or port} for one in service["servers"]]
            imported.add(entry.line, {**service, **where, "servers": servers})


def _addresses(words: list[str]) -> Iterator[Fields]:
    """Yield a service's addresses: a single one, those of a range, or a firewall mark."""
    if len(words) < 2:
        raise ValueError("a service needs a port; for all ports use a firewall mark")
    if words[0] == "fwmark":
        host = "::" if "inet6" in words else "0.0.0.0"  # noqa: S104 - the family, not an address
        yield {"type": "fwmark", "mark": int(words[1]), "host": host}
        return
    match = _RANGE.fullmatch(words[0])
    hosts = [words[0]]
    if match:
        hosts = [f"{match[1]}{last}" for last in range(int(match[2]), int(match[3]) + 1)]
    for host in hosts:
        yield {"host": host, "port": int(words[1])}


class VirtualServerParser:
    """Converts a ``virtual_server`` block of keepalived.conf to a balancer service.

    The block's settings are the defaults of its real servers.

    :param imported: collects notes about ignored lines.
    """

    def __init__(self, imported: ImportedServices) -> None:
        self._imported = imported
        self._service: Fields = {"type": "tcp", "servers": []}
        self._forwarder = "m"
        self._check: Fields = {}
        self._checks: list[tuple[int, Fields | None]] = []

    def read(self, statement: Statement) -> Fields | None:
        """Return the service without its address; None if ood doesn't support it."""
        for one in statement.block:
            if one.name == "protocol" and one.words[1:] not in (["TCP"], ["UDP"]):
                self._imported.note(one.line, "skipped: only TCP and UDP are supported")
                return None
        for one in statement.block:
            if one.name != "real_server" and not self._setting(one):
                self._imported.note(one.line, f"{one.name} ignored: not supported")
        for one in statement.block:
            if one.name == "real_server":
                self._server(one)
        self._choose_check()
        return self._service

    def _setting(self, one: Statement) -> bool:
        """Apply a setting; return whether it is known."""
        if one.name in _TEXTS:
            self._service[_TEXTS[one.name]] = one.value
        elif one.name == "protocol":
            self._service["type"] = one.value.lower()
        elif one.name == "persistence_timeout":
            self._service["persistence"] = int(parse_number(one.value or _PERSISTENCE_SECONDS))
        elif one.name in _FLAGS:
            self._service.setdefault("flags", []).append(_FLAGS[one.name])
        elif one.name in _METHODS:
            self._forwarder = self._method(one)
        else:
            return _check_setting(one, self._check)
        return True

    def _method(self, one: Statement) -> str:
        if one.words[2:] not in ([], ["type", "ipip"]):
            self._imported.note(one.line, "only tunnels of type ipip are supported")
        return _FORWARDERS.get(one.value, "m")

    def _server(self, statement: Statement) -> None:
        """Add a real server, and record its check."""
        port = int(parse_number((statement.words[2:] or ["0"])[0]))
        server: Fields = {"host": statement.value, "port": port, "forwarder": self._forwarder}
        inherited, checks = dict(self._check), []
        for one in statement.block:
            if one.name in _NUMBERS and not one.value:
                self._imported.note(one.line, f"{one.name} ignored: it has no number")
            elif one.name in _NUMBERS:
                server[_NUMBERS[one.name]] = int(parse_number(one.value))
            elif one.name in _METHODS:
                server["forwarder"] = self._method(one)
            elif one.name in CHECKERS:
                checks.append(one)
            elif not _check_setting(one, inherited):
                self._imported.note(one.line, f"{one.name} ignored: not supported")
        self._service["servers"].append(server)
        for one in checks[1:]:
            self._imported.note(one.line, f"{one.name} ignored: a service can have only one check")
        check = read_check(checks[0], inherited, self._imported) if checks else None
        self._checks.append((checks[0].line if checks else statement.line, check))

    def _choose_check(self) -> None:
        """Use the first server's check for all of them."""
        found = [check for _, check in self._checks if check is not None]
        if not found:
            return
        self._service["check"] = found[0]
        for line, check in self._checks:
            if check is None:
                self._imported.note(
                    line, "this server gets the same check as the others of its service"
                )
            elif check != found[0]:
                text = "check ignored: all servers of a service use that of the first"
                self._imported.note(line, text)


def _check_setting(one: Statement, check: Fields) -> bool:
    """Apply a setting that is valid at every level; return whether it is one."""
    if one.name == "inhibit_on_failure":
        check["on_failure"] = "remove" if one.value in {"false", "no", "off"} else "quiesce"
    elif one.name in CHECK_FIELDS:
        check[CHECK_FIELDS[one.name]] = check_field_value(one)
    else:
        return False
    return True
