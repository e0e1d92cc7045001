"""Translates the redirects, rewrites and headers of Netlify and Vercel into settings.

There, the first matching rule wins, and an existing file beats most rules. In ood, the longest path
wins, and rules beat files. A rule that would therefore act differently is reported instead.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, NamedTuple
from urllib.parse import unquote

from ood.detect.core.project import Project
from ood.detect.hosting.facts import Restriction, Unsupported
from ood.detect.hosting.published import ORIGIN, without_origin
from ood.errors import InvalidError
from ood.model.http.rules import GONE
from ood.model.http.urlpath import parse_pattern
from ood.model.schema import APP_KEYS, parse_value
from ood.model.values.kinds import LIST_LENGTH_MAX

REWRITE, NOT_FOUND = 200, 404
EVERYTHING = "/*"
_PATTERN = re.compile(r"[/=]:[A-Za-z]|:splat|[()|^]|\$\d")
"""A placeholder or regular expression."""
_EXTENSIONS = re.compile(r"/?(?:\*\*/)?\*\.\(?([\w|]+)\)?")
_OWN_SCRIPT = re.compile(r"""<script\b[^>]*\ssrc=["']?(?!\w*:?//)[\w./]""", re.IGNORECASE)
_HOME = frozenset({"/", "/index.html"})


class HostRedirect(NamedTuple):
    """A redirect or rewrite, whose paths have ``*`` for the rest of a path.

    :ivar is_forced: whether it also applies where a file exists.
    :ivar conditions: what else it depends on, such as ``cookie`` or ``language``.
    :ivar is_translatable: false if it only counts for what it may restrict.
    """

    source: str
    target: str
    status: int
    file: str
    is_forced: bool = False
    conditions: frozenset[str] = frozenset()
    is_translatable: bool = True


class HostHeader(NamedTuple):
    """A response header for the paths that match ``source``."""

    source: str
    name: str
    value: str
    file: str


HostRule = HostRedirect | HostHeader | Unsupported | Restriction


def tables_in(value: object) -> list[Mapping[str, Any]]:
    """Return the objects in a list from a configuration file."""
    return [each for each in value if isinstance(each, dict)] if isinstance(value, list) else []


class RuleTranslator:
    """Collects the settings for another host's rules, which are added in their order.

    :param published: a static site's files; None for a server.
    :ivar files: those that each setting comes from.
    :ivar redirects: all redirects and rewrites, each with whether the settings do the same.
    """

    def __init__(self, published: Project | None) -> None:
        self._published = published
        self._earlier: list[HostRedirect] = []
        self._exemptions: list[str] = []
        self.redirects: dict[HostRedirect, bool] = {}
        self.restrictions: list[Restriction] = []
        self.settings: dict[str, Any] = {}
        self.files: dict[str, set[str]] = {}
        self.unsupported: list[Unsupported] = []

    def add(self, rule: HostRule) -> None:
        if isinstance(rule, Unsupported):
            self.unsupported.append(rule)
        elif isinstance(rule, Restriction):
            self.restrictions.append(rule)
        else:
            try:
                if isinstance(rule, HostHeader):
                    self._add_header(rule)
                else:
                    self._translate(rule)
            except (ValueError, InvalidError):
                self.unsupported.append(Unsupported("rule", rule.source, rule.file))

    def _translate(self, rule: HostRedirect) -> None:
        if self._is_fallback(rule):
            rule = rule._replace(is_forced=False)
        self.redirects.setdefault(rule, False)
        if not rule.is_translatable:
            return
        if rule.source == rule.target and not rule.conditions:
            self._exemptions.append(rule.source)
        parsed = rule._replace(source=parse_pattern(rule.source))
        self._add_redirect(parsed)
        self.redirects[rule] = self._earlier[-1:] == [parsed] or self.redirects[rule]

    def _is_fallback(self, rule: HostRedirect) -> bool:
        """Whether a rule serves a single-page application, which it would break if forced."""
        if not _serves_home(rule) or self._exemptions:
            return False
        page = self._published.text("index.html") if self._published else ""
        return not page or _OWN_SCRIPT.search(page) is not None

    def add_slash_variants(self) -> None:
        """Let paths match with and without a final slash, as far as the settings have room."""
        targets = {re.split("[?#]", without_origin(rule.target))[0] for rule in self._earlier}
        for rule in self._earlier:
            other = rule.source[:-1] if rule.source.endswith("/") else f"{rule.source}/"
            if other and other not in targets and "*" not in other and rule.status != GONE:
                with suppress(ValueError, InvalidError):
                    self._set_redirect(rule._replace(source=other))

    def _set(self, key: str, value: Any, file: str) -> None:
        """Set a setting, or add entries to it.

        :raises InvalidError: the setting doesn't accept the value.
        """
        parse_value(APP_KEYS, key, value)
        if isinstance(value, dict):
            value = self.settings.get(key, {}) | value
            if len(value) > LIST_LENGTH_MAX:
                raise ValueError("too many rules")
        self.settings[key] = value
        self.files.setdefault(key, set()).add(file)

    def _add_redirect(self, rule: HostRedirect) -> None:
        source, target = rule.source, rule.target
        if source == target or any(_covers(each.source, source) for each in self._earlier):
            return
        if rule.status == REWRITE and ORIGIN.match(target):
            self.unsupported.append(Unsupported("proxy", source, rule.file))
            return
        if rule.conditions or not target or _PATTERN.search(f"{source} {target}"):
            raise ValueError("it has a condition or placeholder")
        is_default = source == EVERYTHING and "*" not in target and not rule.is_forced
        if is_default and rule.status in {REWRITE, NOT_FOUND}:
            self._add_default_page(rule)
        elif _serves_home(rule) and self._exemptions and self._published:
            self._add_default_page(rule)  # ``hiddenFiles`` has the files that aren't exempt
            self._earlier.append(rule)
        elif rule.status == REWRITE and self._published is None and not _is_alias(rule):
            raise ValueError("its target is a function or file of the other host's layout")
        elif rule.is_forced or not self._may_exist(source):
            self._check_reach(rule)
            self._set_redirect(rule)
            self._earlier.append(rule)
        elif source.endswith(EVERYTHING):
            raise ValueError("it would hide existing files")

    def _check_reach(self, rule: HostRedirect) -> None:
        if rule.is_forced and any(_covers(rule.source, path) for path in self._exemptions):
            raise ValueError("ood would also apply it where an earlier rule serves the files")
        if rule.status == REWRITE:
            return
        if rule.source in {"/", EVERYTHING} and ORIGIN.match(rule.target):
            raise ValueError("it sends the other host's visitors away, perhaps to this server")
        rewrites = (each for each in self._earlier if each.status == REWRITE)
        if any(_covers(rule.source, each.source) for each in rewrites):
            raise ValueError("ood would apply it before an earlier rewrite")

    def _set_redirect(self, rule: HostRedirect) -> None:
        if rule.status == REWRITE:
            self._set("rewrites", {rule.source: rule.target}, rule.file)
        else:
            value = str(GONE) if rule.status == GONE else f"{rule.status} {rule.target}"
            self._set("redirects", {rule.source: value}, rule.file)

    def _add_default_page(self, rule: HostRedirect) -> None:
        if self._published is None or self.settings.keys() & {"fallback", "errorPages"}:
            return
        is_home = rule.target in _HOME  # which a build may yet create
        page = "index.html" if is_home else self._file_at(rule.target)
        if not page:
            raise ValueError("there is no such page")
        if rule.status == REWRITE:
            self._set("fallback", page, rule.file)
        else:
            self._set("errorPages", {"404": page}, rule.file)

    def _file_at(self, path: str) -> str:
        stem = unquote(path).strip("/")
        names = (stem, f"{stem}.html", f"{stem}/index.html".lstrip("/"))
        return next(filter(self._published.has, names), "") if self._published else ""

    def _may_exist(self, source: str) -> bool:
        if not source.endswith(EVERYTHING):
            return bool(self._file_at(source))
        path = source.removesuffix(EVERYTHING)
        return not path or bool(self._file_at(path) or self._names_in(path))

    def _names_in(self, path: str) -> set[str]:
        return {*self._published.names(unquote(path).strip("/"))} if self._published else set()

    def _add_header(self, header: HostHeader) -> None:
        if header.source in {EVERYTHING, "*", "/**"}:
            known = self.settings.get("headers", {})
            self._set("headers", _with_header(known, header), header.file)
            return
        for scope in self._scopes(header.source):
            known = self.settings.get("rules", {}).get(scope, {}).get("headers", {})
            self._set("rules", {scope: {"headers": _with_header(known, header)}}, header.file)

    def _scopes(self, source: str) -> Iterator[str]:
        if extensions := _EXTENSIONS.fullmatch(source):
            yield from (f"*.{name}" for name in extensions[1].lower().split("|"))
        elif source == "/" or _PATTERN.search(source) or self._names_in(source) - {"index.html"}:
            raise ValueError("ood's rule would cover other paths")
        else:
            yield parse_pattern(source).removesuffix(EVERYTHING).rstrip("/")


def _with_header(known: Mapping[str, str], header: HostHeader) -> dict[str, str]:
    name = next((name for name in known if name.lower() == header.name.lower()), header.name)
    return {**known, name: " ".join(header.value.split())}


def _serves_home(rule: HostRedirect) -> bool:
    is_for_all = rule.source == EVERYTHING and not rule.conditions
    return is_for_all and rule.status == REWRITE and rule.target in _HOME


def _is_alias(rule: HostRedirect) -> bool:
    """Whether a rewrite maps paths one to one to other routes of a server."""
    is_route = not re.search(r"\.|^/(?:$|public/|dist/)", rule.target)
    return is_route and ("*" in rule.source) == ("*" in rule.target)


def _covers(pattern: str, source: str) -> bool:
    if pattern.endswith(EVERYTHING):
        return f"{source}/".startswith(pattern[:-1])
    return pattern.rstrip("/") == source.rstrip("/")
