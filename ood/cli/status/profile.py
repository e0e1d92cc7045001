"""``ood profile``."""

from __future__ import annotations

import click

from ood.cli.connection import responses, routes
from ood.cli.console.output import Output
from ood.cli.files import save_file
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext
from ood.cli.status.diagnoses import format_location
from ood.common.clock import wall_time
from ood.model.monitoring.profiles import PROFILE_SECONDS, PROFILE_SECONDS_MAX

IDLE_SHARE = 0.02
"""A worker that is busy for less of the time has too few samples to rank its functions."""


@command("profile", "ood profile shop", "ood profile shop --seconds 30 -o shop.cpuprofile")
@click.argument("app", type=APP)
@click.option(
    "--seconds",
    type=click.IntRange(1, PROFILE_SECONDS_MAX),
    default=PROFILE_SECONDS,
    metavar="N",
    help=f"How long to record (default: {PROFILE_SECONDS}).",
)
@click.option(
    "-o", "--output", "file", metavar="FILE", help="File to write (default: APP-TIME.cpuprofile)."
)
async def profile_command(
    session: CommandContext, app: str, seconds: int, file: str | None
) -> None:
    """Record where an app's busiest worker spends its CPU time, and save the profile.

    Chrome's DevTools and VS Code open the file. The worker pauses for about a quarter of a
    second per 100 MB of heap. See: ood help diagnostics
    """
    path = file or f"{app}-{wall_time().astimezone():%Y%m%d-%H%M%S}.cpuprofile"
    with session.waiting(f"profiling {app} for {seconds} s"):
        recorded = await session.client.ask(routes.record_profile(app), {"seconds": seconds})
    if not session.output.json:
        _show(session.output, app, recorded["profile"])
    save_file(path, recorded["cpuprofile"])
    session.output.result({**recorded["profile"], "file": path}, f"Saved it as {path}.")


def _show(output: Output, app: str, profile: responses.CpuProfile) -> None:
    busy = profile["busyMs"] / max(profile["seconds"] * 1000, 1)
    output.sentence(
        f"Process {profile['pid']} of {app} was busy for {busy:.0%} of {profile['seconds']:.0f} s."
    )
    if busy < IDLE_SHARE:
        output.sentence("Profile it again while it handles the slow requests.")
        return
    rows = [
        (
            f"{function['ms'] / profile['busyMs']:.0%}",
            function["location"]["function"] or "(anonymous)",
            format_location(function["location"]),
            function["callee"],
        )
        for function in profile["functions"]
        if round(100 * function["ms"] / profile["busyMs"])
    ]
    output.table(("cpu", "function", "location", "mostly in"), rows, ("cpu",))
