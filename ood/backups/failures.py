"""Keeps the failure of one app from stopping the others."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from twisted.internet.defer import CancelledError
from twisted.logger import Logger

from ood.backups.errors import BackupError, RepositoryTimeoutError
from ood.common.atomic import write_error_remedy
from ood.errors import OodError

SETTINGS = "the settings"
"""Stands for the service's settings among the names of apps."""


@contextmanager
def translate_disk_errors() -> Iterator[None]:
    """Convert an :class:`OSError`, as from a stale mount, to a :class:`BackupError`."""
    try:
        yield
    except OSError as error:
        reason = f"can't use {error.filename or 'the disk'}: {error.strerror}"
        raise BackupError(reason, write_error_remedy(error, "check the disk")) from None


class FailureCollector:
    """Collects each app's backup or restore error, so that the other apps can continue.

    :ivar errors: by the name of the app.
    """

    log = Logger()

    def __init__(self) -> None:
        self.errors: dict[str, OodError] = {}

    @contextmanager
    def catch(self, name: str) -> Iterator[None]:
        """Record the error of a block, unless it concerns all apps."""
        self.errors.pop(name, None)
        try:
            with translate_disk_errors():
                yield
        except (CancelledError, RepositoryTimeoutError):
            raise
        except OodError as error:
            self.errors[name] = error
        except Exception as error:
            self.log.failure("unexpected error with {name}", name=name)
            reason = f"internal error: {type(error).__name__}"
            self.errors[name] = BackupError(reason, "see the service's log")
