"""``ood cluster recover``. It skips the steps that are done, so it can be repeated."""

from __future__ import annotations

from collections.abc import Iterator
from shlex import join

from ood.cli.cluster import membership
from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError
from ood.cli.console.prompts import require_confirmation
from ood.cli.session import CommandContext, DegradedError
from ood.common.clock import wall_time
from ood.errors import ConflictError, OodError, Remedy
from ood.model.cluster.advice import restore_databases_command
from ood.model.cluster.recovery import LEAVE, describe_age, readmit_command, rejoin_command


async def recover(session: CommandContext, address: str | None, *, yes: bool) -> None:
    """Make this server a cluster of its own, and run apps with a standby on its copies."""
    output, status = session.output, await _cluster(session)
    plan = await session.client.ask(routes.plan_recovery())
    _check(status, plan)
    covered = {copy["app"] for copy in plan["copies"]}
    hosts = await membership.database_machines(session)
    lost = {app: machine for app, machine in hosts if machine and app not in covered} | plan["lost"]
    for line in _consequences(plan, sorted(lost)):
        (output.remark if output.json else output.sentence)(line)
    if not yes:
        output.flush()
        again = join(("ood", "cluster", "recover", *(("--address", address) if address else ())))
        require_confirmation(output, "Continue without the other servers?", again)
    floating = [*plan["floating"]] or await membership.floating_addresses(session)
    if status is None or not (status["majority"] or plan.get("recovered")):
        with session.waiting("creating a new cluster"):
            if status is not None:
                await membership.become_standalone(session, force=True)
            place = {"name": plan["machine"] or None, "address": address or plan["address"] or None}
            await membership.become_member(
                session, routes.create_cluster(), {**place, "recover": True}
            )
    errors = await _resume(session, plan, floating)
    recovered = [copy["app"] for copy in plan["copies"] if copy["app"] not in errors]
    output.result(
        {"recovered": recovered, "down": sorted({*lost, *errors})},
        "This server is now a cluster of its own.",
        *(f"{app} uses the copy here, and no longer has a standby." for app in recovered),
    )
    for subject, error in errors.items():
        output.error(error, f"{subject}: ")
    if not output.json:
        await _advise(session, plan, lost)
    if errors or lost:
        raise DegradedError


async def _advise(
    session: CommandContext, plan: responses.RecoveryPlan, lost: dict[str, str]
) -> None:
    """Print how to get back the other servers, and the apps whose data they have."""
    output = session.output
    for app, machine in lost.items():
        try:
            await session.client.ask(routes.plan_restore(), {"sites": [app], "machine": machine})
        except ApiError as error:
            output.sentence(
                f"{app} is down until {machine} is back. It can't be restored: {error.message}."
            )
        else:
            whole = join(("ood", "restore", app, "--machine", machine))
            command = whole if app in plan["lost"] else restore_databases_command(app, machine)
            output.sentence(f"To restore {app} from its backup", command)
    if (await session.client.ask(routes.plan_recovery())).get("recovered"):
        output.sentence("To take back a server that returns, run here", readmit_command("SERVER"))
    else:  # a cluster that was created by hand
        output.sentence(
            "The old servers won't learn of this recovery. To take them back, start only one at "
            "a time, invite it, and run there",
            rejoin_command(plan["address"]),
        )


async def _cluster(session: CommandContext) -> responses.ClusterStatus | None:
    try:
        return await session.client.ask(routes.get_cluster())
    except ApiError as error:
        if error.code != "not_found":
            raise
    return None


def _check(status: responses.ClusterStatus | None, plan: responses.RecoveryPlan) -> None:
    """Refuse a recovery that isn't needed, or that could run an app twice."""
    see = Remedy("see", "ood problems")
    if status is None:
        if not (plan["machine"] or plan["copies"]):
            raise ConflictError("this server has no cluster to recover")
    elif successor := status["successor"]:
        raise ConflictError(f"{successor} has already recovered this cluster", see)
    elif status["removed"]:
        raise ConflictError("the cluster has removed this server, and continues without it", see)
    elif status["majority"]:
        if len(status["machines"]) > 1 or not (plan["copies"] or plan.get("recovered")):
            raise ConflictError("the cluster has a quorum, so it needs no recovery", see)
    elif plan["responding"]:
        raise ConflictError(
            f"{plan['responding'][0]} still responds, and may run the same apps",
            (see, Remedy("to recover here anyway, first run there", LEAVE)),
        )


def _consequences(plan: responses.RecoveryPlan, lost: list[str]) -> Iterator[str]:
    for copy in plan["copies"]:
        age = describe_age(copy["currentAt"], wall_time())
        yield (
            f"This server's copy of {copy['app']} {age}. It lacks any later changes, and may "
            "lack the last 30 seconds of uploads and Redis writes."
        )
    if lost:
        yield f"Not on this server, and down until restored: {', '.join(lost)}."
    yield (
        "The other servers must stay off unless they can reach this one. Otherwise they would "
        "resume the old cluster, and run the same apps on other data."
    )


async def _resume(
    session: CommandContext, plan: responses.RecoveryPlan, floating: list[str]
) -> dict[str, OodError]:
    """Bring up the apps and floating IPs; return the errors of those that stay down."""
    errors: dict[str, OodError] = {}
    for copy in plan["copies"]:
        try:
            with session.waiting(f"recovering {copy['app']}"):
                await session.client.ask(routes.keep_standby_copy(copy["app"]))
                if copy["running"]:
                    await session.client.ask(routes.start_app(copy["app"]))
        except ApiError as error:
            errors[copy["app"]] = error
    for address in floating:
        try:
            await session.client.ask(routes.add_address(), {"address": address})
        except ApiError as error:
            error.add_remedies(Remedy("to try again", join(("ood", "cluster", "address", address))))
            errors[address] = error
    return errors
