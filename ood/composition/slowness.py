"""Creates the monitor that explains why apps are slow."""

from __future__ import annotations

from twisted.internet.threads import deferToThread

from ood.composition.assembly import Subsystems
from ood.diagnostics.queries.observer import QueryObserver
from ood.diagnostics.slowness.monitor import SlownessMonitor
from ood.diagnostics.slowness.profiles import Profiles
from ood.diagnostics.slowness.tracing import AppTracer


def make_slowness_monitor(subsystems: Subsystems, profiles: Profiles) -> SlownessMonitor:
    clock, databases = subsystems.clock, subsystems.runtime.databases

    def engines_by_port(app: str) -> dict[int, str]:
        logins = (login for login in databases.of(app) if login.port)
        return {login.port: databases.engine_of(login).title for login in logins}

    queries = QueryObserver(clock, databases)
    return SlownessMonitor(
        clock,
        subsystems.store,
        subsystems.records.routes,
        AppTracer(clock, subsystems.runtime.monitor, profiles, queries, engines_by_port),
        working=subsystems.is_working,
        masked=subsystems.state.masker.masked,
        in_thread=deferToThread,
    )
