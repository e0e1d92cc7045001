"""Reports the steps of a deployment."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.errors import Remedy, mask_credentials
from ood.events.bus import Event, EventBus
from ood.model.deployment.plan_masking import mask_plan
from ood.model.deployment.release import (
    REPLACING,
    STARTING,
    SWITCHING,
    VERIFYING,
    Commit,
    OnStep,
    Step,
)
from ood.model.plan import (
    DATABASE,
    FOR_ADOPTION,
    RELEASE,
    Plan,
    PlanChanges,
    diff_plans,
    merge_plans,
)
from ood.model.plan_findings import MISSING_DATABASE


def component_reporter(name: str, report: OnStep) -> OnStep:
    """Wrap a progress callback so that it prefixes each step with a component's name."""

    def prefixed(step: Step) -> None:
        note = f"{name}: {step.note}" if step.note else ""
        plan = step.plan
        if isinstance(plan, PlanChanges):
            plan = msgspec.structs.replace(plan, part=name)
        report(msgspec.structs.replace(step, step=f"{name}: {step.step}", note=note, plan=plan))

    return prefixed


class DeploymentProgress:
    """Reports the progress of a deployment, with the time since it began."""

    def __init__(self, report: OnStep, clock: IReactorTime) -> None:
        self._report = report
        self._clock = clock
        self._began = clock.seconds()
        self._step = ""
        self._commit: Commit | None = None
        self._is_final = False
        self._is_migrating = False

    def for_component(self, name: str) -> DeploymentProgress:
        """Return a progress reporter for another app, whose steps appear here under its name."""
        return DeploymentProgress(component_reporter(name, self._report), self._clock)

    def forward_step(self, step: Step) -> None:
        """Report a step of an operation that is a part of this one."""
        self._step = step.step
        self._send(step.plan, line=step.line, note=step.note)

    def step(self, step: str, line: str = "") -> None:
        """Report the current step, or a line of a command's output."""
        self._step = step
        self._send(line=line)

    @contextmanager
    def following_restart(self, events: EventBus, name: str, step: str) -> Iterator[None]:
        """Begin a step, and report the progress of an app's restart during the block."""

        def on_event(event: Event) -> None:
            nonlocal step
            if event.kind != "restart" or event.app != name:
                return
            activity = event.data["doing"]
            if step == VERIFYING and event.data["done"]:
                self.step(step := SWITCHING)
            if activity == VERIFYING and step in {STARTING, REPLACING}:
                self.step(step := VERIFYING)
            elif activity:
                self.step(step, activity)

        self.step(step)
        unsubscribe = events.subscribe(on_event)
        try:
            yield
        finally:
            unsubscribe()

    def fetched(self, commit: Commit | None) -> None:
        """Report the commit with the next message."""
        self._commit = commit

    def mark_migrating(self) -> None:
        """Say in all further messages that cancelling would leave changed data."""
        self._is_migrating = True

    def mark_final(self) -> None:
        """Say in all further messages that the deployment can no longer be cancelled."""
        self._is_final = True

    def note(self, text: str | Remedy) -> None:
        """Report something that was detected or done."""
        self._send(note=text)

    def plan(self, new: PlanChanges) -> None:
        if new != PlanChanges():
            self._send(mask_plan(new))

    def _send(
        self,
        plan: PlanChanges | msgspec.UnsetType = msgspec.UNSET,
        *,
        line: str = "",
        note: str | Remedy = "",
    ) -> None:
        elapsed_ms = round((self._clock.seconds() - self._began) * 1000)
        given = note if isinstance(note, Remedy) else Remedy(note)
        remedy = Remedy("", mask_credentials(given.command), given.actions)
        step, line, note = map(mask_credentials, (self._step, line, str(note)))
        commit, self._commit = self._commit or msgspec.UNSET, None
        self._report(
            Step(
                step=step,
                elapsed_ms=elapsed_ms,
                line=line,
                note=note,
                plan=plan,
                commit=commit,
                final=self._is_final or msgspec.UNSET,
                migrating=self._is_migrating or msgspec.UNSET,
                command=remedy.command or msgspec.UNSET,
                actions=remedy.actions or msgspec.UNSET,
            )
        )


class PlanReporter:
    """Reports how a deployment's plan differs from the previous one, without repeats.

    :param known: the plan of the app's current release.
    """

    def __init__(self, progress: DeploymentProgress, known: Plan) -> None:
        self._progress, self._known = progress, known
        self._follows_adoption = _is_of_adoption(known)

    def report_planned(self, plan: Plan) -> None:
        """Report what is new. The build may add entries, so none counts as removed yet."""
        variables = tuple(row for row in plan.variables if row.is_new or not self._known.entries)
        changes = self._changes(plan)
        # The build may settle other findings, but adding a database means building again.
        missing = tuple(each for each in changes.findings if each.kind == MISSING_DATABASE)
        new = PlanChanges(entries=changes.entries, findings=missing, variables=variables)
        self._known = merge_plans(self._known, new)
        self._progress.plan(new)

    def report_final(self, plan: Plan) -> None:
        self._progress.plan(self._changes(plan))

    def _changes(self, plan: Plan) -> PlanChanges:
        """An adoption changes no step, and its plan leaves out migrations and databases."""
        changes = diff_plans(self._known, plan)
        if _is_of_adoption(plan):
            return msgspec.structs.replace(changes, entries=(), removed=())
        unplanned = {RELEASE, DATABASE} if self._follows_adoption else set()
        return msgspec.structs.replace(
            changes,
            entries=tuple(each for each in changes.entries if each.kind not in unplanned),
            removed=tuple(each for each in changes.removed if each.kind not in unplanned),
        )


def _is_of_adoption(plan: Plan) -> bool:
    return any(entry.evidence == FOR_ADOPTION for entry in plan.entries)
