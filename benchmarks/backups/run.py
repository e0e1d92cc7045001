"""Time to restore all sites of a lost server on a new one.

python benchmarks/backups/run.py [--sites 10] [--megabytes 1000] [--json]
"""

from __future__ import annotations

import argparse
import json
import os
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT))

from tests.support.http import get  # noqa: E402 - needs the path above
from tests.support.ood import RunningOod, wait_until  # noqa: E402

SERVER = """
const fs = require('fs');
require('http').createServer((question, answer) => {
  let bytes = 0;
  for (const name of fs.readdirSync(process.env.HOME)) {
    if (name.endsWith('.bin')) bytes += fs.statSync(`${process.env.HOME}/${name}`).size;
  }
  answer.end(String(bytes));
}).listen(process.env.PORT);
"""
"""An app that responds with the total size of its data files."""
FILE_BYTES = 1 << 20


def make_sites(service: RunningOod, count: int, size: int) -> None:
    """Add sites that have a release and ``size`` bytes of data each."""
    source = service.directory / "source"
    source.mkdir()
    (source / "server.js").write_text(SERVER)
    (source / "package.json").write_text('{"name": "site", "scripts": {"start": "node server.js"}}')
    for number in range(count):
        name = f"site{number}"
        service.ood("init", name, str(source))
        data = (service.home / "apps" / name / "data").resolve()
        for file in range(size // FILE_BYTES):
            (data / f"{file}.bin").write_bytes(os.urandom(FILE_BYTES))
        service.ood("start", name)


def remove_sites(service: RunningOod, count: int) -> None:
    """Delete the sites and their system users."""
    for number in range(count):
        service.ood("delete", f"site{number}", "--purge")


def answers(service: RunningOod, count: int, size: int) -> bool:
    """Return whether every site responds and has all of its data."""
    expected = str(size // FILE_BYTES * FILE_BYTES)
    hosts = (f"site{number}.localhost" for number in range(count))
    return all(get(service.http_port, host).body.decode() == expected for host in hosts)


def measure(count: int, size: int) -> dict[str, float]:
    """Return the duration of each phase in seconds."""
    with tempfile.TemporaryDirectory(prefix="ood-place-") as directory:
        place, key = f"{directory}/backups", Path(directory, "key")
        with RunningOod() as old:
            make_sites(old, count, size)
            wait_until(lambda: answers(old, count, size), "the old server serves")
            began = time.monotonic()
            old.ood("backup", "--to", place)
            first = time.monotonic() - began
            began = time.monotonic()
            old.ood("backup")
            second = time.monotonic() - began
            key.write_text(old.ood("backup", "key"))
            remove_sites(old, count)
        with RunningOod() as new:
            began = time.monotonic()
            new.ood("restore", "--from", place, "--key-file", str(key))
            restored = time.monotonic() - began
            wait_until(lambda: answers(new, count, size), "the new server serves")
            served = time.monotonic() - began
            remove_sites(new, count)
    return {"first backup": first, "next backup": second, "restored": restored, "served": served}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sites", type=int, default=10)
    parser.add_argument("--megabytes", type=int, default=1000, help="of all sites together")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    found = measure(options.sites, options.megabytes * 1_000_000 // options.sites)
    if options.json:
        print(json.dumps(found))
    else:
        for name, seconds in found.items():
            print(f"{name:<14}{seconds:6.1f} s")


if __name__ == "__main__":
    main()
