"""Connects the sources to the list of problems."""

from __future__ import annotations

from ood.composition.assembly import Parts
from ood.composition.watching import Watching
from ood.control.apps.statuses import UNSAVED
from ood.problems import known
from ood.problems.apps import AppTroubles
from ood.proxy.ipc.state import COMMON


def add_sources(parts: Parts, watching: Watching) -> None:
    """Add every source. Of an app's symptoms, the one of the earliest source is shown."""
    _add_known(parts)
    parts.records.problems.add("the notifications", parts.notifier.troubles)
    for name, source in watching.sources.items():
        parts.records.problems.add(name, source)


def _add_known(parts: Parts) -> None:
    """Add the sources for what other parts already know."""
    problems, store, machines = parts.records.problems, parts.store, parts.controller.machines

    def common() -> list[str]:
        return list(
            dict.fromkeys(filter(None, (machines.fault, *parts.network.edges.trouble(COMMON))))
        )

    def is_mine(name: str) -> bool:
        app = store.document.apps.get(name)
        return app is not None and app.running and machines.leads(app)

    def elsewhere(name: str) -> list[str]:
        return [UNSAVED, *common(), *parts.state.sites.trouble(name)]

    def has_database(name: str) -> bool:
        return name in store.document.apps and bool(parts.runtime.databases.of(name))

    def unusable() -> dict[str, str]:
        tls, balancer = parts.base.listening.api_tls_fault, parts.network.balancer.fault
        return {"apiTls": tls, "balancerEngine": balancer}

    apps = AppTroubles(store, parts.controller, elsewhere, problems, parts.state.masking.masked)
    parts.events.subscribe(apps.follow)
    problems.add("the apps", apps)
    problems.add("the service", lambda: known.for_all_apps(common()))
    problems.add("the configuration", lambda: known.unsaved(store, problems.lasting()))
    problems.add(
        "the sites' data", lambda: known.data(store.document.apps, parts.state.sites.trouble)
    )
    problems.add("the apps' settings", lambda: known.time_zones(store.document.apps, is_mine))
    problems.add("the service's settings", lambda: known.unusable_settings(unusable()))
    problems.add("the backups", lambda: known.backups(parts.backups.status(), has_database))
    problems.add("the balancer", lambda: known.balancer(parts.network.balancer.down()))
    certificates = known.Certificates(
        problems.clock,
        parts.network.certificates.loaded,
        is_mine,
        web_domain=lambda: store.document.settings.web_domain,
    )
    problems.add("the certificates", certificates)
