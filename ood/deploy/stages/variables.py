"""Gives a release its environment variables and secrets."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping

from ood.deploy.planning.situation import Situation
from ood.deploy.planning.variables import plan_variables
from ood.deploy.releases.dependencies import BuildDependencies
from ood.deploy.releases.steps import StepRunner
from ood.model.secret_values import first_secret_value, new_secret_value
from ood.model.values.placeholders import DATA

MKDIR_SECONDS_MAX = 60.0
"""Enough for a busy disk."""


class VariableStage:
    """The deployment stage that sets environment variables and generates secrets.

    :ivar env: the variables that ood supplies, with placeholders.
    """

    def __init__(self, deps: BuildDependencies, situation: Situation, steps: StepRunner) -> None:
        self._deps, self._situation, self._steps = deps, situation, steps
        self._supply = plan_variables(situation)
        self.plan = self._supply.plan
        self.env: Mapping[str, str] = {}

    async def provision(self) -> None:
        situation, steps, supply = self._situation, self._steps, self._supply
        self.env = {
            **supply.values,
            **{name: first_secret_value(name) for name in supply.generated},
            **{name: new_secret_value(name) for name in supply.lasting},
        }
        for name in supply.lasting:
            steps.notes.add(f"the signing key {name} is now random; logins with an earlier one end")
        used = {entry.name: self.env[entry.name] for entry in self.plan.entries}
        # The build needs these whether ood supplies them or the project's own settings do.
        needed = (
            each.name
            for each in situation.facts.variables.variables
            if each.secret or each.value or each.example
        )
        used |= {
            name: situation.configured[name] for name in needed if name in situation.configured
        }
        resolved = self._deps.resolve_env(situation.name, situation.app, used)
        paths = [
            resolved[entry.name] for entry in self.plan.entries if entry.value.startswith(DATA)
        ]
        if paths and situation.is_first:
            await steps.run(("mkdir", "-p", "--", *map(_directory_of, paths)), MKDIR_SECONDS_MAX)
        steps.context = steps.context.with_variables(resolved)


def _directory_of(path: str) -> str:
    """Return ``path`` if it names a directory, otherwise its parent."""
    return posixpath.dirname(path) if posixpath.splitext(path)[1] else path
