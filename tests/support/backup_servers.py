"""A real REST server and a real S3 server for restic, on loopback."""

from __future__ import annotations

import base64
import hashlib
import json
import shutil
import socket
import subprocess
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.support.ood import wait_until
from tests.support.ports import free_port, free_ports

USER, PASSWORD = "web1", "s3cr/t@%:?x"


def start_rest_server(case: SynchronousTestCase, directory: Path, *options: str) -> str:
    """Serve the repositories in a directory until the test ends; return their base address."""
    digest = base64.b64encode(hashlib.sha1(PASSWORD.encode()).digest()).decode()
    (directory / ".htpasswd").write_text(f"{USER}:{{SHA}}{digest}\n")
    port = free_port()
    listen = f"--listen=127.0.0.1:{port}"
    _start(case, directory, port, "restic-rest-server", f"--path={directory}", listen, *options)
    return f"rest:http://127.0.0.1:{port}"


def start_s3_server(case: SynchronousTestCase, directory: Path) -> str:
    """Run SeaweedFS until the test ends; return the base address of its buckets."""
    keys = [{"accessKey": USER, "secretKey": PASSWORD}]
    identity = {"name": USER, "credentials": keys, "actions": ["Admin", "Read", "Write", "List"]}
    (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
    parts = ("s3", "master", "volume", "filer")
    names = [f"-{part}.port{kind}" for part in parts for kind in ("", ".grpc")]
    ports = free_ports(len(names))
    options = (
        *(f"{name}={port}" for name, port in zip(names, ports, strict=True)),
        *("-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.ip.bind=127.0.0.1", "-s3.port.iceberg=0"),
        *("-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=8"),
        *("-volume.max=40", "-volume.minFreeSpace=0", f"-dir={directory}"),
    )
    _start(case, directory, ports[0], "weed", "server", "-s3", "-s3.config=s3.json", *options)
    return f"s3:http://127.0.0.1:{ports[0]}"


def _start(case: SynchronousTestCase, directory: Path, port: int, *command: str) -> None:
    if shutil.which(command[0]) is None:
        raise SkipTest(f"{command[0]} is not installed")
    with (log := directory / "server.log").open("wb") as output:
        server = subprocess.Popen(command, cwd=directory, stdout=output, stderr=output)
    case.addCleanup(server.wait)
    case.addCleanup(server.kill)

    def is_listening() -> bool:
        assert server.poll() is None, log.read_text()
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    wait_until(is_listening, f"{command[0]} listens")
