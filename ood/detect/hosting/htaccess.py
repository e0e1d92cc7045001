"""Finds what an .htaccess file restricts. A directive that isn't known to be harmless does."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from fnmatch import translate
from typing import NamedTuple

from ood.detect.hosting.mod_rewrite import hidden_by_rewrites, is_same_page
from ood.detect.hosting.published import PublishedFiles, spellings

_HARMLESS = re.compile(
    r"(?:add|remove|expires|index|deflate|brotli|filter|cache|mod_gzip|modpagespeed|php_|suphp"
    r"|passenger|browsermatch|setenv|limit|auth|rewrite|directory|default|check|sec|fcgid)\w*"
    r"|header|requestheader|options|errordocument|fileetag|set(?:handler|(?:in|out)putfilter)"
    r"|forcetype|serversignature|fallbackresource|acceptpathinfo|languagepriority|unsetenv|passenv"
    r"|forcelanguagepriority|multiviewsmatch|enable(?:mmap|sendfile)|xbithack|action|substitute"
    r"|headername|readmename|sslrequiressl|ssloptions|satisfy|order|allow|contentdigest"
)
_WORD = re.compile(r'"((?:\\.|[^"\\])*)"|(\S+)')
_STATUS = re.compile(r"\d{3}|permanent|temp|seeother|gone", re.IGNORECASE)


class Directive(NamedTuple):
    """A line of the file.

    :ivar name: in lower case.
    :ivar files: the expression for the names of the files that it is limited to, if it is.
    """

    name: str
    arguments: Sequence[str]
    files: str

    @property
    def text(self) -> str:
        return " ".join((self.name, *self.arguments)).lower()


def restricted_paths(text: str, directory: str, site: PublishedFiles) -> set[str]:
    """Return the paths that the file in one of a site's directories may restrict."""
    directives, files = [*_parse(text)], site.below(directory)
    scopes = {each.files for each in directives if _refuses(each, directives)}
    if "" in scopes:
        return {directory}
    try:
        hidden = {
            path for scope in scopes for path in files if re.search(scope, posixpath.basename(path))
        }
        hidden.update(*(_redirected(each, files) for each in directives))
        rewrites = [(each.name, each.arguments) for each in directives]
        return site.covering(hidden | hidden_by_rewrites(rewrites, directory, files))
    except (re.error, ValueError):
        return {directory}


def admits_only_some(text: str) -> bool:
    """Whether a file asks for a login or an address, as opposed to refusing everybody or nobody."""
    lines = (each.text for each in _parse(text) if not each.files)
    return any(re.match(r"(?:require|allow from) (?!all\b)", line) for line in lines)


def _parse(text: str) -> Iterator[Directive]:
    """Yield the directives that apply to GET requests."""
    sections: list[Directive] = []
    for line in map(str.strip, re.sub(r"\\\r?\n", " ", text).splitlines()):
        is_section = line.startswith("<")
        words = [a or b for a, b in _WORD.findall(line.strip("<>") if is_section else line)]
        if not words or line.startswith("#"):
            continue
        files = sections[-1].files if sections else ""
        directive = Directive(words[0].lower(), words[1:], files)
        if line.startswith("</"):
            del sections[-1:]
        elif is_section:
            sections.append(directive._replace(files=_file_names(directive)))
        elif not any(map(_excludes_get, sections)):
            yield directive


def _file_names(section: Directive) -> str:
    if section.name not in {"files", "filesmatch"} or not section.arguments:
        return section.files
    is_expression = section.name == "filesmatch" or section.arguments[0] == "~"
    return section.arguments[-1] if is_expression else f"^{translate(section.arguments[0])}"


def _excludes_get(section: Directive) -> bool:
    return section.name == ("limitexcept" if "GET" in section.arguments else "limit")


def _refuses(directive: Directive, others: Sequence[Directive]) -> bool:
    if directive.text.replace(", ", ",") == "order allow,deny":  # it refuses by default
        return ("allow from all", directive.files) not in ((o.text, o.files) for o in others)
    is_known = _HARMLESS.fullmatch(directive.name) or directive.name.startswith("redirect")
    return not (is_known or directive.text == "require all granted")


def _redirected(directive: Directive, files: Sequence[str]) -> set[str]:
    """Return the files that a directive of mod_alias hides."""
    if not directive.name.startswith("redirect"):
        return set()
    words = directive.arguments
    source, target, *_ = (*(words[1:] if words and _STATUS.fullmatch(words[0]) else words), "")
    if directive.name != "redirectmatch":
        source = f"^{re.escape(source.rstrip('/'))}(/.*)?$"
        target = target and f"{target.rstrip('/')}$1"
    matches = ((path, re.search(source, name)) for path in files for name in spellings(path))
    return {path for path, match in matches if match and not is_same_page(target, match, path)}
