"""The settings for an app's cron jobs and background workers."""

from collections.abc import Mapping
from typing import Annotated

from ood.model.apps.tasks import BACKGROUND_WORKERS, CRON_JOBS, CronJob
from ood.model.apps.types import LONG_RUNNING
from ood.model.settings.http import HttpSettings
from ood.model.settings.key import Group, Holds, Key, Needs
from ood.model.values import kinds


class TaskSettings(HttpSettings, frozen=True, kw_only=True):
    """An app's settings for cron jobs and background workers."""

    cron_jobs: Annotated[
        Mapping[str, CronJob],
        Key(
            CRON_JOBS,
            "Cron jobs, by name: shell commands that run on a schedule in the app's environment. "
            "Add one with ood cron add.",
            fields={"command": Holds.COMMAND, "schedule": Holds.NAMES, "timezone": Holds.NAMES},
            types=LONG_RUNNING,
            needs=Needs.NOTHING,
            for_developers=True,
            group=Group.JOBS,
        ),
    ] = {}
    background_workers: Annotated[
        Mapping[str, str],
        Key(
            BACKGROUND_WORKERS,
            "Background workers, by name: shell commands that are kept running in the app's "
            "environment. Add one with ood worker add.",
            holds=Holds.COMMAND,
            types=LONG_RUNNING,
            needs=Needs.NOTHING,
            for_developers=True,
            group=Group.JOBS,
        ),
    ] = {}
    run_tasks: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether the app's cron jobs and background workers run.",
            needs=Needs.NOTHING,
            group=Group.JOBS,
        ),
    ] = True
