"""Private apps."""

from __future__ import annotations

from twisted.internet.defer import Deferred
from zope.interface import Interface

from ood.model.access.privacy import PrivateLink
from ood.model.status import AppStatus


class IPrivacy(Interface):
    """Closes apps to visitors who don't have their link, and publishes them."""

    def make_private(name: str, *, new_link: bool) -> Deferred[AppStatus]:
        """Make an app private; ``new_link`` revokes its link and the cookies that it has set."""

    def link(name: str) -> Deferred[PrivateLink]:
        """Return an app's link, whose key is generated on first use.

        :raises ConflictError: the app isn't private.
        """

    def publish(name: str, *, force: bool) -> Deferred[AppStatus]:
        """Open an app to everyone, and revoke its link.

        :param force: even if it has no login, or doesn't answer its probe.
        :raises ConflictError: a stranger could administer it.
        """
