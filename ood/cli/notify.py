"""``ood notify``: the targets of notifications, and a test of them."""

from __future__ import annotations

import json

import click

from ood.cli.root import command
from ood.cli.session import CommandContext, Invocation
from ood.errors import OodError


@command(
    "notify",
    "ood notify",
    "ood notify --test",
    'ood config --set notify \'[{"webhook": "https://hooks.example/T0/B0/secret"}]\'',
    'ood config --set notify \'[{"command": ["/opt/page"], "events": ["errored"]}]\'',
)
@click.option("--test", is_flag=True, help="Send a test message to every target.")
def notify(invocation: Invocation, test: bool) -> None:
    """Show which programs and webhooks are notified of events, or test them."""
    invocation.run(_test if test else _show)


async def _show(session: CommandContext) -> None:
    targets = (await session.client.ask("GET", "/settings"))["notify"]
    if session.output.json:
        session.output.value({"targets": targets})
        return
    if not targets:
        session.output.advise("No notifications are configured. Examples: ood help notify")
    for target in targets:
        session.output.say(json.dumps(target))


async def _test(session: CommandContext) -> None:
    with session.waiting("sending test messages"):
        results = (await session.client.ask("POST", "/notify/test"))["results"]
    lines = (f"{one['target']}: {one['error'] or 'sent'}" for one in results)
    session.output.result({"results": results}, *lines)
    failed = [one for one in results if one["error"]]
    if not results:
        raise OodError("no notifications are configured", "examples: ood help notify")
    if failed:
        what = f"{len(failed)} of {len(results)} test messages failed"
        raise OodError(what, "see: ood notify")
