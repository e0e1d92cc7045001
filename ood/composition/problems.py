"""Connects the sources to the list of problems."""

from __future__ import annotations

from ood.composition.parts import Parts
from ood.composition.watching import Watching
from ood.control.apps.statuses import UNSAVED
from ood.problems import known
from ood.problems.apps import AppTroubles
from ood.proxy.ipc.state import COMMON


def add_sources(parts: Parts, watching: Watching) -> None:
    """Add every source. Of an app's symptoms, the one of the earliest source is shown."""
    _add_known(parts)
    parts.problems.add("the notifications", parts.notifier.troubles)
    for name, source in watching.sources.items():
        parts.problems.add(name, source)


def _add_known(parts: Parts) -> None:
    """Add the sources for what other parts already know."""
    problems, store, machines = parts.problems, parts.store, parts.controller.machines

    def common() -> list[str]:
        return list(dict.fromkeys(filter(None, (machines.fault, *parts.edges.trouble(COMMON)))))

    def is_mine(name: str) -> bool:
        app = store.document.apps.get(name)
        return app is not None and app.running and machines.leads(app)

    def elsewhere(name: str) -> list[str]:
        return [UNSAVED, *common(), *parts.sites.trouble(name)]

    def has_database(name: str) -> bool:
        return name in store.document.apps and bool(parts.databases.of(name))

    apps = AppTroubles(store, parts.controller, elsewhere, problems, parts.masking.masked)
    parts.events.subscribe(apps.follow)
    problems.add("the apps", apps)
    problems.add("the service", lambda: known.for_all_apps(common()))
    problems.add("the configuration", lambda: known.unsaved(store, problems.lasting()))
    problems.add("the sites' data", lambda: known.data(store.document.apps, parts.sites.trouble))
    problems.add("the backups", lambda: known.backups(parts.backups.status(), has_database))
    problems.add("the balancer", lambda: known.balancer(parts.balancer.down()))
    certificates = known.Certificates(
        problems.clock,
        parts.certificates.loaded,
        is_mine,
        web_domain=lambda: store.document.settings.web_domain,
    )
    problems.add("the certificates", certificates)
