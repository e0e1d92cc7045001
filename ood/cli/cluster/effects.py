"""Names the machines of a cluster on which a command has not taken effect."""

from __future__ import annotations

import json

from ood.cli.session import CommandContext
from ood.errors import OodError

ANSWER_SECONDS = 60.0
"""Far longer than the service waits for the other machines."""
APPS_MAX = 5
"""Number of apps to ask about one by one; beyond it, one request covers all apps."""


async def report_effects(session: CommandContext) -> None:
    """Write a line for each such machine to stderr, and make the exit status say so."""
    paths = sorted(session.client.effects)
    if len(paths) > APPS_MAX:
        paths = [paths[0].partition("?")[0]]
    missed = []
    try:
        with session.waiting("waiting for the other machines"):
            for path in paths:
                answer = await session.client.ask("GET", path, timeout=ANSWER_SECONDS, prefix="")
                missed += [entry for entry in answer["notInEffect"] if entry not in missed]
    except OodError as error:
        missed.append({"machine": "", "reason": error.message})
    if not missed:
        return
    session.invocation.is_incomplete = True
    session.output.flush()
    if session.output.json:
        session.output.err.write(json.dumps({"notInEffect": missed}) + "\n")
        return
    for entry in missed:
        lead = f"Not in effect on {entry['machine']}" if entry["machine"] else "Not confirmed"
        session.output.remark(f"{lead}: {entry['reason']}")
