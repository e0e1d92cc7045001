"""``ood private`` and ``ood publish``."""

from __future__ import annotations

import secrets
from dataclasses import dataclass
from shlex import quote

from zope.interface import implementer

from ood.common.background import deferred
from ood.control.apps.configuration import ConfigCommands
from ood.control.apps.statuses import AppStatuses
from ood.control.dependencies import Dependencies, with_app_values
from ood.control.verification.admin_probe import AdminProbe, probe_of, public_probe
from ood.errors import ConflictError, LossyRemedy, Remedy
from ood.interfaces.privacy import IPrivacy
from ood.model.access.privacy import (
    KEY_BYTES,
    LINK_PREFIX,
    PrivateLink,
    cookie_for,
    is_open_to_strangers,
    mounts,
)
from ood.model.access.route_changes import has_public_name
from ood.model.deployment.public_url import PublicUrl
from ood.model.document import App, Document
from ood.model.monitoring.findings import Finding
from ood.model.status import AppStatus
from ood.recipes.shipped import recipe_of, shipped_settings


@implementer(IPrivacy)
@dataclass(frozen=True)
class PrivacyCommands:
    """Makes apps private, hands out their links, and publishes those that are safe."""

    deps: Dependencies
    settings: ConfigCommands
    statuses: AppStatuses
    url_of: PublicUrl

    @deferred
    async def make_private(self, name: str, *, new_link: bool) -> AppStatus:
        await self.settings.change(name, {"private": True})
        if new_link:
            await self.deps.change_app(name, link_key=secrets.token_hex(KEY_BYTES))
        return self.statuses.after_command(name)

    @deferred
    async def link(self, name: str) -> PrivateLink:
        def with_key(document: Document) -> Document:
            if not document.app(name).private:
                remedy = Remedy("to close it to visitors", f"ood private {quote(name)}")
                raise ConflictError(f"{name} is not private, so it has no link", remedy)
            key = document.app(name).link_key or secrets.token_hex(KEY_BYTES)
            return with_app_values(document, name, link_key=key)

        document = self.deps.store.document
        if with_key(document) != document:
            document = await self.deps.store.update(with_key)
        app, front = document.app(name), name
        if not has_public_name(name, app):
            front, _ = next(mounts(document, name, app.setup_path or "/"), (name, ""))
        # An app from npm:NAME has neither the recipe's setup page nor its login.
        probe = probe_of(app) if app.setup_path and _has_login(app) else None
        recipe = recipe_of(app) if app.setup_path else None
        return PrivateLink(
            link=self.url_of(front, document.app(front)) + LINK_PREFIX + app.link_key,
            cookie=cookie_for(app.link_key),
            needs_account=bool(probe and await _succeeds(self.deps, name, probe)),
            own_login=_has_login(app),
            note=recipe.note.replace("{app}", quote(name)) if recipe else "",
        )

    @deferred
    async def publish(self, name: str, *, force: bool) -> AppStatus:
        document = self.deps.store.document
        if document.app(name).private:
            published = with_app_values(document, name, private=False)
            for member in (name, *document.components(name)):
                await self._check(published, member, name, force=force)
            await self.settings.change(name, {"private": None})
        elif parents := document.private_over(name):
            remedy = Remedy("publish that app", f"ood publish {quote(parents[0])}")
            raise ConflictError(f"{name} is private as a component of {parents[0]}", remedy)
        findings = await exposure_findings(self.deps, name)
        return self.statuses.after_command(name).with_findings(*findings)

    async def _check(self, published: Document, name: str, parent: str, *, force: bool) -> None:
        """Raise ConflictError unless an app is safe with the ``published`` settings.

        :param parent: the app to publish; ``name`` is that app or one of its components.
        """
        app, probe = published.app(name), public_probe(published, name)
        link = f"ood private {quote(name)}"
        password = Remedy("protect it with a password first", f"ood password {quote(name)} NAME")
        insist = LossyRemedy("to publish it anyway", f"ood publish {quote(parent)} --force")
        if not _has_login(app):
            if not force and (probe or is_open_to_strangers(published, name, "/")):
                cause = f"{name} stays private: it has no login, so anyone could administer it"
                raise ConflictError(
                    cause, (Remedy("share its link instead", link), password, insist)
                )
        elif probe:
            succeeds = await _succeeds(self.deps, name, probe)
            if succeeds:
                cause = f"{name} stays private: anyone could still administer it"
                set_up = Remedy("create your account or turn on its login; for the link", link)
                error = ConflictError(cause, (set_up, password))
                raise error.with_details(f"checked with {probe}")
            if succeeds is None and not force:
                cause = f"{name} stays private: it didn't answer {probe}, so it may not be set up"
                again = f"ood start {quote(name)} && ood publish {quote(parent)}"
                raise ConflictError(cause, (Remedy("start or wake it first", again), insist))


async def exposure_findings(deps: Dependencies, name: str) -> list[Finding]:
    """Return the problem that strangers can administer an app, if they can."""
    probe = public_probe(deps.store.document, name)
    return [probe.finding(name)] if probe and await _succeeds(deps, name, probe) else []


async def _succeeds(deps: Dependencies, name: str, probe: AdminProbe) -> bool | None:
    app, connect = deps.store.document.app(name), deps.apps.find(name).connect
    return await probe.succeeds(deps.first_start.visitor(name, app, connect))


def _has_login(app: App) -> bool:
    """An app without a probe of its own is described by ood's recipe for its package."""
    return app.own_login and bool(app.admin_probe or shipped_settings(app).get("ownLogin", True))
