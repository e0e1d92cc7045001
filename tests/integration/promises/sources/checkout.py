"""An app that begins as a git checkout, with its sources and its administrator's server file."""

from __future__ import annotations

import json
from dataclasses import dataclass
from enum import Enum
from http import HTTPStatus
from typing import Any

import yaml

from tests.integration.promises.server import Server
from tests.integration.promises.shapes import Shape
from tests.integration.promises.sites import OFFICE, OWNER, Site
from tests.support.http import Answer

CWD = "cwd"
"""The name by which a rollback returns to the app's own directory."""
DOTENV = "VENDOR_KEY=only-on-the-server\n"
ADMINS_RULES = {"staff": HTTPStatus.FORBIDDEN, "members": HTTPStatus.UNAUTHORIZED}
PROJECTS_RULES = {"admin": HTTPStatus.FORBIDDEN}
"""Both have a stranger's status by path."""
RELEASE_SCRIPT = """
const { version } = require("./settings");
const database = require("./stores").open("sqlite");
database.read().then((rows) => {
  if (!(version in Object.fromEntries(rows))) return database.write(version, Buffer.from("ran"));
});
"""
NOT_IN_ARTIFACT = ("ood.json", ".gitignore", "build.js")
"""Without the last, an attempt to build the artifact fails."""


class Kind(Enum):
    DIRECTORY = "directory"
    GIT = "git"
    ARCHIVE = "archive"
    ARTIFACT = "artifact"


@dataclass(frozen=True)
class Release:
    """What a release has to serve.

    :ivar has_rules: whether those of ``ood.json`` apply; once they have, they always do.
    :ivar migrates: whether it has the release command, which a rollback takes back with the code.
    :ivar replaced: the name of the release that was live before it.
    """

    version: int
    has_rules: bool = False
    migrates: bool = False
    replaced: str = ""


class CheckoutSite(Site):
    """The app, and what its administrator knows about it.

    :param imported: whether it comes from PM2, rather than from ``ood init --cwd``.
    :ivar kind: that of the source which was named last.
    :ivar pinned: the version that CI has deployed by its commit, until another source is named.
    :ivar live: the name of the live release.
    :ivar server_file: its content, which may be older than the latest deployments.
    :ivar used: the sources that the app has had.
    :ivar applied: the source in the last applied file, if any had one.
    """

    def __init__(self, server: Server, shape: Shape, *, imported: bool) -> None:
        super().__init__(server, shape, server.machine)
        self._imported = imported
        self.kind = Kind.GIT if imported else Kind.DIRECTORY
        self.pinned: int | None = None
        self.used = {self.address(self.kind)}
        self.applied: str | None = None
        self.live = CWD
        self.releases: dict[str, Release] = {}
        self.server_file: dict[str, Any] = {}

    def _files(self, version: int, fault: str) -> dict[str, str]:
        rules = {f"/{self.name}/admin": {"allow": [OFFICE]}}
        files = super()._files(version, fault)
        del files["Procfile"], files["migrate.js"]
        return files | {
            "ood.json": json.dumps({"releaseCommand": "node release.js", "rules": rules}),
            "release.js": RELEASE_SCRIPT,
            ".gitignore": ".env\n.next\ndata\ndist\nnode_modules\n",  # uploads are only untracked
        }

    def _create_files(self) -> None:
        self.releases[CWD] = Release(self.develop())
        self.machine.shell("git", "clone", self.address(Kind.GIT), str(self.directory))
        self.machine.reach(self.directory / ".env").write_text(DOTENV)
        self._give_to_owner()

    def register(self) -> None:
        ood, name, cwd = self.machine.ood, self.name, str(self.directory)
        if self._imported:
            app = {"name": name, "cwd": cwd, "script": "server.js", "env": {"SITE_APP": name}}
            file = self._server.elsewhere / "pm2.json"
            file.write_text(json.dumps({"apps": [app | {"user": OWNER}]}))
            ood("import", str(file))
        else:
            ood("init", name, "--cwd", cwd, "--env", f"SITE_APP={name}", "--database", "none")
        self.machine.shell("sh", "-c", 'echo correct-horse | ood password "$0" ann', name)
        ood("config", "-a", name, "-s", "basicAuthPaths", f"/{name}/members")
        ood("config", "-a", name, "-s", f"rules./{name}/staff", f"allow={OFFICE}")
        ood("start", name)
        self.export()

    def export(self) -> None:
        self.server_file = yaml.safe_load(self.machine.ood("export"))

    def address(self, kind: Kind) -> str:
        if kind is Kind.DIRECTORY:
            return str(self.directory)
        return self.source.as_uri() if kind is Kind.GIT else f"{self.source}-{kind.value}.tgz"

    def is_fetched_by_apply(self, kind: Kind) -> bool:
        """Whether naming this source in the file, after a push to it, asks for new code."""
        known = {self.applied, self.address(self.kind)} if self.applied else self.used
        return kind in {Kind.ARCHIVE, Kind.ARTIFACT} or self.address(kind) not in known

    def now_follows(self, kind: Kind, pinned: int | None = None) -> None:
        self.kind, self.pinned = kind, pinned
        self.used.add(self.address(kind))

    def push(self, kind: Kind = Kind.GIT) -> int:
        """Commit a new version, and bring it to a source; return its number."""
        version, shell = self.develop(), self.machine.shell
        if kind is Kind.DIRECTORY:
            shell("env", f"SUDO_UID={self._owner_id()}", "git", "-C", self.address(kind), "pull")
            self._give_to_owner()
            self.releases[CWD] = Release(version)
        elif kind is not Kind.GIT:
            omitted = (".git", *(NOT_IN_ARTIFACT if kind is Kind.ARTIFACT else ()))
            options = [f"--exclude={name}" for name in omitted]
            shell("tar", "-czf", self.address(kind), *options, "-C", str(self.source), ".")
        return version

    def _owner_id(self) -> int:
        return self.machine.reach(self.directory).stat().st_uid

    def newest_commit(self) -> str:
        return self.machine.shell("git", "-C", str(self.source), "rev-parse", "HEAD").strip()

    def faults(self, release: Release) -> list[str]:
        """Describe what the app lacks, apart from its version and its clients' data."""

        def ask(path: str) -> Answer:
            return self._server.ask(self.machine, self.name, path)

        rules = ADMINS_RULES | (PROJECTS_RULES if release.has_rules else {})
        found = [
            f"a stranger gets {status} for /{path}"
            for path, refusal in rules.items()
            if (status := ask(path).status) != refusal
        ]
        if ask("dotenv").body.decode() != DOTENV:
            found.append("its .env is gone")
        return found

    def has_migrated(self, version: int) -> bool:
        data = self._server.ask(self.machine, self.name, "data").json()
        return str(version) in data["stores"]["sqlite"]
