"""Tells from an app's status whether its saved settings are in effect."""

from __future__ import annotations

from ood.cli.connection import responses
from ood.model.apps.types import LONG_RUNNING
from ood.model.remarks import FAILED_SETTINGS, PENDING_REBUILD

START, STOP, RESTART, REBUILD = "start", "stop", "restart", "rebuild"


def pending_action(status: responses.AppStatus, *, running: bool) -> str:
    """Return what an app needs next; empty if nothing."""
    if not running:
        return STOP if status["running"] else ""
    remarks = {remark["kind"] for remark in status["remarks"]}
    if PENDING_REBUILD in remarks:
        return REBUILD
    if not status["running"]:
        return START
    if status["type"] not in LONG_RUNNING:  # a restart would run a job
        return ""
    if status["pendingRestart"] or FAILED_SETTINGS in remarks:
        return RESTART
    return START if status["workers"] and all(map(_is_failing, status["workers"])) else ""


def _is_failing(worker: responses.WorkerStatus) -> bool:
    """Unlike a worker that wakes up or has finished its work, it has died and isn't back."""
    has_died = worker["state"] == "errored" or worker["restarts"] > 0
    return has_died and worker["state"] not in {"online", "stopped"}
