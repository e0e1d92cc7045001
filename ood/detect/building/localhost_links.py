"""Finds the hard-coded links to localhost that a server gives its visitors."""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import islice

from ood.detect.building.backends import CALLS_MAX, LOCAL_URL, server_ports
from ood.detect.core.project import Project
from ood.detect.source.index import index_of
from ood.detect.source.scopes import assigned_value, uses_of
from ood.detect.source.syntax import Node

EXPRESSIONS_MAX = 50
"""Expressions to follow for one link; it reaches a mail within a dozen."""
_ABOUT_STAGE = re.compile(r"(?i)env\b|dev(?!ice)|prod(?!uct(?!ion))|local|debug|config")
_SENDS_MAIL = re.compile(r"(?i)send\w*mail|mail\w*\.send")
_TEMPLATES = frozenset({"template_string", "template_substitution"})


def local_links(server: Project, *, has_frontend: bool) -> Iterator[str]:
    """Yield the places of the localhost URLs that reach a mail, or a redirect to the front end."""
    for string in islice(index_of(server, nested=False).strings(LOCAL_URL), CALLS_MAX):
        ports = {int(port) for port, _ in LOCAL_URL.findall(string.template())}
        texts = [*islice(_texts_with(string), EXPRESSIONS_MAX)] if ports else []
        redirects = has_frontend and any(map(_is_redirect, texts))
        if any(map(_is_mail, texts)) or (redirects and ports.isdisjoint(server_ports(server))):
            yield string.place


def _texts_with(string: Node) -> Iterator[Node]:
    """Yield the expressions in a string's file that contain it, whatever the app's settings."""
    found = [string]
    for node in found:
        parent = node.parent
        if parent is None or any(_ABOUT_STAGE.search(test.text) for test, _ in node.conditions()):
            continue
        yield node
        if parent.type in _TEMPLATES or parent.operator == "+":
            found.append(parent)
        elif parent.type == "variable_declarator" and (name := parent.field("name")):
            uses = uses_of(name)
            found += () if any(map(assigned_value, uses)) else uses


def _is_mail(text: Node) -> bool:
    if call := text.passed_to:
        return bool(_SENDS_MAIL.search(call.dotted))
    objects = (node.entries for node in islice(text.ancestors(), 2))
    return any("subject" in one and text in (one.get("text"), one.get("html")) for one in objects)


def _is_redirect(text: Node) -> bool:
    return text.passed_to is not None and text.passed_to.name == "redirect"
