"""Warns a user of the web interface before a change of settings cuts off their own connection."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from ipaddress import ip_network
from typing import Any

from ood.api.browser import is_from_page, is_public, login_source
from ood.api.responses import WebRequest
from ood.errors import ConflictError, DataLossRiskError
from ood.model.access.effective import AddressFilter
from ood.model.document import Settings
from ood.model.schema import changed_settings
from ood.model.schema.conditions import OVERWRITE, split_conditions


class LockoutError(ConflictError):
    """A change needs a confirmation, because it may lock its user out; nothing was done."""

    code = DataLossRiskError.code


def check_lockout(request: WebRequest, old: Settings, body: Mapping[str, Any]) -> None:
    """Check a change of the service's settings. Commands and scripts are never asked.

    :raises OodError: the change is invalid, or may lock out a user who hasn't confirmed it.
    """
    if not is_from_page(request) or body.get(OVERWRITE):
        return
    new = changed_settings(old, split_conditions(body)[0])
    if is_public(request):
        risks = [*_public_risks(old, new, login_source(request))]
    elif request.isSecure():
        risks = ["You are connected through apiTls."] if new.api_tls != old.api_tls else []
    else:
        moved = f"After ood restarts, the web interface is on port {new.api_port}."
        risks = [moved] if new.api_port != old.api_port else []
    if risks:
        raise LockoutError(
            f"This may lock you out. {' '.join(risks)} To undo it, you may need a shell on the "
            "server."
        )


def _public_risks(old: Settings, new: Settings, client: str) -> Iterator[str]:
    if new.web_domain != old.web_domain:
        yield f"{old.web_domain} stops serving the web interface."
    if new.web_allow != old.web_allow and not _admits(new.web_allow, client):
        yield f"webAllow doesn't include your address, {client}."
    if old.listen != new.listen == "loopback":
        yield "After ood restarts, it accepts connections only from the server itself."
    (old_http, old_https), (new_http, new_https) = old.ports(root=True), new.ports(root=True)
    if new_https != old_https or (old.trusted_proxies and new_http != old_http):
        yield f"After ood restarts, it serves {old.web_domain} on another port."
    # Proxy processes pass on the client's address, but not which proxy it came through.
    trusted = new.trusted_proxies
    if any(not (trusted and _admits(trusted, proxy)) for proxy in old.trusted_proxies):
        yield "If you connect through a proxy, it must stay in trustedProxies."
    if new.trusted_proxies_only and not old.trusted_proxies_only:
        yield "ood refuses your requests unless they come through one of trustedProxies."
    if set(new.proxy_protocol) != set(old.proxy_protocol):
        yield "Connections fail unless proxyProtocol lists exactly those who send that protocol."


def _admits(allow: tuple[str, ...], network: str) -> bool:
    try:
        return AddressFilter(allow, ()).allows(ip_network(network))
    except ValueError:  # a proxy in front may hide the client's address
        return not allow
