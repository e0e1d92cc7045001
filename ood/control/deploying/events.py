"""Publishes the outcome of deployments and rollbacks."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from ood.control.dependencies import Dependencies
from ood.errors import LossError, OodError
from ood.model.deployment.release import OWN_DIRECTORY, DeployOrder


@contextmanager
def publishing_outcome(
    deps: Dependencies,
    name: str,
    action: str,
    noun: str,
    *,
    automatic: bool = False,
    order: DeployOrder | None = None,
) -> Iterator[None]:
    """Publish the result of a block as an event.

    :param automatic: whether ood acts on its own, which a problem reports to people.
    """
    began = deps.clock.seconds()
    before = deps.store.document.app(name).deployed or OWN_DIRECTORY

    def release() -> str:
        now = deps.store.document.apps.get(name)
        return (now.deployed if now is not None else None) or OWN_DIRECTORY

    def publish(outcome: str, text: str, reason: str = "", **more: object) -> None:
        elapsed_ms = round((deps.clock.seconds() - began) * 1000)
        details = {"before": before, "release": release(), "elapsedMs": elapsed_ms}
        data = {"action": action, "outcome": outcome, "reason": reason, **details, **more}
        if automatic:
            data["automatic"] = True
        deps.events.publish("deploy", text, name, **data)

    try:
        yield
    except LossError:  # its caller is watching
        raise
    except OodError as error:
        text = f"the {noun} of {name} failed; {release()} stays in use: {error.message}"
        error.name_app(name)
        automatic |= order is not None and deps.records.failures.will_announce(name, order, error)
        publish("failed", text, error.message, **error.advice_fields())
        raise
    except BaseException:
        publish("cancelled", f"the {noun} of {name} was cancelled; {release()} stays in use")
        raise
    app = deps.store.document.apps.get(name)
    if action == "deploy" and app is not None and app.deployed == before:
        publish("succeeded", f"{name} is up to date; {release()} stays in use")
        return
    verb = "runs" if app is not None and app.running else "(stopped) is on"
    publish("succeeded", f"{name} {verb} {release()} after a {noun}")
