"""Turns a stored plan's remedies to the app that has the release now, as after cloning it."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator, Mapping

from msgspec.structs import replace

from ood.actions import THEN
from ood.errors import Remedy
from ood.model.document import Document
from ood.model.plan import Plan


def addressed_to(plan: Plan, name: str, document: Document) -> Plan:
    """Return a plan whose remedies change the app ``name``, not the app that it was made for."""
    parent = document.app(name).part_of or name
    names = {
        earlier: member
        for member in (parent, *document.components(parent))
        for earlier in _earlier_names(member, document)
    }
    if not names:
        return plan
    findings = (
        replace(finding, remedies=tuple(_renamed(remedy, names) for remedy in finding.remedies))
        for finding in plan.findings
    )
    return replace(plan, findings=tuple(findings))


def _earlier_names(name: str, document: Document) -> Iterator[str]:
    seen = set()
    while name in document.apps and name not in seen:
        seen.add(name)
        app = document.apps[name]
        name = app.clone_of or ""
        yield from filter(None, (*app.former_names, name))


def _renamed(remedy: Remedy, names: Mapping[str, str]) -> Remedy:
    if remedy.actions:
        actions = (
            dataclasses.replace(one, app=names.get(one.app, one.app)) for one in remedy.actions
        )
        return remedy.with_steps(tuple(actions))
    # Only the first such word after the verb is the app: a directory may have the same name.
    app = re.compile(rf"(\bood \S+ (?:\S+ )*?)({'|'.join(map(re.escape, names))})(?!\S)")
    commands = (
        app.sub(lambda found: found[1] + names[found[2]], command, count=1)
        for command in remedy.command.split(THEN)
    )
    return remedy.with_steps(THEN.join(commands))
