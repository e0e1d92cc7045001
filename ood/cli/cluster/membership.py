"""Adds machines to a cluster, or removes them, while their apps keep running."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from contextlib import suppress
from shlex import quote
from typing import Any

from ood.cli.accounts.user import report_suspended
from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError
from ood.cli.connection.requests import Request
from ood.cli.console.prompts import ask_question, is_interactive, require_confirmation
from ood.cli.session import CommandContext
from ood.errors import OodError, Remedy, UnavailableError
from ood.model.apps.types import PROXY
from ood.model.cluster.addresses import FLOATING
from ood.model.cluster.advice import restore_databases_command
from ood.model.cluster.members import NO_ETCD
from ood.model.cluster.recovery import RECOVER

READY_SECONDS_MAX = 60.0
"""Timeout for the service to restart after joining or leaving: its etcd has to find its peers."""
POLL_SECONDS = 0.2
"""Interval between checks."""
RESTART = "sudo systemctl restart ood"


async def create_cluster(
    session: CommandContext, request: Request[responses.MembershipChange], body: dict[str, Any]
) -> None:
    """Create a single-machine cluster, and show how to add the next machine.

    :param request: the API route, which creates the cluster from scratch or from a backup.
    """
    with session.waiting("creating a cluster"):
        await become_member(session, request, body)
    if not session.output.json:
        session.output.say("Created the cluster. To add another server, run this on it:")
    await show_invitation(session)
    if not session.output.json:
        await _show_local_apps(session)
        report_suspended(session, (await session.client.ask(routes.list_users()))["users"])
        values = body.get("backup", {}).get("values", ())
        floating = [one.removeprefix(FLOATING) for one in values if one.startswith(FLOATING)]
        _show_floating(session, floating, "a server of the old cluster may still have it")


async def _show_local_apps(session: CommandContext) -> None:
    """List the apps that can't run on other machines."""
    apps = (await session.client.ask(routes.list_apps()))["apps"]
    names = [one["name"] for one in apps if not one["release"] and one["type"] != PROXY]
    if names:
        bound = f"{', '.join(names)}: on this server only, where the files are"
        spread = f"ood deploy {quote(names[0])} && ood config -a {quote(names[0])} --unset machines"
        session.output.sentence(f"{bound}. To run an app on all servers", spread)


def _show_floating(session: CommandContext, addresses: Sequence[str], why: str) -> None:
    """Explain how to add a previous cluster's floating IPs to the new cluster."""
    if addresses:
        session.output.sentence(
            f"{', '.join(addresses)}: not assigned to this server, because {why}. To assign it in "
            "the new cluster",
            f"sudo ood cluster address {shlex.join(addresses)}",
        )


async def join_cluster(session: CommandContext, body: dict[str, Any]) -> None:
    """Add this server to the cluster of ``body["host"]``, and print the other members."""
    users = (await session.client.ask(routes.list_users()))["users"]
    with session.waiting(f"joining the cluster of {body['host']}"):
        status = await become_member(session, routes.join_cluster(), body)
    if session.output.json:
        session.output.value(status)
        return
    names = [one["name"] for one in status["machines"] if not one["here"]]
    session.output.say(f"This server is now in a cluster with {', '.join(names)}.")
    if unlimited := [user["name"] for user in users if "apps" not in user]:
        session.output.sentence(
            f"{', '.join(unlimited)}: access to this whole server doesn't extend to the cluster. "
            "To grant it",
            "sudo ood user add NAME --whole-server --keep-password",
        )
    session.output.advise("To see all servers", "ood cluster")


async def show_invitation(session: CommandContext) -> None:
    """Create a single-use token for joining the cluster, and print the command that uses it."""
    invitation = await session.client.ask(routes.invite_machine())
    if session.output.json:
        session.output.value(invitation)
        return
    line = f"sudo ood cluster join {quote(invitation['host'])} --token {quote(invitation['token'])}"
    session.output.say(f"  {line}")
    until = invitation["expires"][:16].replace("T", " ")
    session.output.sentence(
        f"The token is valid for one server, until {until} UTC. Add --witness for a small server "
        "that only votes."
    )


async def leave_cluster(session: CommandContext, *, force: bool) -> None:
    """Remove this server from its cluster, and report the effects on apps and databases.

    :param force: leave even without quorum, and without asking about this server's databases.
    """
    places = await database_machines(session)
    hosted = sorted({app for app, machine in places if not machine})
    lacking = {app: machine for app, machine in places if machine}
    if hosted and not force and is_interactive(session.output):
        await _confirm_taking_databases(session, hosted)
    with session.waiting("leaving the cluster"):
        floating = await floating_addresses(session) if force else []
        elsewhere = await _apps_elsewhere(session) if force else set()
        before = await _status(session)
        await become_standalone(session, force=force)
    held = await local_copies(session)
    apps = (await session.client.ask(routes.list_apps()))["apps"] if elsewhere or lacking else ()
    running = {app["name"] for app in apps if app["running"]}
    stopped = [app["name"] for app in apps if app["name"] in elsewhere]
    if session.output.json:
        session.output.value({"left": True, **({"stopped": stopped} if stopped else {})})
    else:
        if before and (successor := before["successor"]):
            session.output.sentence(
                f"This server is standalone, and starts its apps although {successor} may run "
                "them too."
            )
        elif before and before["removed"]:
            session.output.sentence(
                "This server is standalone and runs its apps with their previous data. Jobs and "
                "apps of type worker stay stopped until you start them. Cron jobs and background "
                "workers are off; to turn them on",
                "ood config -a APP -s runTasks true",
            )
        else:
            rest = "" if held else "; its apps keep running"
            session.output.sentence(f"This server has left the cluster{rest}.")
        if held:
            text = f"{', '.join(held)}: down, but this server has a copy; {RECOVER.text}"
            session.output.sentence(text, RECOVER.command)
        _show_floating(session, floating, "a server of the old cluster may still have it")
        if hosted := [app for app in hosted if app not in held]:
            session.output.sentence(
                f"{', '.join(hosted)}: the database is here, and other servers can no longer "
                "reach it."
            )
        for app, machine in (found for found in lacking.items() if found[0] in running):
            session.output.sentence(
                f"{app} runs without its database, which is on {machine}. Form a cluster with "
                "that server again, or",
                restore_databases_command(app, machine),
            )
        if stopped := [app for app in stopped if app not in held]:
            session.output.sentence(
                f"{', '.join(stopped)}: stopped here, because the data is on other servers. The "
                "apps resume there when those servers join a new cluster with --apps keep."
            )


async def become_standalone(session: CommandContext, *, force: bool) -> None:
    request = routes.leave_cluster().with_query({"force": str(force).lower()})
    answer = await session.client.ask(request)
    await _wait_for_restart(session, answer, lambda status: status is None)


async def local_copies(session: CommandContext) -> dict[str, str]:
    """Return when this server's copy of each app without a leader was last up to date."""
    with suppress(ApiError):  # the service is older
        copies = (await session.client.ask(routes.plan_recovery()))["copies"]
        return {copy["app"]: copy["currentAt"] for copy in copies}
    return {}


async def _status(session: CommandContext) -> responses.ClusterStatus | None:
    with suppress(ApiError):
        return await session.client.ask(routes.get_cluster())
    return None


async def database_machines(session: CommandContext) -> list[tuple[str, str]]:
    """Return ``(app, machine)`` for the existing apps' own databases; ``""`` is this machine."""
    with suppress(ApiError):
        found = (await session.client.ask(routes.list_databases()))["databases"]
        own = (one for one in found if not (one["external"] or one["deleted"]))
        return [(one["app"], one["machine"]) for one in own]
    return []


async def _confirm_taking_databases(session: CommandContext, hosted: Sequence[str]) -> None:
    if staying := sorted({*hosted} & await _apps_elsewhere(session, only=False)):
        lost = f"{', '.join(staying)} would keep running on other servers without the database."
        require_confirmation(session.output, f"{lost} Leave anyway?", "ood cluster leave")


async def _apps_elsewhere(session: CommandContext, *, only: bool = True) -> set[str]:
    """Return the names of the apps that run on other machines, with ``only`` not also here."""
    status = await session.client.ask(routes.list_apps())
    here = {machine["name"] for machine in status.get("machines", ()) if machine["here"]}
    return {
        app["name"]
        for app in status["apps"]
        for machines in [{machine["name"] for machine in app.get("machines", ())}]
        if here and (here.isdisjoint(machines) if only else machines - here)
    }


async def floating_addresses(session: CommandContext) -> list[str]:
    """Return the cluster's floating IPs; none if this machine doesn't know them."""
    with suppress(ApiError):
        answer = await session.client.ask(routes.list_addresses())
        return [one["address"] for one in answer["addresses"]]
    return []


def _is_member(status: responses.ClusterStatus | None) -> bool:
    return status is not None and bool(status["majority"])


async def become_member(
    session: CommandContext, request: Request[responses.MembershipChange], body: dict[str, Any]
) -> responses.ClusterStatus:
    """Make this machine a member, and return the resulting cluster."""
    status = await _wait_for_restart(
        session, await _post_with_prompts(session, request, body), _is_member
    )
    assert status is not None, "it is a member"
    return status


async def _post_with_prompts(
    session: CommandContext, request: Request[responses.MembershipChange], body: dict[str, Any]
) -> responses.MembershipChange:
    """Send a request, retrying after the user answers a question or etcd is installed."""
    while True:
        try:
            return await session.client.ask(request, body)
        except ApiError as error:
            if error.code == NO_ETCD and not session.is_remote:
                from ood.cli.packages import ETCD, install_package

                await install_package(session.output, ETCD, error)
            else:
                body |= ask_question(session.output, error)


async def _wait_for_restart(
    session: CommandContext,
    answer: responses.MembershipChange,
    done: Callable[[responses.ClusterStatus | None], bool],
) -> responses.ClusterStatus | None:
    """Wait until the service has restarted; return the cluster, None if there is none.

    :raises OodError: the wait timed out, or the service must be restarted first.
    """
    if not answer["renewed"]:
        raise UnavailableError(
            "everything is ready, but this ood can't reload itself",
            Remedy("restart it; as a service", RESTART),
        )
    clock = session.client.clock
    deadline = clock.seconds() + READY_SECONDS_MAX
    while True:
        failure: OodError | None = None
        try:
            status = await session.client.ask(routes.get_cluster(), timeout=READY_SECONDS_MAX)
        except OodError as error:
            status, failure = None, None if error.code == "not_found" else error
        if failure is None and done(status):
            return status
        if clock.seconds() > deadline:
            raise failure or UnavailableError(
                "the cluster has no quorum yet", Remedy("see", "ood doctor")
            )
        await session.sleep(POLL_SECONDS)
