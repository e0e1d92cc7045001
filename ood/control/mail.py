"""Tests and stores the mail server for apps, and gives it to those that the administrator names."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from shlex import join
from typing import Any

import msgspec
from zope.interface import implementer

from ood import actions
from ood.common.background import deferred
from ood.control.apps.configuration import ConfigCommands
from ood.control.dependencies import Dependencies
from ood.control.notifications import UndeliveredError
from ood.errors import ConflictError, Fault, InvalidError, Remedy
from ood.interfaces import INotifier
from ood.interfaces.mail import IMail
from ood.model.app_mail import MailResult, MailStatus, account_of, own_mail_variables, with_mail
from ood.model.document import App
from ood.model.monitoring.mail import ADDRESS, APP_SMTP, SmtpServer
from ood.model.monitoring.notify import NotifyTarget
from ood.model.schema import changed_app
from ood.model.values.kinds import ValueType
from ood.model.values.placeholders import MAIL
from ood.recipes.revisions import newer_recipe


class NoMailServerError(ConflictError):
    """The command needs an SMTP server, and none is stored."""

    code = "no_mail_server"


@implementer(IMail)
@dataclass(frozen=True)
class MailCommands:
    """Implements ``ood mail``."""

    deps: Dependencies
    config: ConfigCommands
    notifier: INotifier

    def status(self) -> MailStatus:
        document, channel = self.deps.store.document, self._channel()
        settings = document.settings
        apps = {name: with_mail(app, settings) for name, app in document.apps.items() if app.mail}
        return MailStatus(
            default=account_of(settings.smtp, settings.mail_from),
            of_alerts=account_of(channel.smtp, _sender_of(channel)) if channel else None,
            recipient=self._recipient(),
            apps={name: account_of(app.smtp, app.mail_from) for name, app in sorted(apps.items())},
        )

    def _channel(self) -> NotifyTarget | None:
        """Return the last email channel whose server an app could use."""
        channels = reversed(self.deps.store.document.settings.notify)
        return next((each for each in channels if each.smtp and not each.smtp.ca), None)

    def _recipient(self) -> str:
        return next(
            (each.email for each in self.deps.store.document.settings.notify if each.email), ""
        )

    @deferred
    async def save(self, app: str | None, order: Mapping[str, Any]) -> MailResult:
        document = self.deps.store.document
        smtp, sender = document.settings.smtp, document.settings.mail_from
        if app is not None:
            own = document.app(app)
            _check_may_send(app, own)
            smtp, sender = own.smtp or smtp, own.mail_from or sender
        changes = self._changes(order, smtp)
        smtp = APP_SMTP.parse(changes["smtp"]) if "smtp" in changes else smtp
        if smtp is None:
            raise self._no_server()
        if not (sender := changes.get("mailFrom") or sender):
            sender = changes["mailFrom"] = _login_as_sender(smtp)
        recipient = order.get("to") and _parsed("to", ADDRESS, order["to"])
        recipient = recipient or self._recipient() or sender
        await self._test(NotifyTarget(email=recipient, smtp=smtp, sender=sender), app)
        await self.config.change(app, {**changes, "mail": True} if app else changes)
        account = account_of(smtp, sender)
        assert account is not None
        result = MailResult(account=account, recipient=recipient)
        return await self._with_variables(app, result) if app else result

    def _changes(self, order: Mapping[str, Any], present: SmtpServer | None) -> dict[str, Any]:
        """Return the settings in an order. A login alone applies to the present server."""
        smtp, sender = order.get("smtp"), order.get("sender")
        if order.get("likeAlerts"):
            if (channel := self._channel()) is None:
                raise ConflictError("no notification channel has a mail server that apps can use")
            present, sender = channel.smtp, sender or _sender_of(channel)
            smtp = smtp or msgspec.to_builtins(present)
        if smtp is not None and "host" not in smtp:
            if present is None:
                raise self._no_server()
            smtp = {"host": present.host, "port": present.port, "tls": present.tls, **smtp}
        smtp = smtp and msgspec.to_builtins(_parsed("smtp", APP_SMTP, smtp))
        sender = sender and _parsed("sender", ADDRESS, sender)
        return {key: value for key, value in {"smtp": smtp, "mailFrom": sender}.items() if value}

    def _no_server(self) -> NoMailServerError:
        given = "ood mail set --smtp HOST --user NAME --password-file FILE --from ADDRESS"
        remedies = [Remedy("set one", given)]
        if self._channel():
            remedies.insert(0, Remedy("use that of the alerts", "ood mail set --like-alerts"))
        return NoMailServerError("there is no mail server for apps yet", remedies)

    async def _test(self, target: NotifyTarget, app: str | None) -> None:
        text = f"This is a test of the mail server for {app or 'apps'}."
        if reason := (await self.notifier.test_target(target, text)).error:
            raise UndeliveredError(f"the test message failed, so nothing was changed: {reason}")

    async def _with_variables(self, name: str, result: MailResult) -> MailResult:
        from ood.detect.variables.mail import mail_variables  # noqa: PLC0415 - rarely used

        app = self.deps.store.document.app(name)
        if (app.recipe and app.recipe.mail) or any(map(MAIL.search, app.env.values())):
            return result
        proposed = mail_variables((await self.deps.records.variables.table(name)).variables)
        return msgspec.structs.replace(result, proposed=proposed, is_mapped=False)


def _parsed(key: str, kind: ValueType, value: object) -> Any:
    try:
        return kind.parse(value)
    except ValueError as error:
        raise InvalidError([Fault(key, str(error))]) from None


def _check_may_send(name: str, app: App) -> None:
    if app.clone_of:
        raise ConflictError(f"{name} is a clone, and clones never get a mail server")
    changed_app(name, app, {"mail": True})  # its type may not allow that
    if app.recipe and not app.recipe.mail and (newer := newer_recipe(app)) and newer.mail:
        raise ConflictError(
            f"{name} was installed with a recipe that has no variables for mail",
            Remedy("apply the new one first", actions.apply_recipe(name)),
        )
    if not app.mail and (names := own_mail_variables(app)):
        unset = (word for each in names for word in ("--unset", each))
        raise ConflictError(
            f"{name} has its own variables for mail, which would overrule the mail server",
            Remedy("remove them first", join(("ood", "env", name, *unset))),
        )


def _sender_of(channel: NotifyTarget) -> str:
    user = channel.smtp.user if channel.smtp else ""
    return channel.sender or (user if "@" in user else channel.email)


def _login_as_sender(smtp: SmtpServer) -> str:
    try:
        return str(ADDRESS.parse(smtp.user))
    except ValueError:
        raise InvalidError([Fault("sender", "is missing", "an address (--from)")]) from None
