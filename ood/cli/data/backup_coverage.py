"""Says where a complete backup may still lack something."""

from __future__ import annotations

from collections.abc import Iterator

from ood.cli.connection import responses
from ood.model.security.sandbox import ON


def coverage_limits(
    status: responses.BackupStatus, sandbox: responses.SandboxStatus
) -> Iterator[str]:
    """Yield a sentence for each reason why a backup isn't known to contain everything."""
    can_write_anywhere = {
        app["name"] for app in sandbox["apps"] if app["state"] != ON or not sandbox["landlock"]
    }
    for name, app in status.get("apps", {}).items():
        if name in can_write_anywhere:
            directories = " and ".join(app.get("directories", ()))
            yield (
                f"{name} isn't sandboxed, so it may write anywhere. Of its files, the backup "
                f"covers {directories}."
            )
        if exclusions := ", ".join(app.get("exclusions", ())):
            yield f"{name} has backupExclude, which leaves out {exclusions}."
    if excluded := ", ".join(status.get("excluded", ())):
        yield f"Backups are turned off for {excluded}."
