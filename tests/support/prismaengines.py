"""A mirror for the native engines that Prisma downloads, up to version 7.

Its engines tell their version and agree to everything. With them the real CLI proves a release's
layout and permissions, but applies no migration.
"""

from __future__ import annotations

import gzip
import hashlib
import shutil
import subprocess
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.registry import FileServer

NO_COMPILER = None if shutil.which("cc") else "needs a C compiler"

_QUERY_ENGINE = """
int napi_create_string_utf8(void *, const char *, long, void **);
int napi_run_script(void *, void *, void **);

void *napi_register_module_v1(void *env, void *exports) {
    void *script;
    napi_create_string_utf8(env, "({ version: () => ({ commit: 'COMMIT' }) })", -1, &script);
    napi_run_script(env, script, &exports);
    return exports;
}
"""
_SCHEMA_ENGINE = """#!/usr/bin/env node
if (process.argv.includes('--version')) console.log('schema-engine-cli COMMIT');
else if (!process.argv.includes('cli')) {
  if (process.env.PGHOST) {  // ood checks that a release command has created a table
    require('child_process').execSync('psql -Xc "CREATE TABLE IF NOT EXISTS users ()"');
  }
  const result = {
    executedSteps: 0, warnings: [], unexecutable: [], migrations: [], appliedMigrationNames: [],
  };
  require('readline').createInterface({ input: process.stdin }).on('line', (line) => {
    console.log(JSON.stringify({ jsonrpc: '2.0', id: JSON.parse(line).id, result }));
  });
}
"""


class EngineMirror(FileServer):
    """``url`` is the value for ``PRISMA_ENGINES_MIRROR``."""

    def get(self, path: str) -> bytes:
        _, _, commit, _, name = path.split("/")
        is_library = name.startswith("libquery")
        body = _library(commit) if is_library else _SCHEMA_ENGINE.replace("COMMIT", commit).encode()
        if ".gz" in name:
            body = gzip.compress(body, mtime=0)
        return hashlib.sha256(body).hexdigest().encode() if name.endswith(".sha256") else body


@cache
def _library(commit: str) -> bytes:
    with TemporaryDirectory() as directory:
        library = Path(directory, "engine.node")
        code = _QUERY_ENGINE.replace("COMMIT", commit).encode()
        subprocess.run(
            ("cc", "-shared", "-fPIC", "-xc", "-", "-o", library), input=code, check=True
        )
        return library.read_bytes()
