"""Assembles app statuses from all subsystems."""

from __future__ import annotations

import os
from collections.abc import Iterator
from itertools import chain
from shlex import quote

import msgspec

from ood import actions
from ood.common.background import deferred
from ood.common.clock import to_rfc3339
from ood.control.databases.readiness import ReadinessChecker
from ood.control.dependencies import Dependencies
from ood.control.machines import Machines
from ood.control.records.interrupted_rotation import interrupted_rotation_findings
from ood.control.records.versions import schedule_findings
from ood.errors import Remedy
from ood.model.access.auth_servers import auth_server_findings
from ood.model.access.summary import describe_access
from ood.model.app_mail import mail_steps, with_mail
from ood.model.death import DeathList, DeathReport
from ood.model.deployment.previews import preview_expiry
from ood.model.document import App, Document
from ood.model.http.ports import HTTPS_PORT
from ood.model.monitoring.conditions import DOWN
from ood.model.monitoring.findings import Finding, app_advice, app_fault
from ood.model.remarks import NOT_READY
from ood.model.schema import changed_settings
from ood.model.security.findings import SecurityFinding
from ood.model.status import AppCertificate, AppStatus
from ood.model.values.hostnames import unicode_names
from ood.notify.core.secrets import mask_excerpt
from ood.recipes.revisions import new_recipe_advice
from ood.recipes.shipped import catalog_name
from ood.system.command import depends_on
from ood.traffic.traffic import access_format

UNSAVED = (
    "the disk is full, so the stopped state can't be saved; the app will start again when ood "
    "restarts"
)
"""Message for an app that was stopped while the disk was full."""


class AppStatuses:
    """Builds apps' full statuses from their workers, certificates, caches and problems."""

    def __init__(self, deps: Dependencies, machines: Machines, readiness: ReadinessChecker) -> None:
        self._deps = deps
        self._store = deps.store
        self._machines = machines
        self._readiness = readiness
        self._described: tuple[Document, dict[str, str]] = (self._store.document, {})

    def all(self) -> Iterator[AppStatus]:
        """Yield the state of all apps, each read when it is needed."""
        for name in sorted(self._store.document.apps):
            if name in self._store.document.apps:  # it may have been deleted meanwhile
                yield self.of(name)

    def of(self, name: str) -> AppStatus:
        status = self._deps.apps.find(name).status()
        app = self._store.document.app(name)
        certificate, node = self._deps.certificates.app_certificate(name), app.node_choice
        placed = self._deps.releases.placed(name, app) if app.cache else app
        update = self._deps.records.versions.status(name)
        rebuild = self._deps.records.rebuilds.of(name)
        is_package = (app.source or "").startswith("npm:")
        condition = self._deps.problems.condition(name)
        is_in_service = app.running and app.maintenance is None and status.job is None
        unsaved = (
            (app_fault(UNSAVED, code="unsaved"),)
            if self._store.unsaved and not status.running
            else ()
        )
        return msgspec.structs.replace(
            status,
            certificate=certificate,
            standby=self._machines.standby(name),
            maintenance=app.maintenance is not None,
            private=app.private,
            access=self._access(name),
            has_access_log=access_format(name, self._store.document) != "off",
            unicode_hosts=unicode_names(app.hosts(name)),
            recipe=catalog_name(app),
            cache=self._deps.proxy.caches.status(name) if app.cache else None,
            urls=(*self._secure_urls(app, certificate), *status.urls),
            parts=self._store.document.components(name),
            node=self._deps.nodes.number(app.node_version()) if app.is_program else "",
            update=update,
            version=status.version or (update.current if update and is_package else ""),
            clone_of=app.clone_of or "",
            preview_of=app.preview_of or "",
            preview_branch=app.preview_branch,
            preview_expires=to_rfc3339(preview_expiry(self._store.document, app))
            if app.preview_of
            else "",
            findings=tuple(self._security_findings(name)),
            problems=self._deps.problems.listed_for(name),
            condition=condition if is_in_service or condition == DOWN else None,
            remarks=(*status.remarks, *self._readiness.steps.of(name)),
        ).with_findings(
            *unsaved,
            *_missing_parent_warning(self._store.document, name),
            *auth_server_findings(self._store.document, name),
            *self._unisolated(name),
            *self._machines.trouble(name),
            *self._deps.proxy.trouble(name),
            *self._deps.snapshots.trouble(name),
            *(
                [app_fault(f"it runs on {node}", code="node_lacking")]
                if node is not None and node.lacking
                else []
            ),
            *schedule_findings(name, app, update),
            *([rebuild.advice] if rebuild else []),
            *self._deps.records.variables.advice(name),
            *mail_steps(name, with_mail(app, self._store.document.settings)),
            *new_recipe_advice(name, app),
            *nextjs_cache_advice(name, placed),
        )

    def _access(self, name: str) -> str:
        """Describe an app's access once for each document: statuses are read every second."""
        document = self._store.document
        if self._described[0] is not document:
            self._described = (document, {})
        known = self._described[1]
        if name not in known:
            known[name] = describe_access(document.app(name), document.protectors(name))
        return known[name]

    def _security_findings(self, name: str) -> Iterator[SecurityFinding]:
        security = self._deps.security
        yield from security.audits.findings(name)
        yield from security.intrusions.findings(name)
        yield from interrupted_rotation_findings(security.secrets, name)

    def _unisolated(self, name: str) -> Iterator[Finding]:
        if self._deps.databases.misplaced(name):
            others = "production" if self._store.document.app(name).clone_of else "clones"
            yield app_fault(
                f"it is not isolated from {others} until its database has moved to another server",
                Remedy("if this lasts, see", actions.show("log", name)),
                code="database_not_isolated",
            )

    def listed(self, name: str | None) -> list[AppStatus]:
        if name is None:
            return list(self.all())
        self._store.document.app(name)
        return [self.of(name)]

    def after_command(self, name: str) -> AppStatus:
        """Return an app's state, with the servers that a command didn't reach."""
        return self.of(name).with_findings(*self._machines.unreached(name))

    def deaths(self, name: str) -> DeathList:
        self._store.document.app(name)
        return self._deps.apps.find(name).deaths()

    @deferred
    async def diagnose(self, name: str) -> DeathList:
        deaths = self.deaths(name)
        secrets = self._deps.security.masker.secrets(name)
        masked = tuple(_masked(death, secrets) for death in deaths.deaths)
        found = await self._readiness.check_with_components(name)
        needs = [str(finding) for finding in found if finding.kind == NOT_READY]
        symptoms = () if needs else found
        last = {} if needs else await self._readiness.last_errors(name)
        return msgspec.structs.replace(
            deaths,
            deaths=masked,
            needs=tuple(needs),
            symptoms=tuple(chain(*last.values(), map(str, symptoms))),
            last_errors=tuple(last.get(name, ())),
        )

    def _secure_urls(self, app: App, certificate: AppCertificate | None) -> list[str]:
        """Return the HTTPS addresses with certificates that browsers trust."""
        settings = changed_settings(self._store.document.settings, self._deps.overrides)
        _, port = settings.ports(root=os.geteuid() == 0)
        if certificate is None or not port or settings.is_behind_web_server:
            return []
        suffix = "" if port == HTTPS_PORT else f":{port}"
        hosts = [host for host in certificate.names if not host.startswith("*")]
        return [f"https://{host}{suffix}" for host in hosts if host not in app.redirects]


def _masked(death: DeathReport, secrets: set[str]) -> DeathReport:
    error, *log = (mask_excerpt(line, secrets) for line in (death.error, *death.log))
    return msgspec.structs.replace(death, error=error, log=tuple(log))


def _missing_parent_warning(document: Document, name: str) -> Iterator[Finding]:
    parent = document.missing_parent(name)
    if parent and document.apps[name].serves_http:
        yield app_fault(
            f"it refuses visitors because it is a component of {parent}, which doesn't exist; "
            "restore or create that app, or unset partOf",
            code="parent_missing",
        )


def nextjs_cache_advice(name: str, app: App) -> tuple[Finding, ...]:
    """Return a warning if ood's cache keeps pages that Next.js may invalidate.

    :param app: the settings, with ``cwd`` resolved to the current release.
    """
    if not app.cache or not app.is_program or not depends_on(app.cwd, "next"):
        return ()
    text = "the cache keeps Next.js pages for up to a year, even after revalidatePath"
    remedy = Remedy("to clear it after such a change", f"ood cache clear {quote(name)}")
    return (app_advice(text, remedy, code="nextjs_cache"),)
