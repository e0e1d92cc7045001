"""Lists, tests, adds and removes notification channels."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec
from msgspec.structs import replace
from twisted.internet.defer import Deferred

from ood.common.background import deferred
from ood.errors import Fault, InvalidError, MissingPackagesError, NotFoundError, OodError, Remedy
from ood.interfaces import INotifier, IStore, NotificationResult
from ood.model.document import Document
from ood.model.monitoring.mail import ADDRESS, SMTP
from ood.model.monitoring.notify import ATTENTION, NotifyTarget, TargetStatus, target_status
from ood.model.schema import changed_settings
from ood.notify.senders import has_apprise


class UndeliveredError(OodError):
    """The test message to a new notification channel failed; nothing was saved."""

    code = "undelivered"
    http_status = 502


class InvalidMailAccountError(InvalidError):
    """A new notification channel is invalid because of its mail server or its sender."""

    def __init__(self, key: str, problem: str) -> None:
        super().__init__([Fault("target" if key == "smtp" else key, problem)])
        self.key = key

    def json_fields(self) -> dict[str, object]:
        return {**super().json_fields(), "invalidKey": self.key}


def _check_mail_account(values: Mapping[str, Any]) -> None:
    for key, kind in (("smtp", SMTP), ("sender", ADDRESS)):
        try:
            if key in values:
                kind.parse(values[key])
        except ValueError as error:
            raise InvalidMailAccountError(key, str(error)) from None


class NotificationChannels:
    """Implements ``ood notify``: lists, tests, adds and removes notification channels."""

    def __init__(self, store: IStore, notifier: INotifier) -> None:
        self._store, self._notifier = store, notifier

    def listed(self) -> list[TargetStatus]:
        return self._notifier.statuses()

    def test(self) -> Deferred[list[NotificationResult]]:
        return self._notifier.test()

    @deferred
    async def add(self, values: Mapping[str, Any]) -> TargetStatus:
        """Test a channel, then save it in place of one with the same address and apps."""
        document = self._store.document
        _check_mail_account(values)
        try:
            (target,) = changed_settings(document.settings, {"notify": [dict(values)]}).notify
        except InvalidError as error:  # without the setting's syntax, which the user hasn't used
            raise InvalidError([Fault("target", fault.problem) for fault in error.faults]) from None
        target = _completed(target, document)
        for app in target.apps:
            document.app(app)
        _with_target(document, target)  # before the test, in case there is no room for it
        if target.apprise and not has_apprise():
            raise MissingPackagesError("Apprise, which sends to this kind of URL", ("apprise",))
        if reason := (await self._notifier.test_target(target)).error:
            raise UndeliveredError(f"the test failed, so {target.shown} was not added: {reason}")
        await self._store.update(lambda current: _with_target(current, target))
        return target_status(target)

    @deferred
    async def remove(self, id_: str) -> None:
        def change(document: Document) -> Document:
            kept = [target for target in document.settings.notify if target.id != id_]
            if len(kept) == len(document.settings.notify):
                raise NotFoundError(
                    f"there is no notification channel {id_}", Remedy("see", "ood notify")
                )
            return _with_targets(document, kept)

        await self._store.update(change)


def _completed(target: NotifyTarget, document: Document) -> NotifyTarget:
    """Fill in defaults: a chat's events for a webhook, the last mail server for an email."""
    if target.webhook and not target.events:
        return replace(target, events=(ATTENTION,))
    others = [other for other in document.settings.notify if other.smtp]
    if target.email and target.smtp is None and others:
        return replace(target, smtp=others[-1].smtp, sender=target.sender or others[-1].sender)
    return target


def _with_target(document: Document, target: NotifyTarget) -> Document:
    def place(other: NotifyTarget) -> tuple[object, ...]:
        return other.kind, getattr(other, other.kind), set(other.apps)

    kept = [other for other in document.settings.notify if place(other) != place(target)]
    return _with_targets(document, [*kept, target])


def _with_targets(document: Document, targets: list[NotifyTarget]) -> Document:
    plain = msgspec.to_builtins(targets)
    return replace(document, settings=changed_settings(document.settings, {"notify": plain}))
