"""txacme's interfaces, by the same names.

:class:`IResponder` is also a plugin interface: a provider that is an
:class:`~twisted.plugin.IPlugin` in a module of ``ood.plugins`` is selected by its ``name`` in the
setting ``acmeChallenges``.
"""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import Deferred
from zope.interface import Attribute, Interface


class IResponder(Interface):
    """Answers one type of ACME challenge."""

    challenge_type: str = Attribute("The type, such as ``http-01``.")

    def start_responding(server_name: str, challenge: Any, response: Any) -> Deferred[None] | None:
        """Start responding to a challenge; the result fires when the CA may validate it.

        :param server_name: the name to validate.
        :param challenge: a :class:`~ood.certs.client.Challenge`; ``challenge.encode("token")``
            returns the token.
        :param response: the same object; ``response.key_authorization`` is the answer.
        """

    def stop_responding(server_name: str, challenge: Any, response: Any) -> Deferred[None] | None:
        """Stop responding to a challenge."""


class ICertificateStore(Interface):
    """Stores certificates."""

    def get(server_name: str) -> Deferred[list[Any]]:
        """Fire with the PEM objects of a name: key, leaf, chain; KeyError if there is none."""

    def store(server_name: str, pem_objects: list[Any]) -> Deferred[None]:
        """Store the PEM objects of a name; fire when they are on disk."""

    def as_dict() -> Deferred[dict[str, list[Any]]]:
        """Fire with all PEM objects by name."""


def _also_txacme() -> None:
    """Declare these interfaces as txacme's, too, if ``ood[txacme]`` is installed."""
    try:
        from txacme import interfaces as theirs  # noqa: PLC0415 - it may not be there
    except ImportError:
        return
    IResponder.__bases__ = (theirs.IResponder,)
    ICertificateStore.__bases__ = (theirs.ICertificateStore,)


_also_txacme()
