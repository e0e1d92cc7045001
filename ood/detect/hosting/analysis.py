"""Collects the facts from a project's files for other hosts."""

from __future__ import annotations

from itertools import chain

from ood.detect.core.plan import Server
from ood.detect.core.project import Project
from ood.detect.hosting import netlify, services, vercel
from ood.detect.hosting.compose import applied_compose
from ood.detect.hosting.facts import HostingFacts
from ood.detect.hosting.pages import moved_pages
from ood.detect.hosting.rules import HostRedirect, RuleTranslator
from ood.model.http.rules import GONE

PUBLIC = "public"
"""The directory whose files most frameworks publish as they are."""
UNSUPPORTED_MAX = 2_000
"""Unsupported rules to report; a file may have 10,000 redirects, and facts are limited in size."""


def analyse_hosting(project: Project, server: Server | None, root: str | None) -> HostingFacts:
    """Read what a project tells Docker, Netlify and Vercel.

    :param root: a static site's directory; None for other apps.
    """
    rules, service = _rules(project, root), applied_compose(project).app
    dockerfile = moved_pages(project, server)[1] if server else ""
    files = {*chain(*rules.files.values()), dockerfile, service.file if service else ""}
    unsupported = dict.fromkeys((*services.unprovided_services(project), *rules.unsupported))
    by_weight = sorted(unsupported, key=lambda each: each.kind == "rule")
    return HostingFacts(
        files=tuple(sorted(files - {""})),
        settings=rules.settings,
        evidence={key: ", ".join(sorted(names)) for key, names in rules.files.items()},
        volumes=services.missing_volumes(project) if root is None else {},
        pages=dockerfile,
        unsupported=tuple(by_weight[:UNSUPPORTED_MAX]),
    )


def _rules(project: Project, root: str | None) -> RuleTranslator:
    is_static = root is not None
    published = Project(project.files, project.path(PUBLIC if root is None else root))
    rules = RuleTranslator(published if is_static else None)
    # The other hosts don't serve these files, which may have passwords.
    for name in (netlify.FILE, netlify.REDIRECTS, netlify.HEADERS, vercel.FILE):
        if is_static and published.has(name):
            rules.add(HostRedirect(f"/{name}", "", GONE, published.path(name), is_forced=True))
    for rule in chain(
        netlify.find_rules(project, published, is_static=is_static),
        vercel.find_rules(project, is_static=is_static),
    ):
        rules.add(rule)
    rules.add_slash_variants()
    return rules
