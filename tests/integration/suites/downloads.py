"""Downloads the suites: npm's packages have no tests, but Debian's source packages do."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

from tests import FOR_REGISTRY
from tests.support.apps import INSTALL_SECONDS, require_registry
from tests.support.once import alone

RELEASE = "trixie"
"""A stable release keeps its upstream versions, so the list of differences stays valid."""
SUITES = Path(f"/opt/ood-test-suites-{RELEASE}/files")
"""Kept for later runs, where every user can read it."""
NODE = SUITES / "runtime/node_modules/node/bin/node"
KEYRING = Path("/usr/share/keyrings/debian-archive-keyring.gpg")
DOWNLOAD = f"""
mkdir -p apt/lists/partial node express runtime && cd apt
echo 'deb-src [signed-by={KEYRING}] http://deb.debian.org/debian {RELEASE} main' >sources.list
set -- -o Dir::Etc::SourceList="$PWD/sources.list" -o Dir::Etc::SourceParts=- \\
    -o Dir::State::Lists="$PWD/lists" -o Dir::Cache="$PWD"
apt-get "$@" update
apt-get "$@" source --download-only nodejs node-express
set -- --no-same-owner --strip-components=1
tar xf nodejs_*.orig.tar.* "$@" -C ../node --wildcards --no-wildcards-match-slash '*/test'
tar xf node-express_*.orig.tar.* "$@" -C ../express
version=$(echo nodejs_*.dsc | sed 's/^nodejs_\\([0-9.]*\\).*/\\1/')
npm install --no-audit --prefix ../runtime "node@$version"
cd ../express && npm install --no-audit --ignore-scripts
rm -r ../apt
"""


def download() -> None:
    """Fill :data:`SUITES` with both suites, and the version of Node.js that belongs to its own."""
    SUITES.parent.mkdir(exist_ok=True)
    with alone(SUITES.parent):
        if SUITES.exists():
            return
        require_registry()
        partial = SUITES.with_name("partial")
        shutil.rmtree(partial, ignore_errors=True)
        partial.mkdir()
        done = subprocess.run(
            ["sh", "-ec", DOWNLOAD],
            check=False,
            cwd=partial,
            env=os.environ | FOR_REGISTRY,
            capture_output=True,
            text=True,
            timeout=INSTALL_SECONDS,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        partial.rename(SUITES)
