"""Shows what the loss of a cluster member would cost each app."""

from __future__ import annotations

from contextlib import suppress
from datetime import datetime

from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError
from ood.cli.session import CommandContext
from ood.cli.status.server_loss import describe_loss, standby_loss
from ood.model.cluster.risks import DOWN, FAILOVER

COLUMNS = ("app", "without", "the app", "and loses")


async def fetch_risks(session: CommandContext) -> list[responses.LossRisk]:
    with suppress(ApiError):  # the service is older
        return (await session.client.ask(routes.list_loss_risks()))["risks"]
    return []


def risk_row(risk: responses.LossRisk, now: datetime) -> list[str]:
    return [risk["app"], risk["machine"] or "any server", _outage(risk), _loss(risk, now)]


def _outage(risk: responses.LossRisk) -> str:
    if risk["outage"] == FAILOVER:
        return f"fails over to {risk['standby']}"
    if risk["outage"] == DOWN:
        why = f": {risk['gap']}" if risk["gap"] else ""
        return f"is down ({risk['standby']} can't take over{why})" if risk["standby"] else "is down"
    return "stays up"


def _loss(risk: responses.LossRisk, now: datetime) -> str:
    data = [*risk["databases"], *(["files"] if risk["files"] else [])]
    if risk["outage"] == FAILOVER:
        return standby_loss(risk["gap"])
    if not risk["known"]:
        return f"unknown: no report from {risk['machine']}"
    return f"{describe_loss(risk['offSite'], now)} ({', '.join(data)})" if data else "nothing"
