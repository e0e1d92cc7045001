"""Patroni's configuration, and the certificate of a standby."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from ood.common.clock import wall_time
from ood.common.signing import certificate_builder, key_pem
from ood.databases.postgres.server import ADMINISTRATOR, PROGRAMS
from ood.databases.postgres.standby_server import PGDATA
from ood.databases.server_process import DATA
from ood.model.cluster.standbys import Standby
from ood.net.connect import LOOPBACK

CERTIFICATE = "standby.pem"
LIFETIME = timedelta(days=36_500)
"""Effectively unlimited: the certificate ends with its standby."""
ELECTION = {
    "ttl": 20,  # Patroni's minimum
    "loop_wait": 1,
    "retry_timeout": 9,
    "primary_start_timeout": 20,
    "synchronous_mode": True,
    "failsafe_mode": True,  # stay writable while ood, and with it the gateway, is replaced
    "maximum_lag_on_failover": 1 << 60,  # a synchronous standby has every confirmed commit
    "max_timelines_history": 10,
}
PARAMETERS = {
    "wal_keep_size": "512MB",  # unlike a slot, this can't fill the disk
    "wal_sender_timeout": "10s",  # commits wait this long for a standby that has vanished
    "wal_receiver_timeout": "10s",
    "wal_retrieve_retry_interval": "1s",
}
LOGGING = {"level": "WARNING", "loggers": {"patroni.postgresql": "INFO", "urllib3": "ERROR"}}
"""By default, Patroni logs a line for every second, and several for every retry."""
ACCESS = (
    f"local all,replication {ADMINISTRATOR} peer",
    f"hostssl all,replication {ADMINISTRATOR} all cert",
    f"host all all {LOOPBACK}/32 scram-sha-256",
)


def make_pem(addresses: Iterable[str]) -> bytes:
    """Return a key and a self-signed certificate, which logs in as PostgreSQL's superuser."""
    key = ec.generate_private_key(ec.SECP256R1())
    names = [x509.IPAddress(ip_address(address)) for address in (LOOPBACK, *addresses)]
    builder = certificate_builder(ADMINISTRATOR, ADMINISTRATOR, key, wall_time(), LIFETIME)
    builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    certificate = builder.sign(key, hashes.SHA256())
    return key_pem(key) + certificate.public_bytes(serialization.Encoding.PEM)


def client_options(directory: Path) -> dict[str, str]:
    """Return libpq's options for a connection to the other member."""
    pem = str(directory / CERTIFICATE)
    return {"sslmode": "verify-ca", "sslcert": pem, "sslkey": pem, "sslrootcert": pem}


def patroni_configuration(
    standby: Standby, me: str, directory: Path, namespace: str
) -> dict[str, Any]:
    """Return one member's configuration, which contains no secret."""
    address, pem = standby.addresses[me], str(directory / CERTIFICATE)
    host = f"[{address}]" if ":" in address else address
    login = {"username": ADMINISTRATOR, **client_options(directory)}
    shared = {
        "use_pg_rewind": True,
        "use_slots": False,
        "parameters": {**standby.profile.settings, **PARAMETERS},
    }
    bootstrap = {"bootstrap": {"dcs": {**ELECTION, "postgresql": shared}}}
    return {
        "name": me,
        "namespace": namespace,
        "scope": standby.id,
        **(bootstrap if standby.pinned == me else {}),
        "log": LOGGING,
        "watchdog": {"mode": "off"},
        "etcd3": {
            "hosts": [f"{LOOPBACK}:{standby.gateway_port}"],
            "use_proxies": True,
            "protocol": "https",
            **dict.fromkeys(("cacert", "cert", "key"), pem),
        },
        "restapi": {
            **dict.fromkeys(("listen", "connect_address"), f"{host}:{standby.api_port}"),
            **dict.fromkeys(("cafile", "certfile", "keyfile"), pem),
            "verify_client": "required",
        },
        "ctl": dict.fromkeys(("cacert", "certfile", "keyfile"), pem),
        "postgresql": {
            "listen": f"{LOOPBACK},{host}:{standby.port}",
            "connect_address": f"{host}:{standby.port}",
            "data_dir": str(directory / PGDATA),
            "bin_dir": str(PROGRAMS / standby.profile.version / "bin"),
            "pgpass": str(directory / DATA / "pgpass"),
            "use_unix_socket": True,
            "use_unix_socket_repl": True,
            "authentication": {"superuser": login, "replication": login},
            "basebackup": {"checkpoint": "fast"},
            "pg_hba": ACCESS,
            "parameters": {
                "unix_socket_directories": str(directory / DATA),
                "ssl": "on",
                **dict.fromkeys(("ssl_ca_file", "ssl_cert_file", "ssl_key_file"), pem),
            },
        },
    }
