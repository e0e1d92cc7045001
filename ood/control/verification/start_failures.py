"""Adds remedies to the error of an app that failed to start."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from shlex import quote

from ood.detect.databases.diagnosis import add_command, likely_need_advice
from ood.errors import InvalidError, OodError, ReleaseError, Remedy, WorkerError
from ood.model.deployment.verification import VerificationError
from ood.model.plan import START, Plan


@contextmanager
def start_command_hint(name: str, plan: Plan, *, is_new: bool = False) -> Iterator[None]:
    """If the block fails to start an app, add advice on changing its start command to the error.

    This applies to a crash or a missing script, and says where the command came from.

    :param is_new: whether this is a first deployment, whose failure leaves no app to configure.
    """
    try:
        yield
    except OodError as error:
        if _is_failed_start(error) and (start := plan.entry(START)):
            origin = f"if the start command from {start.evidence} is wrong, change it"
            quoted = f"-s {quote(start.setting)} COMMAND"
            if is_new:
                error.add_remedies(f"{origin}: repeat the command with {quoted}")
            else:
                error.add_remedies(Remedy(origin, f"ood config -a {quote(name)} {quoted}"))
        raise


def _is_failed_start(error: OodError) -> bool:
    if isinstance(error, InvalidError):
        return any(fault.key == "script" for fault in error.faults)
    return isinstance(error, WorkerError) and not isinstance(
        error, ReleaseError | VerificationError
    )


def suggest_databases(error: WorkerError, name: str, engines: Sequence[str]) -> None:
    """Add a remedy to ``error`` for each missing database that it doesn't mention yet."""
    new = (engine for engine in engines if add_command(name, engine) not in str(error))
    error.set_remedies(*(likely_need_advice(name, engine) for engine in new), *error.remedies)
