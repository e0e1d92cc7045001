"""Keeps apps' secrets out of what ood shows of their output."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from ood.databases.service import Databases
from ood.interfaces import IStore
from ood.model.app_mail import mail_passwords, with_mail
from ood.model.monitoring.notify import Event
from ood.model.secrecy.settings import secrets_of
from ood.notify.core.secrets import mask, secrets_to_mask
from ood.notify.former_secrets import FormerSecrets
from ood.procmon.sandbox_status import MonitoredApp


class SecretMasker:
    """Masks an app's current and former secrets in text, including those of its workers.

    :param path: the file that stores the former secrets.
    """

    def __init__(
        self, path: Path, store: IStore, databases: Databases, programs: Mapping[str, MonitoredApp]
    ) -> None:
        self._store, self._databases, self._programs = store, databases, programs
        self._former = FormerSecrets(path, store.document)
        store.subscribe(self._former.converge)

    def follow(self, event: Event) -> None:
        if event.kind == "worker":  # a candidate's variables may never be saved
            self._note_workers(event.app)

    def _note_workers(self, name: str) -> None:
        program = self._programs.get(name)
        for worker in program.all_workers if program else ():
            self._former.remember(name, worker.settings)

    def secrets(self, name: str) -> set[str]:
        self._note_workers(name)
        app = self._store.document.apps[name]
        logins = self._databases.placeholders(name).items()
        passwords = [(key, value) for key, value in logins if key.endswith(".password}")]
        mailing = with_mail(app, self._store.document.settings)
        passwords += (("{smtp.password}", text) for text in mail_passwords(mailing))
        secrets = [*secrets_of(app), *self._former.of(name), *passwords]
        return secrets_to_mask(secrets, {name, *app.domains})

    def masked(self, name: str, text: str) -> str:
        """Return a text without an app's secrets."""
        return mask(text, self.secrets(name))
