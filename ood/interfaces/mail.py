"""Mail servers for apps."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from twisted.internet.defer import Deferred
from zope.interface import Interface

from ood.model.app_mail import MailResult, MailStatus


class IMail(Interface):
    """Stores the SMTP server that apps send their mail through."""

    def status() -> MailStatus:
        """Return the server, and the apps that use one."""

    def save(app: str | None, order: Mapping[str, Any]) -> Deferred[MailResult]:
        """Send a test message, then store the server's account, or give an app one.

        :param order: the keys of the API's ``MailOrder``; what it omits stays as it is.
        """
