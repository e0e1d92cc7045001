"""Suggests how to run the declared commands that are no part of an app's deployment."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from shlex import join

from ood.deploy.planning.build import setting
from ood.deploy.planning.situation import Situation
from ood.detect.building.facts import (
    SCRIPT,
    START_COMMAND,
    Process,
)
from ood.errors import without_logins
from ood.model.plan import (
    Suggestion,
)


def other_commands(situation: Situation, urls: Mapping[str, str]) -> Iterator[Suggestion]:
    """:param urls: by engine, the app's variable with its database's URL; empty if it has none."""
    facts, own = situation.facts.build, situation.app.script or situation.order.answers.get(SCRIPT)
    if all(process.script != own for process in facts.processes):
        yield from (_as_app(situation, process, urls) for process in facts.processes)
    for evidence, command in facts.unused_commands.items():
        key = START_COMMAND if evidence.endswith("Dockerfile") else "releaseCommand"
        if key not in situation.commands:
            text = f'"{command}" isn\'t run.'
            yield Suggestion(text=text, command=setting(situation, key, command), evidence=evidence)


def _as_app(situation: Situation, process: Process, urls: Mapping[str, str]) -> Suggestion:
    other = f"{situation.name}-{process.name}"
    kind = ("--schedule", process.schedule) if process.schedule else ("--worker",)
    start = (
        ("--script", process.script) if process.script else ("-s", START_COMMAND, process.command)
    )
    source = without_logins(situation.order.source or situation.app.cwd)
    init = join(("ood", "init", other, source, *kind, *start))
    commands = (f"{init} --database none", *_sharing(situation, other, urls)) if urls else (init,)
    return Suggestion(
        text=f'The process {process.name} ("{process.command}") is a separate app.',
        command=" && ".join(commands),
        evidence=process.evidence,
    )


def _sharing(situation: Situation, other: str, urls: Mapping[str, str]) -> Iterator[str]:
    """Yield the commands that give ``other`` the app's databases, and show no password."""
    for engine, known in urls.items():
        variable = known or f"SHARED_{engine.upper()}_URL"
        if not known:
            yield setting(situation, f"env.{variable}", f"{{{engine}.url}}")
        url = join(("ood", "run", situation.name, "--", "printenv", variable))
        yield f"{url} | {join(('ood', 'database', 'add', other, '--url', '-'))}"
