"""Errors of backups."""

from __future__ import annotations

from pathlib import Path

from ood.errors import Hint, OodError


class BackupError(OodError):
    """A backup can't be created, read or restored."""

    code = "backup"


class IncompleteBackupError(BackupError):
    """The backup repository can be reached, but some apps couldn't be saved."""


class RepositoryTimeoutError(BackupError):
    """The backup repository has stopped responding, so there is no point in trying the next app."""


class NoRepositoryError(BackupError):
    """The backup repository contains no backups."""

    code = "no_backups"
    http_status = 404


class KeyNeededError(BackupError):
    """Reading the backups requires their recovery key."""

    code = "key_needed"
    http_status = 409


class WrongKeyError(BackupError):
    """The recovery key belongs to other backups."""

    code = "wrong_key"
    http_status = 400


class RepositoryLockedError(BackupError):
    """Another restic process has locked the repository."""


class BackupSpaceError(IncompleteBackupError):
    """There isn't enough space for a backup; apps aren't affected.

    :ivar directory: where space is lacking, if that is on this machine.
    """

    code = "no_room"
    http_status = 507

    def __init__(self, message: str, hint: Hint = "", directory: Path | None = None) -> None:
        super().__init__(message, hint)
        self.directory = directory
