"""The settings of the service as a whole."""

import re
from collections.abc import Mapping
from typing import Annotated

import msgspec

from ood.model.apps import program
from ood.model.data.backups import COUNT_MAX, REPOSITORY
from ood.model.http.api_tls import API_TLS, ApiTls
from ood.model.http.rule_parsers import COMMON_PAGES, NETWORKS
from ood.model.monitoring.mail import ADDRESS, APP_SMTP, SmtpServer
from ood.model.monitoring.notify import NOTIFY, NotifyTarget
from ood.model.settings.dns_options import DNS_OPTIONS
from ood.model.settings.key import Group, Holds, Key, Needs
from ood.model.settings.mail import SMTP_FIELDS
from ood.model.values import kinds
from ood.model.values.arguments import ARGUMENTS
from ood.model.values.names import CHALLENGES, DOMAIN, DOMAINS, EMAIL, HTTPS_URL

PROXY_PROCESSES_MAX = 32
"""Maximum number of proxy processes; more than one per CPU is useless."""
LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"
"""The default CA."""


class ServiceSettings(
    msgspec.Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True
):
    """The global settings of ood, such as ports, certificates, notifications and backups."""

    http_port: Annotated[
        int | None,
        Key(
            kinds.port(zero=True),
            "HTTP port (80 for root, otherwise 8080). Requires a restart of the service.",
            default_doc="80 for root, else 8080",
            needs=Needs.RESTART,
            for_proxy=True,
            per_machine=True,
            group=Group.PORTS,
        ),
    ] = None
    https_port: Annotated[
        int | None,
        Key(
            kinds.port(zero=True),
            "HTTPS port (443 for root, otherwise 8443). Requires a restart of the service.",
            default_doc="443 for root, else 8443",
            needs=Needs.RESTART,
            for_proxy=True,
            per_machine=True,
            group=Group.PORTS,
        ),
    ] = None
    listen: Annotated[
        str,
        Key(
            kinds.choice("all", "loopback"),
            "Addresses that httpPort and httpsPort listen on. Use loopback behind another web "
            "server (see: ood help behind-nginx). Requires a restart of the service.",
            needs=Needs.RESTART,
            per_machine=True,
            group=Group.PORTS,
        ),
    ] = "all"
    api_port: Annotated[
        int,
        Key(
            kinds.port(),
            "Loopback port of the API and the web interface. Requires a restart of the service.",
            needs=Needs.RESTART,
            per_machine=True,
            group=Group.PORTS,
        ),
    ] = 2016
    edges: Annotated[
        int | None,
        Key(
            kinds.integer(1, PROXY_PROCESSES_MAX),
            "Number of proxy processes; by default one per CPU, up to four, or one on a server "
            "with less than 1 GB of memory.",
            needs=Needs.NOTHING,
            per_machine=True,
            group=Group.RESOURCES,
        ),
    ] = None
    api_tls: Annotated[
        ApiTls | None,
        Key(
            API_TLS,
            "Address and certificates for remote access to the API (see: ood help api). Requires "
            "a restart of the service.",
            holds=Holds.NAMES,
            needs=Needs.RESTART,
            per_machine=True,
            group=Group.PORTS,
        ),
    ] = None
    web_domain: Annotated[
        str | None,
        Key(
            DOMAIN,
            "Public domain that serves the web interface and the API over HTTPS. Logging in there "
            "requires a second factor (see: ood help access).",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            for_proxy=True,
            group=Group.PORTS,
        ),
    ] = None
    web_allow: Annotated[
        tuple[str, ...],
        Key(
            NETWORKS,
            "Addresses that can reach webDomain; by default all.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            group=Group.PORTS,
        ),
    ] = ()
    metrics_access: Annotated[
        str,
        Key(
            kinds.choice("token", "loopback"),
            "Access to /metrics: token requires one from ood token add --metrics, loopback allows "
            "every program on this server.",
            needs=Needs.NOTHING,
            group=Group.PORTS,
        ),
    ] = "token"
    balancer_engine: Annotated[
        str,
        Key(
            kinds.choice("auto", "ipvs", "userspace"),
            "Engine of the L4 load balancer (ood lb). Requires a restart of the service.",
            needs=Needs.RESTART,
            per_machine=True,
            group=Group.PORTS,
        ),
    ] = "auto"
    notify: Annotated[
        tuple[NotifyTarget, ...],
        Key(
            NOTIFY,
            "Notification channels, managed with ood notify. URLs and passwords are stored in "
            "full, but masked when shown.",
            holds=Holds.CREDENTIALS,
            fields={"command": Holds.COMMAND}
            | dict.fromkeys(("email", "sender", "events", "apps", "host", "tls"), Holds.NAMES),
            needs=Needs.NOTHING,
            group=Group.NOTIFICATIONS,
        ),
    ] = ()
    smtp: Annotated[
        SmtpServer | None,
        Key(
            APP_SMTP,
            "Mail server for the apps whose setting mail is true, managed with ood mail. Its "
            "password is stored in full, but masked when shown.",
            holds=Holds.CREDENTIALS,
            fields=SMTP_FIELDS,
            needs=Needs.NOTHING,
            group=Group.MAIL,
        ),
    ] = None
    mail_from: Annotated[
        str | None,
        Key(
            ADDRESS,
            "Sender of apps' mail, unless an app has its own.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            group=Group.MAIL,
        ),
    ] = None
    error_pages: Annotated[
        Mapping[str, str],
        Key(
            COMMON_PAGES,
            "Custom HTML error pages for unknown hosts, and for apps that have none of their own.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            for_proxy=True,
            group=Group.REQUESTS,
        ),
    ] = {}
    trusted_proxies: Annotated[
        tuple[str, ...],
        Key(
            NETWORKS,
            "Proxies whose X-Forwarded-* and Forwarded headers are trusted; cloudflare stands for "
            "Cloudflare's networks.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            for_proxy=True,
            group=Group.REQUESTS,
        ),
    ] = ()
    real_ip_header: Annotated[
        str,
        Key(
            kinds.checked_text(
                re.compile(r"[A-Za-z0-9-]{1,100}").fullmatch,
                "{} is not a header name",
                "a header name such as X-Real-IP",
            ),
            "The only header from trustedProxies that names the visitor; its last address counts.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            for_proxy=True,
            group=Group.REQUESTS,
        ),
    ] = ""
    trusted_proxies_only: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether httpPort and httpsPort accept connections only from trustedProxies (see: ood "
            "help behind-cloudflare).",
            needs=Needs.NOTHING,
            for_proxy=True,
            group=Group.REQUESTS,
        ),
    ] = False
    tunnel_domains: Annotated[
        tuple[str, ...],
        Key(
            DOMAINS,
            "Domains whose HTTPS a tunnel or another trusted proxy provides, so that ood needs no "
            "certificate (see: ood help tunnels).",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            for_proxy=True,
            group=Group.REQUESTS,
        ),
    ] = ()
    proxy_protocol: Annotated[
        tuple[str, ...],
        Key(
            NETWORKS,
            "Clients that send the PROXY protocol; they must do so on every connection.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            for_proxy=True,
            group=Group.REQUESTS,
        ),
    ] = ()
    access_log: Annotated[
        str,
        Key(
            program.ACCESS_LOG,
            "Format of access logs, for apps without their own setting.",
            needs=Needs.NOTHING,
            for_proxy=True,
            group=Group.REQUESTS,
        ),
    ] = "off"
    cache_size: Annotated[
        int | None,
        Key(
            kinds.SIZE,
            "Total memory for cached responses and assets; by default 1/16 of the server's memory.",
            needs=Needs.NOTHING,
            for_proxy=True,
            per_machine=True,
            group=Group.RESOURCES,
        ),
    ] = None
    memory_reserve: Annotated[
        int | None,
        Key(
            kinds.SIZE_OR_ZERO,
            "Memory and swap that must stay available. Below this, ood kills a build or, failing "
            "that, a worker of the largest app. 0 turns this off.",
            default_doc="1/16 of the memory, at most 256M",
            needs=Needs.NOTHING,
            per_machine=True,
            group=Group.RESOURCES,
        ),
    ] = None
    acme_agree_tos: Annotated[
        bool | None,
        Key(
            kinds.BOOLEAN,
            "Whether you accept the terms of service of the certificate authority (CA). No "
            "certificates are ordered until you do.",
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
            stays=True,
        ),
    ] = None
    acme_email: Annotated[
        str | None,
        Key(
            EMAIL,
            "Contact email address for your account at the CA.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = None
    acme_directory: Annotated[
        str,
        Key(
            HTTPS_URL,
            "URL of the CA's ACME directory.",
            holds=Holds.LOCATION,
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = LETS_ENCRYPT
    acme_challenges: Annotated[
        tuple[str, ...],
        Key(
            CHALLENGES,
            "ACME challenge types, tried in this order.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = ("http-01", "tls-alpn-01", "dns-01")
    acme_dns_provider: Annotated[
        str | None,
        Key(
            kinds.TEXT,
            "DNS provider for dns-01 challenges, such as cloudflare. Set acmeDnsOptions first, or "
            "both together (see: ood help wildcard-certificates).",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = None
    acme_dns_options: Annotated[
        Mapping[str, str],
        Key(
            DNS_OPTIONS,
            "Credentials and other options of acmeDnsProvider. Their values are never shown.",
            holds=Holds.CREDENTIALS,
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = {}
    acme_dns_hook: Annotated[
        tuple[str, ...],
        Key(
            ARGUMENTS,
            "Command that sets DNS records for dns-01 challenges and wildcard certificates. Its "
            "arguments are add or remove, the record's name, and its value.",
            holds=Holds.COMMAND,
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = ()
    acme_profile: Annotated[
        str | None,
        Key(
            kinds.TEXT,
            "Certificate profile, if the CA offers several.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = None
    acme_key_type: Annotated[
        str,
        Key(
            kinds.choice("p384", "p256", "rsa3072"),
            "Key type of certificates, from their next renewal. p256 has the fastest handshakes.",
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = "p384"
    acme_preferred_chain: Annotated[
        str | None,
        Key(
            kinds.TEXT,
            "Issuer of the last certificate in the chain, if the CA offers several chains.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = None
    acme_eab_kid: Annotated[
        str | None,
        Key(
            kinds.TEXT,
            "Key ID for external account binding (EAB), if the CA requires it.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = None
    acme_eab_key_file: Annotated[
        str | None,
        Key(
            kinds.ABSOLUTE_PATH,
            "File that contains the EAB key; must be readable only by ood's user.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = None
    acme_ca_file: Annotated[
        str | None,
        Key(
            kinds.ABSOLUTE_PATH,
            "File with the root certificates for verifying the CA's server.",
            holds=Holds.NAMES,
            needs=Needs.NOTHING,
            group=Group.CERTIFICATES,
        ),
    ] = None
    node_mirror: Annotated[
        str | None,
        Key(
            HTTPS_URL,
            "Mirror of https://nodejs.org/dist, for downloading Node.js.",
            holds=Holds.LOCATION,
            needs=Needs.NOTHING,
            group=Group.SOURCE,
        ),
    ] = None
    build_timeout: Annotated[
        int,
        Key(
            kinds.DURATION,
            "Timeout of each command that installs or builds an app; 0 means no limit.",
            needs=Needs.NOTHING,
            group=Group.SOURCE,
        ),
    ] = 1_800_000
    backup_to: Annotated[
        str | None,
        Key(
            REPOSITORY,
            "Backup repository. Set it with ood backup --to, which also shows the recovery key.",
            holds=Holds.LOCATION,
            default_doc="`/var/backups/ood` if the state directory is `/var/lib/ood`, otherwise "
            "inside the state directory",
            needs=Needs.NOTHING,
            per_machine=True,
            group=Group.SNAPSHOTS,
            stays=True,
        ),
    ] = None
    backup_daily: Annotated[
        int,
        Key(
            kinds.integer(1, COUNT_MAX),
            "Number of daily backups to keep.",
            needs=Needs.NOTHING,
            group=Group.SNAPSHOTS,
            stays=True,
        ),
    ] = 7
    backup_weekly: Annotated[
        int,
        Key(
            kinds.integer(0, COUNT_MAX),
            "Number of weekly backups to keep.",
            needs=Needs.NOTHING,
            group=Group.SNAPSHOTS,
            stays=True,
        ),
    ] = 4
    backup_monthly: Annotated[
        int,
        Key(
            kinds.integer(0, COUNT_MAX),
            "Number of monthly backups to keep.",
            needs=Needs.NOTHING,
            group=Group.SNAPSHOTS,
            stays=True,
        ),
    ] = 12
    audit: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether ood scans for known vulnerabilities. A scan sends the names and versions of "
            "an app's packages to its package registry.",
            needs=Needs.NOTHING,
            group=Group.UPDATES,
        ),
    ] = True
