"""Reports the machines of a cluster on which a command has not taken effect."""

from __future__ import annotations

import json

from ood.api.types import EFFECT_APPS_MAX
from ood.cli.connection import responses
from ood.cli.connection.client import ApiClient
from ood.cli.connection.requests import Request
from ood.cli.console.output import Output
from ood.cli.console.progress import ProgressLine
from ood.errors import OodError

ANSWER_SECONDS = 60.0
"""Far longer than the service waits for the other machines."""


async def report_unapplied_changes(client: ApiClient, output: Output) -> bool:
    """Wait for the cluster to apply this command's changes, and warn of members that don't.

    :return: whether a warning was printed.
    """
    paths = sorted(client.effects)
    if len(paths) > EFFECT_APPS_MAX:
        paths = [paths[0].partition("?")[0]]
    missed: list[responses.EffectNotInEffect] = []
    try:
        with ProgressLine(output.err, client.clock, "waiting for the other servers"):
            for path in paths:
                request: Request[responses.Effect] = Request("GET", path, prefix="")
                answer = await client.ask(request, timeout=ANSWER_SECONDS)
                missed += [entry for entry in answer["notInEffect"] if entry not in missed]
    except OodError as error:
        missed.append({"machine": "", "reason": error.message})
    if not missed:
        return False
    output.flush()
    if output.json:
        output.err.write(json.dumps({"notInEffect": missed}) + "\n")
        return True
    for entry in missed:
        lead = f"Not in effect on {entry['machine']}" if entry["machine"] else "Not confirmed"
        output.remark(f"{lead}: {entry['reason']}")
    return True
