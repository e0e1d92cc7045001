"""The keys of the settings."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from ood.model import appvalues, valuetypes
from ood.model.apitls import API_TLS
from ood.model.backups import COUNT_MAX, PLACE
from ood.model.document import Settings
from ood.model.names import CHALLENGES, EMAIL, HTTPS_URL
from ood.model.notify import NOTIFY, masked
from ood.model.rulevalues import COMMON_PAGES, NETWORKS
from ood.model.schema.key import Key, every_key

ACCESS_LOG = valuetypes.choice("off", "common", "combined", "json")
"""Formats of access logs, which ``ood.traffic.records`` implements."""

AT_START = frozenset({"httpPort", "httpsPort", "apiPort", "apiTls", "balancerEngine"})
"""Settings that only take effect when the service starts."""
MACHINE_SETTINGS = AT_START | {"edges", "backupTo", "cacheSize"}
"""Settings that are local to each machine of a cluster."""
EDGES_MAX = 32
"""Maximum number of proxy processes; more than one per processor is useless."""

SETTINGS_KEYS: Mapping[str, Key] = {
    "httpPort": Key(
        valuetypes.port(zero=True),
        "HTTP port (80 for root, otherwise 8080); applied when the service restarts.",
    ),
    "httpsPort": Key(
        valuetypes.port(zero=True),
        "HTTPS port (443 for root, otherwise 8443); applied when the service restarts.",
    ),
    "apiPort": Key(
        valuetypes.port(), "Port of the API on loopback; applied when the service restarts."
    ),
    "edges": Key(
        valuetypes.integer(1, EDGES_MAX),
        "Processes that take visitors' connections; by default one for each processor, four at "
        "most, and one on a machine with less than 1 GB of memory.",
    ),
    "apiTls": Key(
        API_TLS,
        "Address and certificates of the API for other machines; applied when the service "
        "restarts (docs/remote.md).",
    ),
    "metricsAccess": Key(
        valuetypes.choice("token", "loopback"),
        "Access to /metrics: token requires the API token, loopback allows every program "
        "on this machine.",
    ),
    "balancerEngine": Key(
        valuetypes.choice("auto", "ipvs", "userspace"),
        "Engine of the L4 load balancer (ood lb); applied when the service restarts.",
    ),
    "notify": Key(
        NOTIFY,
        "Programs and webhooks that are notified of events; URLs are stored in full, but "
        "shown masked.",
    ),
    "errorPages": Key(
        COMMON_PAGES,
        "HTML files for errors of unknown hosts, and of apps without their own.",
    ),
    "trustedProxies": Key(
        NETWORKS, "Proxies whose X-Forwarded-* and Forwarded headers are trusted."
    ),
    "proxyProtocol": Key(
        NETWORKS,
        "Clients that send the PROXY protocol; they must do so on every connection.",
    ),
    "accessLog": Key(ACCESS_LOG, "Format of access logs, for apps without their own setting."),
    "cacheSize": Key(
        valuetypes.SIZE,
        "Memory for responses of apps with cache, in all processes together; by default a "
        "sixteenth of the machine's.",
    ),
    "acmeAgreeTos": Key(
        valuetypes.BOOLEAN,
        "Whether you accept the CA's terms; without this, no certificates are ordered.",
    ),
    "acmeEmail": Key(EMAIL, "Contact address for the CA."),
    "acmeDirectory": Key(HTTPS_URL, "URL of the CA's ACME directory."),
    "acmeChallenges": Key(
        CHALLENGES,
        "Validation methods; after a failure, the next one is tried.",
    ),
    "acmeDnsHook": Key(
        appvalues.ARGUMENTS,
        "Command that sets DNS records for dns-01 and wildcards; it gets add or remove, "
        "name and value.",
    ),
    "acmeProfile": Key(valuetypes.TEXT, "Certificate profile, if the CA offers several."),
    "acmePreferredChain": Key(
        valuetypes.TEXT,
        "Issuer of the last certificate in the chain, if the CA offers several chains.",
    ),
    "acmeEabKid": Key(valuetypes.TEXT, "Key ID of your account at the CA, if it requires one."),
    "acmeEabKeyFile": Key(
        valuetypes.ABSOLUTE_PATH,
        "File with the key of that account; must be readable only by ood's user.",
    ),
    "acmeCaFile": Key(
        valuetypes.ABSOLUTE_PATH,
        "File with the root certificates for verifying the CA's server.",
    ),
    "nodeMirror": Key(
        HTTPS_URL, "Mirror of https://nodejs.org/dist, for downloading versions of Node."
    ),
    "buildTimeout": Key(
        valuetypes.DURATION,
        "Timeout of each command that installs or builds a site; 0 is no limit.",
    ),
    "backupTo": Key(
        PLACE, "Where backups go; ood backup --to sets it, and shows the recovery key."
    ),
    "backupDaily": Key(valuetypes.integer(1, COUNT_MAX), "Number of daily backups to keep."),
    "backupWeekly": Key(valuetypes.integer(0, COUNT_MAX), "Number of weekly backups to keep."),
    "backupMonthly": Key(valuetypes.integer(0, COUNT_MAX), "Number of monthly backups to keep."),
}


def effective_settings(settings: Settings, *, root: bool) -> dict[str, Any]:
    """Return the settings, without secrets, with the actual ports.

    :param root: whether the service runs as root.
    """
    http, https = settings.ports(root=root)
    values = every_key(settings, SETTINGS_KEYS)
    shown = {"notify": msgspec.to_builtins(masked(settings.notify))}
    return {**values, **shown, "httpPort": http, "httpsPort": https}
