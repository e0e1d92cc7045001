"""A local mirror of nodejs.org, with releases that a test defines."""

from __future__ import annotations

import hashlib
import io
import json
import tarfile
from collections.abc import Mapping
from typing import Any

from tests.support.registry import FileServer

NPM = "lib/node_modules/npm/bin/npm-cli.js"
KINDS = ("linux-x64", "linux-arm64")


def archive(files: Mapping[str, str], kind: str) -> bytes:
    """Return a tar archive of executables in one top-level directory, as releases have."""
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode=f"w:{kind}") as tar:
        for name, text in files.items():
            entry = tarfile.TarInfo(f"package/{name}")
            entry.size, entry.mode = len(text), 0o700
            tar.addfile(entry, io.BytesIO(text.encode()))
    return data.getvalue()


def node(version: str) -> str:
    """Return a ``node`` that only prints its version."""
    return f"#!/bin/sh\necho v{version}\n"


class NodeMirror(FileServer):
    """Serves releases until it is closed; ``url`` is the value for ``NVM_NODEJS_ORG_MIRROR``."""

    def __init__(self) -> None:
        super().__init__()
        self._index: dict[str, dict[str, Any]] = {}

    def publish(self, version: str, program: str = "", damage: bytes = b"", **entry: Any) -> None:
        """Publish a release, or replace it.

        :param program: its ``node`` instead of the usual one.
        :param damage: appended to its archives, but not covered by their checksums.
        :param entry: other values for its entry in the index.
        """
        data = archive({"bin/node": program or node(version), NPM: "#!/bin/sh\n"}, "xz")
        names = [f"node-v{version}-{kind}.tar.xz" for kind in KINDS]
        sums = "".join(f"{hashlib.sha256(data).hexdigest()}  {name}\n" for name in names)
        self._index[version] = {"version": f"v{version}", "files": KINDS, **entry}
        self.files |= {f"/v{version}/{name}": data + damage for name in names}
        self.files[f"/v{version}/SHASUMS256.txt"] = sums.encode()
        self.files["/index.json"] = json.dumps([*self._index.values()]).encode()
