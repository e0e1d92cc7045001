"""The subsystems of the service with which releases are made."""

from __future__ import annotations

from collections.abc import (
    Callable,
    Mapping,
)
from dataclasses import dataclass

from msgspec import structs

from ood.common.background import InThread
from ood.deploy.nodes.versions import NodeVersions
from ood.deploy.releases.files import ReleaseFiles
from ood.detect.analyzer.service import Analyzer
from ood.interfaces.data import IDatabases
from ood.model.app_mail import mail_placeholders, with_mail
from ood.model.deployment.public_url import PublicUrl, public_url
from ood.model.deployment.release import resolve_app
from ood.model.document import App, Settings
from ood.model.values.placeholders import with_logins
from ood.system.command import NodeRuntime


@dataclass(frozen=True, kw_only=True)
class BuildDependencies:
    """The subsystems that every stage of a deployment may use."""

    files: ReleaseFiles
    analyzer: Analyzer
    runtime: NodeRuntime
    nodes: NodeVersions | None
    databases: IDatabases | None
    in_thread: InThread
    url: PublicUrl = public_url
    apps: Callable[[], Mapping[str, App]] = dict
    settings: Callable[[], Settings] = Settings

    def resolve_env(self, name: str, app: App, env: Mapping[str, str]) -> Mapping[str, str]:
        """Replace the placeholders in ``env`` as for a worker, and leave removed variables out."""
        filled = resolve_app(
            str(self.files.apps), name, structs.replace(app, env=env), self.url
        ).env
        own = {key: filled[key] for key in env if not app.is_removed(f"env.{key}")}
        if self.databases is None:
            return own
        mail = mail_placeholders(with_mail(app, self.settings()))
        return with_logins(own, {**self.databases.placeholders(name), **mail})
