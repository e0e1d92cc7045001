"""Suggests how to run the declared commands that are no part of an app's deployment."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from itertools import chain, count

from ood import actions
from ood.deploy.planning.build import config_command
from ood.deploy.planning.situation import Situation
from ood.detect.building.facts import (
    SCRIPT,
    DeclaredProcess,
)
from ood.detect.schema.facts import RELEASE_COMMAND
from ood.model.apps.tasks import (
    NAME_LENGTH_MAX,
    TASKS_MAX,
    component_to_task_command,
    derive_task_name,
)
from ood.model.apps.types import CRON, TASK_NOUNS, WORKER
from ood.model.document import App, to_plain
from ood.model.plan_findings import TASK_WITH_SECRET, PlanFinding, plan_advice, plan_step
from ood.model.secrecy.settings import secrets_in
from ood.model.secrecy.values import Form


def suggest_unused_commands(situation: Situation) -> Iterator[PlanFinding]:
    """Yield findings for commands that the project declares but ood doesn't run."""
    facts, own = situation.facts.build, situation.app.script or situation.order.answers.get(SCRIPT)
    if all(process.script != own for process in facts.processes):
        yield from _tasks(situation)
    if facts.postdeploy and RELEASE_COMMAND not in situation.commands:
        yield plan_advice(
            "postdeploy",
            f'"{facts.postdeploy}" isn\'t run.',
            config_command(situation, RELEASE_COMMAND, facts.postdeploy),
            done_by=[RELEASE_COMMAND],
            evidence=posixpath.join(facts.directory, 'app.json, "postdeploy"'),
        )


def _tasks(situation: Situation) -> Iterator[PlanFinding]:
    """Offer the declared cron jobs and background workers that the app lacks."""
    app, facts = situation.app, situation.facts.build
    if not app.has_workers or facts.expected.site is not None:
        return
    present = {*app.background_workers.values(), *(job.command for job in app.cron_jobs.values())}
    taken = {*app.cron_jobs, *app.background_workers}
    for process in facts.processes[:TASKS_MAX]:
        stem, kind = (
            derive_task_name(process.name or process.command),
            CRON if process.schedule else WORKER,
        )
        if process.command in present or (kind == WORKER and stem in app.background_workers):
            continue
        if _is_requested(process, app):
            continue
        numbered = (f"{stem[: NAME_LENGTH_MAX - 4]}-{number}" for number in count(2))
        name = next(name for name in chain([stem], numbered) if name not in taken)
        taken.add(name)
        declared = f"http://localhost{process.path}" if process.path else process.command
        yield plan_step(
            TASK_WITH_SECRET if secrets_in(RELEASE_COMMAND, declared, Form.KEY) else "missing_task",
            f"The {TASK_NOUNS[kind]} {name} doesn't run until you add it.",
            actions.add_task(
                situation.name, name, process.command, process.schedule, process.timezone
            ),
            subject=name,
            done_by=[f"{'cronJobs' if kind == CRON else 'backgroundWorkers'}.{name}"],
            evidence=process.evidence,
        )


def _is_requested(process: DeclaredProcess, app: App) -> bool:
    """Whether one of the app's jobs requests a Vercel job's path on its schedule, in any way."""
    if not process.path:
        return False
    mention = re.compile(re.escape(process.path) + r"""(?:['"\s]|$)""")
    jobs = app.cron_jobs.values()
    return any(job.schedule == process.schedule and mention.search(job.command) for job in jobs)


def component_data_warning(situation: Situation) -> PlanFinding | None:
    """Warn that a job or worker deployed as a component lacks its main app's data."""
    settings = {"script": situation.order.answers.get(SCRIPT), **to_plain(situation.app)}
    command = component_to_task_command(situation.name, settings)
    text = f"As a separate app, it lacks the database and files of {situation.app.part_of}."
    return plan_advice("component_lacks_data", text, command, warning=True) if command else None
