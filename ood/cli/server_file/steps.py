"""Carries out a plan with the requests that the other commands send."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from ood.cli.connection import responses, routes
from ood.cli.data.database import add_database
from ood.cli.data.rollback import run_rollback
from ood.cli.deploying.deploy import run_deployment
from ood.cli.server_file.lifecycle import REBUILD, RESTART, START, STOP, pending_action
from ood.cli.session import CommandContext
from ood.cli.settings.config import show_warnings
from ood.cli.side_effects import asking_about_losses
from ood.errors import ConflictError, OodError
from ood.model.deployment.prebuilt import new_artifact_remedy
from ood.model.deployment.release import OWN_DIRECTORY
from ood.model.remarks import about_app
from ood.model.schema.conditions import as_complete
from ood.model.server_file import (
    ADD_DATABASE,
    CONFIGURE,
    CREATE,
    DEPLOY,
    LOOSEN,
    OPENING,
    PUBLISH,
    RELEASE,
    ROLL_BACK,
    SERVICES,
    ServerPlan,
    ServerStep,
)

_REQUESTS = {START: routes.start_app, STOP: routes.stop_app, RESTART: routes.restart_app}


class StepRunner:
    """Runs the steps of a plan. After an error it skips that app, and goes on with the others.

    :ivar errors: by app; the server's own has an empty name.
    """

    def __init__(self, session: CommandContext) -> None:
        self._session, self._ask = session, session.client.ask
        self.errors: dict[str, OodError] = {}
        self._with_new_database: set[str] = set()

    async def run(self, plan: ServerPlan) -> None:
        self._with_new_database.clear()
        deployed = {step.app for step in plan.steps if step.action == DEPLOY}
        for step in plan.steps:
            if step.action not in OPENING and step.app not in self.errors:
                with self._recording(step.app):
                    await self._run_step(step, deploys_later=step.app in deployed)
        for app, running in plan.running.items():
            if app not in self.errors:
                with self._recording(app):
                    await self._activate(app, running=running)
        for step in plan.steps:
            if step.action in OPENING and step.app not in self.errors:
                with self._recording(step.app):
                    await self._run_step(step, deploys_later=False)

    @contextmanager
    def _recording(self, app: str) -> Iterator[None]:
        try:
            yield
        except OodError as error:
            self.errors[app] = error

    async def _run_step(self, step: ServerStep, *, deploys_later: bool) -> None:
        session, app, body = self._session, step.app, step.body
        if step.action == CREATE and "source" in body:
            self._announce(app, step.action)
            await run_deployment(session, routes.init_app_from(app), body)
        elif step.action == CREATE:
            show_warnings(session.output, await self._ask(routes.init_app(), {"name": app, **body}))
        elif step.action in {CONFIGURE, LOOSEN} and app:
            changed = await self._ask(routes.change_app(app), as_complete(body))
            show_warnings(session.output, changed)
        elif step.action == CONFIGURE:
            show_warnings(session.output, await self._ask(routes.change_settings(), body))
        elif step.action == ADD_DATABASE:
            added = await add_database(session, app, body, silent=session.output.json)
            if added.get("needsRelease") and not deploys_later:
                await self._rebuild(app)
            elif not deploys_later:
                self._with_new_database.add(app)
        elif step.action == PUBLISH:
            await self._ask(routes.publish_app(app), {})
        elif step.action == DEPLOY:
            await self._deploy(step)
        elif step.action == ROLL_BACK:
            await self._roll_back(step)
        else:
            await self._ask(routes.set_services(), body[SERVICES])

    async def _roll_back(self, step: ServerStep) -> None:
        present = (await self._ask(routes.get_app_config(step.app))).get("release")
        if (present or OWN_DIRECTORY) != step.body[RELEASE]:  # a component follows its parent
            self._announce(step.app, step.action)
            attempt = partial(run_rollback, self._session, step.app, step.body)
            self._report(await asking_about_losses(self._session, attempt))

    async def _rebuild(self, app: str) -> None:
        await self._deploy(ServerStep(app, REBUILD, {"repeat": True}))

    async def _deploy(self, step: ServerStep) -> None:
        self._announce(step.app, step.action)
        try:
            done = await run_deployment(self._session, routes.deploy_app(step.app), step.body)
        except OodError:
            if step.undo:
                await self._undo(step)
            raise
        self._report(done.finished()["app"])

    async def _undo(self, step: ServerStep) -> None:
        try:
            await self._ask(routes.change_app(step.app), step.undo)
        except OodError as error:  # the deployment's error matters more
            keys = ", ".join(step.undo)
            self._session.output.remark(f"{step.app} keeps its new {keys}: {error.message}")

    async def _activate(self, app: str, *, running: bool) -> None:
        status = await self._ask(routes.get_app(app))
        if app in self._with_new_database and status["workers"]:
            status["pendingRestart"] = True  # its variables may be the same placeholders as before
        action = pending_action(status, running=running)
        if action == REBUILD:
            releases = (await self._ask(routes.list_releases(app)))["releases"]
            if any(release["current"] and release.get("prebuilt") for release in releases):
                reason = f"a build-time variable has changed, but {app} was deployed prebuilt"
                raise ConflictError(reason, new_artifact_remedy(app))
            await self._rebuild(app)
            action = pending_action(await self._ask(routes.get_app(app)), running=running)
        if action in _REQUESTS:
            self._announce(app, action)
            self._report(await self._ask(_REQUESTS[action](app)))

    def _announce(self, app: str, action: str) -> None:
        if not self._session.output.json:
            self._session.output.say(f"{app}: {action}")
            self._session.output.flush()

    def _report(self, status: responses.AppStatus) -> None:
        for text in status["trouble"]:
            self._session.output.remark(about_app(status, text))
