"""Runs the commands of the guide for CI as it prints them."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Mapping
from pathlib import Path

import yaml

from ood.testing.certificates import make_certificate
from tests.support.ood import COMMAND_SECONDS, RunningOod

_GUIDE = (Path(__file__).parents[2] / "docs/guides/ci.md").read_text()
_BLOCKS = dict(re.findall(r"```(sh|yaml)\n(.*?)```", _GUIDE, re.DOTALL))
CURL: str = _BLOCKS["sh"]
WORKFLOW_STEP: str = yaml.safe_load(_BLOCKS["yaml"])["jobs"]["deploy"]["steps"][0]["run"]
DOMAIN = "ood.example"


def run_job(script: str, env: Mapping[str, str]) -> tuple[int, str]:
    """Return the exit status and output of a shell script that has no home."""
    done = subprocess.run(
        ("sh", "-ec", script),
        env={"PATH": os.environ["PATH"], "HOME": "/nonexistent", **env},
        check=False,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=COMMAND_SECONDS,
    )
    return done.returncode, done.stdout


def publish(service: RunningOod, address: str) -> dict[str, str]:
    """Give a service a public domain; return the variables with which clients reach it."""
    certificate, file = make_certificate(DOMAIN), service.directory / "public.pem"
    file.write_bytes(certificate.chain_pem + certificate.key_pem)
    service.ood("config", "--set", "webDomain", DOMAIN)
    service.ood("cert", "add", str(file))
    host = f"{DOMAIN}:{service.https_port}"
    (service.directory / ".curlrc").write_text(f"resolve {host}:{address}\n")
    return {
        "OOD_API_URL": f"https://{host}",
        "SSL_CERT_FILE": str(file),
        "CURL_HOME": str(service.directory),
    }
