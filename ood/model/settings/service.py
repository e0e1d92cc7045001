"""The settings of the service as a whole."""

from collections.abc import Mapping
from typing import Annotated

import msgspec

from ood.model.apps import program
from ood.model.data.backups import COUNT_MAX, PLACE
from ood.model.http.api_tls import API_TLS, ApiTls
from ood.model.http.rule_parsers import COMMON_PAGES, NETWORKS
from ood.model.monitoring.notify import NOTIFY, NotifyTarget
from ood.model.settings.key import Group, Key, Needs
from ood.model.values import kinds
from ood.model.values.names import CHALLENGES, DOMAIN, EMAIL, HTTPS_URL

EDGES_MAX = 32
"""Maximum number of proxy processes; more than one per processor is useless."""
LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"
"""The default CA."""


class ServiceSettings(
    msgspec.Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True
):
    http_port: Annotated[
        int | None,
        Key(
            kinds.port(zero=True),
            "HTTP port (80 for root, otherwise 8080); applied when the service restarts.",
            default_doc="80 for root, else 8080",
            needs=Needs.RESTART,
            for_edges=True,
            per_machine=True,
            group=Group.PORTS,
        ),
    ] = None
    https_port: Annotated[
        int | None,
        Key(
            kinds.port(zero=True),
            "HTTPS port (443 for root, otherwise 8443); applied when the service restarts.",
            default_doc="443 for root, else 8443",
            needs=Needs.RESTART,
            for_edges=True,
            per_machine=True,
            group=Group.PORTS,
        ),
    ] = None
    listen: Annotated[
        str,
        Key(
            kinds.choice("all", "loopback"),
            "Addresses of httpPort and httpsPort; loopback is for a web server in front of ood "
            "(docs/guides/behind-nginx.md); applied when the service restarts.",
            needs=Needs.RESTART,
            per_machine=True,
            group=Group.PORTS,
        ),
    ] = "all"
    api_port: Annotated[
        int,
        Key(
            kinds.port(),
            "Port of the API on loopback; applied when the service restarts.",
            needs=Needs.RESTART,
            per_machine=True,
            group=Group.PORTS,
        ),
    ] = 2016
    edges: Annotated[
        int | None,
        Key(
            kinds.integer(1, EDGES_MAX),
            "Processes that take visitors' connections; by default one for each processor, four "
            "at most, and one on a machine with less than 1 GB of memory.",
            needs=Needs.NOTHING,
            per_machine=True,
            group=Group.PORTS,
        ),
    ] = None
    api_tls: Annotated[
        ApiTls | None,
        Key(
            API_TLS,
            "Address and certificates of the API for other machines; applied when the service "
            "restarts (docs/guides/remote.md).",
            needs=Needs.RESTART,
            per_machine=True,
            group=Group.PORTS,
        ),
    ] = None
    web_domain: Annotated[
        str | None,
        Key(
            DOMAIN,
            "Public domain of the web interface and the API, with HTTPS. Logins there need a "
            "second factor (docs/guides/public.md).",
            needs=Needs.NOTHING,
            for_edges=True,
            group=Group.PORTS,
        ),
    ] = None
    web_allow: Annotated[
        tuple[str, ...],
        Key(
            NETWORKS,
            "Addresses that can reach webDomain; by default all.",
            needs=Needs.NOTHING,
            group=Group.PORTS,
        ),
    ] = ()
    metrics_access: Annotated[
        str,
        Key(
            kinds.choice("token", "loopback"),
            "Access to /metrics: token requires the API token, loopback allows every program on "
            "this machine.",
            needs=Needs.NOTHING,
            group=Group.PORTS,
        ),
    ] = "token"
    balancer_engine: Annotated[
        str,
        Key(
            kinds.choice("auto", "ipvs", "userspace"),
            "Engine of the L4 load balancer (ood lb); applied when the service restarts.",
            needs=Needs.RESTART,
            per_machine=True,
            group=Group.PORTS,
        ),
    ] = "auto"
    notify: Annotated[
        tuple[NotifyTarget, ...],
        Key(
            NOTIFY,
            "Who is told of problems; ood notify changes it. URLs and passwords are stored in "
            "full, but shown masked.",
            needs=Needs.NOTHING,
            group=Group.NOTIFICATIONS,
            secret=True,
        ),
    ] = ()
    error_pages: Annotated[
        Mapping[str, str],
        Key(
            COMMON_PAGES,
            "HTML files for errors of unknown hosts, and of apps without their own.",
            needs=Needs.NOTHING,
            for_edges=True,
            group=Group.REQUESTS,
        ),
    ] = {}
    trusted_proxies: Annotated[
        tuple[str, ...],
        Key(
            NETWORKS,
            "Proxies whose X-Forwarded-* and Forwarded headers are trusted; cloudflare stands "
            "for its networks.",
            needs=Needs.NOTHING,
            for_edges=True,
            group=Group.REQUESTS,
        ),
    ] = ()
    trusted_proxies_only: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether httpPort and httpsPort refuse all clients but trustedProxies "
            "(docs/guides/behind-cloudflare.md).",
            needs=Needs.NOTHING,
            for_edges=True,
            group=Group.REQUESTS,
        ),
    ] = False
    proxy_protocol: Annotated[
        tuple[str, ...],
        Key(
            NETWORKS,
            "Clients that send the PROXY protocol; they must do so on every connection.",
            needs=Needs.NOTHING,
            for_edges=True,
            group=Group.REQUESTS,
        ),
    ] = ()
    access_log: Annotated[
        str,
        Key(
            program.ACCESS_LOG,
            "Format of access logs, for apps without their own setting.",
            needs=Needs.NOTHING,
            for_edges=True,
            group=Group.REQUESTS,
        ),
    ] = "off"
    cache_size: Annotated[
        int | None,
        Key(
            kinds.SIZE,
            "Memory for cached responses and assets, in all processes together; by default a "
            "sixteenth of the machine's.",
            needs=Needs.NOTHING,
            for_edges=True,
            per_machine=True,
        ),
    ] = None
    memory_reserve: Annotated[
        int | None,
        Key(
            kinds.SIZE_OR_ZERO,
            "Memory and swap that must stay available: with less, ood kills a build, or else a "
            "worker of the largest app. 0 turns this off.",
            default_doc="a sixteenth of the memory, at most 256M",
            needs=Needs.NOTHING,
            per_machine=True,
        ),
    ] = None
    acme_agree_tos: Annotated[
        bool | None,
        Key(
            kinds.BOOLEAN,
            "Whether you accept the CA's terms; without this, no certificates are ordered.",
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = None
    acme_email: Annotated[
        str | None,
        Key(EMAIL, "Contact address for the CA.", needs=Needs.NOTHING, group=Group.CERTIFICATES),
    ] = None
    acme_directory: Annotated[
        str,
        Key(
            HTTPS_URL,
            "URL of the CA's ACME directory.",
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = LETS_ENCRYPT
    acme_challenges: Annotated[
        tuple[str, ...],
        Key(
            CHALLENGES,
            "Validation methods; after a failure, the next one is tried.",
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = ("http-01", "tls-alpn-01", "dns-01")
    acme_dns_hook: Annotated[
        tuple[str, ...],
        Key(
            program.ARGUMENTS,
            "Command that sets DNS records for dns-01 and wildcards; it gets add or remove, name "
            "and value.",
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
            secret=True,
        ),
    ] = ()
    acme_profile: Annotated[
        str | None,
        Key(
            kinds.TEXT,
            "Certificate profile, if the CA offers several.",
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = None
    acme_preferred_chain: Annotated[
        str | None,
        Key(
            kinds.TEXT,
            "Issuer of the last certificate in the chain, if the CA offers several chains.",
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = None
    acme_eab_kid: Annotated[
        str | None,
        Key(
            kinds.TEXT,
            "Key ID of your account at the CA, if it requires one.",
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = None
    acme_eab_key_file: Annotated[
        str | None,
        Key(
            kinds.ABSOLUTE_PATH,
            "File with the key of that account; must be readable only by ood's user.",
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = None
    acme_ca_file: Annotated[
        str | None,
        Key(
            kinds.ABSOLUTE_PATH,
            "File with the root certificates for verifying the CA's server.",
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = None
    node_mirror: Annotated[
        str | None,
        Key(
            HTTPS_URL,
            "Mirror of https://nodejs.org/dist, for downloading versions of Node.",
            needs=Needs.NOTHING,
        ),
    ] = None
    build_timeout: Annotated[
        int,
        Key(
            kinds.DURATION,
            "Timeout of each command that installs or builds a site; 0 is no limit.",
            needs=Needs.NOTHING,
        ),
    ] = 1_800_000
    backup_to: Annotated[
        str | None,
        Key(
            PLACE,
            "Where backups go; ood backup --to sets it, and shows the recovery key.",
            default_doc="`/var/backups/ood` for the home `/var/lib/ood`, else in its own home",
            needs=Needs.NOTHING,
            per_machine=True,
        ),
    ] = None
    backup_daily: Annotated[
        int,
        Key(
            kinds.integer(1, COUNT_MAX),
            "Number of daily backups to keep.",
            needs=Needs.NOTHING,
        ),
    ] = 7
    backup_weekly: Annotated[
        int,
        Key(
            kinds.integer(0, COUNT_MAX),
            "Number of weekly backups to keep.",
            needs=Needs.NOTHING,
        ),
    ] = 4
    backup_monthly: Annotated[
        int,
        Key(
            kinds.integer(0, COUNT_MAX),
            "Number of monthly backups to keep.",
            needs=Needs.NOTHING,
        ),
    ] = 12
    audit: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether ood checks for known holes, which sends the names and versions of each app's "
            "packages to its registry.",
            needs=Needs.NOTHING,
            group=Group.UPDATES,
        ),
    ] = True
