"""The target of an update that leaves the app in its checkout."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, fields
from functools import partial

from msgspec.structs import replace

from ood import actions
from ood.actions import Steps
from ood.checkouts.build import CheckoutBuild, used_packages
from ood.checkouts.changes import CommitChanges
from ood.checkouts.journal import open_tree
from ood.common.background import run_shielded
from ood.control.deploying.checkout_switch import CheckoutSwitcher
from ood.control.deploying.existing_app import ExistingAppTarget
from ood.control.deploying.pipeline import Pipeline
from ood.control.deploying.progress import DeploymentProgress
from ood.control.deploying.risks import BUILD, DataRisk
from ood.control.settings.checks import check_files
from ood.deploy.core.releases import remote_url
from ood.detect.building.facts import DIRECTORY, OTHER_PACKAGES
from ood.errors import ConflictError, Remedy
from ood.model.deployment.release import REPLACING, SWITCHING, DeployOrder, Release
from ood.model.deployment.verification import Verification
from ood.model.document import App
from ood.model.plan import PLAN_SETTINGS
from ood.snapshots.loss_detection.detector import LossWatch
from ood.system.git import Upstream


class CheckoutSource:
    """Turns the next commit of a checkout, and its local files, into a release's source.

    :ivar app: the settings to build with.
    """

    def __init__(self, switcher: CheckoutSwitcher, name: str, app: App) -> None:
        self.switcher, self._name, self._repository = switcher, name, switcher.repository
        self._directory = os.path.relpath(app.cwd, app.own_directory)
        self.app = replace(app, directory="" if self._directory == "." else self._directory)

    @asynccontextmanager
    async def exported(
        self, order: DeployOrder, progress: DeploymentProgress
    ) -> AsyncIterator[DeployOrder]:
        """Yield the order that builds the next commit."""
        await self.switcher.clean_up()
        try:
            progress.step(f"fetching into {self._repository.top}")
            yield await self.switcher.run(partial(self._export, order))
        finally:
            await run_shielded(self.switcher.clean_up())

    def _export(self, order: DeployOrder) -> DeployOrder:
        repository, head = self._repository, self._repository.head().name
        commit, upstream = head, repository.upstream()
        if not (order.repeat or order.security):
            self._check_order(order, upstream)
            commit = self._next_commit(head, upstream) if upstream else head
        repository.begin_work()
        repository.export(commit)
        with open_tree(repository) as tree:
            CommitChanges(repository, commit).check(tree, self.switcher.again)
        repository.add_history(commit)
        others = (top or "." for top in used_packages(repository, commit))
        return replace(
            order,
            if_new=order.if_new and commit == head,
            answers={
                **order.answers,
                DIRECTORY: self._directory,
                OTHER_PACKAGES: "\n".join(others),
            },
        )

    def _check_order(self, order: DeployOrder, upstream: Upstream | None) -> None:
        """Refuse to deploy anything but what the checkout follows."""
        name, app, top = self._name, self.app, self._repository.top
        url, branch = (remote_url(upstream.url), upstream.branch) if upstream else ("", "")
        if order.prebuilt or order.script:
            raise ConflictError(
                f"{name} is built from its checkout {top}, so it takes no finished build "
                "(--prebuilt) or other script (--script)",
                Remedy("change its files or settings yourself, then", actions.restart(name)),
            )
        if remote_url(order.source or url) in {url, app.cwd} and order.ref in {None, branch}:
            return
        follow = actions.configure(name, {"source": url or None, "ref": branch if url else None})
        steps = (follow, actions.update(name))
        is_stored = (order.source, order.ref) == (app.source, app.ref)
        raise ConflictError(
            f"{name} is updated in {top}, which follows "
            + (f"{branch} of {url}" if url else "no branch"),
            (
                Remedy("to deploy that", steps if is_stored else steps[1:]),
                Remedy("for another branch or repository, first switch to it there with git"),
            ),
        )

    def _next_commit(self, head: str, upstream: Upstream) -> str:
        repository = self._repository
        latest = repository.fetch(upstream)
        for newer, older in ((latest, head), (head, latest)):
            if repository.includes(newer, older):
                return newer
        pull = repository.command(
            "pull", "--rebase", "--autostash", upstream.remote, upstream.branch
        )
        raise ConflictError(
            f"{repository.top} has commits that {upstream.remote}/{upstream.branch} lacks",
            Remedy("put them on top of the new ones", actions.sequence(pull, self.switcher.again)),
        )

    async def add_local_files(self, release: Release) -> None:
        self.build = self._build_of(release)
        await self.switcher.run(self.build.add_local_files)

    async def add_submodules(self, release: Release) -> None:
        await self.switcher.run(self._build_of(release).add_submodules)

    def _build_of(self, release: Release) -> CheckoutBuild:
        directory = self.switcher.files.directory(self._name, release.name)
        return CheckoutBuild(self._repository, directory, self.switcher.account)


@dataclass(kw_only=True)
class CheckoutTarget(ExistingAppTarget):
    """An update that changes the checkout's files, but neither settings nor where data is."""

    source: CheckoutSource

    async def add_local_files(self, release: Release) -> None:
        await self.source.add_local_files(release)

    def following(self, release: Release) -> App:
        return replace(self.app, release=release.name)

    async def validate(self, release: Release) -> None:
        check_files(self.deps.releases.placed(self.name, self.following(release)))

    async def compare(self, release: Release, *, is_built: bool) -> None:
        if is_built and (ignored := sorted(release.config.keys() - {*PLAN_SETTINGS})):
            self.progress.note(
                f"warning: an app in its checkout doesn't take {', '.join(ignored)} from "
                f"{release.config_file}; use ood config"
            )

    @asynccontextmanager
    async def migrating(self, stage: str, risk: DataRisk) -> AsyncIterator[LossWatch]:
        async with ExistingAppTarget.migrating(self, stage, risk) as watch:
            if stage == BUILD:
                await self.source.switcher.run(self.source.build.link_databases)
            yield watch

    @asynccontextmanager
    async def data_attached(self, _release: Release, /) -> AsyncIterator[None]:
        await self.source.switcher.run(self.source.build.link_data)
        yield

    async def verify_and_switch(self, release: Release, verification: Verification) -> None:
        for text in release.notes:
            self.progress.note(text)
        step = REPLACING if self.app.running else SWITCHING
        with self.progress.following_restart(self.deps.events, self.name, step):
            await self.source.switcher.switch(
                release, self.source.build, verification, self.progress.note
            )
        await self.gate.conclude("a deployment")


async def update_checkout(usual: ExistingAppTarget, retry: Steps) -> None:
    """Run the deployment that ``usual`` describes, but in the app's checkout."""
    switcher = CheckoutSwitcher(usual.deps, usual.machines, usual.name, retry)
    source = CheckoutSource(switcher, usual.name, usual.app)
    async with source.exported(usual.order, usual.progress) as order:
        values = {each.name: getattr(usual, each.name) for each in fields(usual)}
        target = CheckoutTarget(**values | {"app": source.app, "order": order}, source=source)
        await Pipeline(usual.deps.releases, target, usual.progress).run()
