"""ood reads the index that git writes."""

from __future__ import annotations

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.persistent_files.core.git_index import blob_digest, parse_index
from tests.integration.deployments.test_releases import git
from tests.persistent_files.test_handover import put

PATHS = ("a.js", f"lib/{'long' * 50}.js", "lib/é.js", "z")


class IndexTests(SynchronousTestCase):
    def index(self, *options: str, hashes: str = "sha1") -> bytes:
        put(top := Path(self.mktemp()), *PATHS)
        git(top, "init", f"--object-format={hashes}")
        git(top, "add", ".")
        git(top, "update-index", *options)
        return (top / ".git/index").read_bytes()

    def test_each_version_lists_the_files_with_their_digests(self) -> None:
        for options in ((), ("--skip-worktree", "a.js"), ("--index-version=4",)):
            found = {path: file.digest for path, file in parse_index(self.index(*options)).items()}
            self.assertEqual(found, dict.fromkeys(PATHS, blob_digest(b"written")))

    def test_incomplete_or_unknown_index_lists_nothing(self) -> None:
        for index in (self.index()[:99], self.index("--split-index"), self.index(hashes="sha256")):
            self.assertEqual(parse_index(index), {})
