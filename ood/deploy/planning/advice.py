"""Tells the administrator how to change an entry of the plan."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from msgspec.structs import replace

from ood import actions
from ood.deploy.core.commanderrors import FailureKind, failure_kind
from ood.deploy.planning.situation import Situation
from ood.errors import ReleaseError, Remedy
from ood.model.apps.requirements import PACKAGES_KEY
from ood.model.deployment.command_line import deployment_command
from ood.model.plan import YOUR_SETTING, PlanEntry
from ood.model.remedies import INIT, REPEAT_INIT, setting_remedy
from ood.system.requirements import configured_names, unmet_requirement


def how_to_set(situation: Situation, purpose: str, key: str, value: str) -> Remedy:
    """Return advice on changing a setting after a failed deployment."""
    return setting_remedy(
        purpose, situation.name, key, value, INIT if situation.is_first else "deploy"
    )


@contextmanager
def explain_unmet_requirement(situation: Situation) -> Iterator[None]:
    """If the block fails for lack of a program or extension, say how to provide that."""
    try:
        yield
    except ReleaseError as error:
        if found := unmet_requirement(situation.app, error.log):
            value = found.value(configured_names(situation.app, found.key))
            remedy = how_to_set(situation, found.purpose, found.key, value)
            # A build may have survived the lack of a program, and failed for another reason.
            error.set_remedies(remedy, *(error.remedies if found.key == PACKAGES_KEY else ()))
        raise


@contextmanager
def suggest_database(situation: Situation, missing: Sequence[str]) -> Iterator[None]:
    """If a new app's build lacks a variable or a connection, first offer the databases it needs."""
    try:
        yield
    except ReleaseError as error:
        signs = (FailureKind.UNSET_VARIABLE, FailureKind.NO_CONNECTION)
        if missing and situation.is_first and failure_kind(error) in signs:
            command = actions.init(database=",".join(missing))
            error.set_remedies(Remedy("to create the app's database", command), *error.remedies)
        raise


@contextmanager
def suggest_prebuilt(situation: Situation) -> Iterator[None]:
    """If the block fails to build a source that came with a build's output, offer to use that."""
    try:
        yield
    except ReleaseError as error:
        facts = situation.facts.build
        if facts.has_output:
            order = replace(situation.order, prebuilt=True, build=False, fresh=False)
            command = deployment_command(situation.name, situation.app, order)
            remedy = Remedy(
                "if it is already built, deploy it as it is",
                f"{REPEAT_INIT} --prebuilt" if situation.is_first else command,
            )
            if facts.has_sources:  # the output may be an old one
                error.add_remedies(remedy)
            else:
                error.set_remedies(remedy, *error.remedies)
        raise


@contextmanager
def explain_command_origin(step: PlanEntry) -> Iterator[None]:
    """If the block fails, add where its command came from and how to override it."""
    try:
        yield
    except ReleaseError as error:
        is_own = step.evidence.startswith(YOUR_SETTING)
        origin = f"the {step.kind} command from {'your settings' if is_own else step.evidence}"
        error.with_details(f"this was {origin}; you can set another (--set {step.setting} COMMAND)")
        raise
