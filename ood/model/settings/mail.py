"""The settings with which an app sends mail. Only administrators can change them."""

from typing import Annotated

from ood.model.apps.types import PROGRAMS
from ood.model.monitoring.mail import ADDRESS, APP_SMTP, SmtpServer
from ood.model.settings.key import Group, Holds, Key
from ood.model.settings.privacy import PrivacySettings
from ood.model.values import kinds

SMTP_FIELDS = dict.fromkeys(("host", "tls"), Holds.NAMES)


class MailSettings(PrivacySettings, frozen=True, kw_only=True):
    """An app's settings for its mail server."""

    mail: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether the app gets a mail server and its login, in placeholders such as {smtp.url}.",
            types=PROGRAMS,
            group=Group.MAIL,
        ),
    ] = False
    smtp: Annotated[
        SmtpServer | None,
        Key(
            APP_SMTP,
            "The app's own mail server and login.",
            holds=Holds.CREDENTIALS,
            fields=SMTP_FIELDS,
            default_doc="the server's smtp",
            types=PROGRAMS,
            group=Group.MAIL,
        ),
    ] = None
    mail_from: Annotated[
        str | None,
        Key(
            ADDRESS,
            "The sender of the app's mail.",
            holds=Holds.NAMES,
            default_doc="the server's mailFrom",
            types=PROGRAMS,
            group=Group.MAIL,
        ),
    ] = None
