"""Derives the outcome of an action in the history from its operation's response."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from ood.events.action_log import action_line, describe_gaps
from ood.model.data.snapshots import DataGap
from ood.model.monitoring.actions import DONE, FAILED, RollbackTarget
from ood.model.secrecy.settings import mask_command

Response = Mapping[str, Any]
"""A successful response, as JSON values; for a stream, its last line."""
Outcome = tuple[str, str] | None
"""An action's outcome and detail; None if nothing was done."""


def done(_response: Response) -> Outcome:
    """Return the default outcome for the history of actions: done, with no detail."""
    return DONE, ""


def done_if_changed(response: Response) -> Outcome:
    """Return the outcome "done" for the history of actions, or None if nothing changed."""
    return None if response.get("changed") is False else (DONE, "")


def of_deployment(response: Response) -> Outcome:
    """Return a deployment's outcome for the history of actions; None if nothing changed."""
    match response:
        case {"changed": False}:
            return None
        case {"app": {"release": str(release)}} if release:
            return DONE, f"release {release}"
    return DONE, ""


def of_first_deployment(response: Response) -> Outcome:
    """Return a first deployment's outcome for the history: failed if the app didn't start."""
    match response:
        case {"notStarted": {"error": {"message": message}}}:
            return FAILED, f"the app is installed, but doesn't work: {message}"
    return DONE, ""


def of_rollback(response: Response) -> Outcome:
    """Return a rollback's outcome for the history: failed if some data wasn't restored."""
    match response:
        case {"replaced": {"gaps": gaps}} if gaps:
            return FAILED, _describe_gaps(gaps)
        case {"release": str(release)} if release:
            return DONE, f"release {release}"
    return DONE, ""


def no_target(_body: Response, _response: Response) -> None:
    """Return the target of any action but a rollback."""


def rollback_target(body: Response, response: Response) -> RollbackTarget:
    """Return the release that a rollback has reached, or else the one that it was asked for."""
    return RollbackTarget(
        release=action_line(str(response.get("release") or body.get("release") or "")),
        snapshot=action_line(str(body.get("copy") or "")),
    )


def restored_releases(response: Response) -> dict[str, RollbackTarget]:
    """Return the target of each app whose release a backup's restore has changed."""
    restored = response.get("result", {})
    return {
        app: RollbackTarget(release=release, backup=restored["times"].get(name, restored["time"]))
        for name, result in restored.get("results", {}).items()
        for app, release in result["releases"].items()
    }


def of_snapshot(response: Response) -> Outcome:
    """Return a snapshot's outcome for the history of actions, with its name or omissions."""
    if lacking := _describe_gaps(response.get("gaps", ())):
        return FAILED if response.get("failures") else DONE, lacking
    return DONE, response.get("name", "")


def of_dump(response: Response) -> Outcome:
    """Return a database dump's outcome for the history of actions, with any omissions."""
    return DONE, describe_gaps([DataGap(app="", text=text) for text in response.get("gaps", ())])


def of_loading_dump(response: Response) -> Outcome:
    """Return the outcome of loading a database dump for the history: failed if incomplete."""
    return (FAILED, "the dump was only partly loaded") if response.get("gaps") else (DONE, "")


def of_backup(response: Response) -> Outcome:
    """Return a backup's outcome for the history of actions, with any omissions."""
    match response:
        case {"result": {"gaps": gaps}}:
            return DONE, _describe_gaps(gaps)
    return DONE, ""


def of_erasure(response: Response) -> Outcome:
    """Return an erasure's outcome for the history: failed if something of the app remains."""
    remnants = response.get("result", {}).get("remnants", ())
    return FAILED if remnants else DONE, "; ".join(remnant["text"] for remnant in remnants)


def of_restore(response: Response) -> Outcome:
    """Return a restore's outcome for the history: failed if data is missing or an app is down."""
    faults: list[str] = []
    if restored := response.get("result"):
        faults += (f"{app} was not restored" for app in restored["failed"])
        faults += (f"{app} doesn't respond" for app in restored["down"])
        faults.append(_describe_gaps([*restored["unrestored"], *restored["gaps"]]))
    return FAILED if any(faults) else DONE, "; ".join(filter(None, faults))


def of_path_restore(response: Response) -> Outcome:
    """Return the outcome of restoring one path, with the place of its previous version."""
    outcome, faults = of_restore(response) or (DONE, "")
    results = response.get("result", {}).get("results", {}).values()
    places = (f"the previous version is in {one['setAside']}" for one in results if one["setAside"])
    return outcome, "; ".join(filter(None, (faults, *places)))


def of_channel(response: Response) -> Outcome:
    """Return the outcome of adding or removing a notification channel, with its address."""
    target = response.get("target", "")
    return DONE, mask_command(target) if response.get("kind") == "command" else target


def of_test_message(response: Response) -> Outcome:
    """Return a test notification's outcome for the history: failed if any delivery failed."""
    results = response.get("results", ())
    missed = sum(bool(result["error"]) for result in results)
    return (FAILED, f"not reached: {missed} of {len(results)}") if missed else (DONE, "")


def _describe_gaps(plain: object) -> str:
    return describe_gaps(msgspec.convert(plain, list[DataGap]))
