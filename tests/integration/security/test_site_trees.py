"""Nothing that a site's user puts in its directories makes root reveal or change other files."""

from __future__ import annotations

import os
import pwd
import random
import re
import shutil
import socket
import stat
import subprocess
import tarfile
from collections.abc import Callable
from pathlib import Path
from unittest import skipUnless

from twisted.trial.unittest import SynchronousTestCase

from tests.support.http import get
from tests.support.ood import RunningOod

SEEDS = range(4)
OWNER = "daemon"
"""Owner of the site's directory; the app runs as a different user."""
SECRET = "only-root-knows-this"
SERVER = "require('http').createServer((_, r) => r.end('ok')).listen(process.env.PORT)"
FILES = ("package.json", ".env", ".nvmrc", "ood.json", "site.tar", "ecosystem.config.js")
NAMES = (*FILES, "public", "data", "uploads", "node_modules", "package-lock.json", ".git")
SWAP = "while :; do ln -sfn real swapped; ln -sfn '{}' swapped; sleep 0.01; done"


def snapshot(top: Path) -> dict[str, tuple[object, ...]]:
    """Return the metadata of everything below a directory, to detect changes."""
    found = {}
    for path in (top, *top.rglob("*")):
        status = path.lstat()
        fixed = (status.st_mode, status.st_uid, status.st_gid, status.st_size, status.st_mtime_ns)
        found[str(path)] = fixed
    return found


def make_socket(path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as sock:
        sock.bind(str(path.parent / "s"))  # socket paths must be short
    (path.parent / "s").rename(path)


as_root = skipUnless(
    os.geteuid() == 0 and shutil.which("node"), "only root has rights to lend, and it needs node"
)


@as_root
class SiteTreeTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.service = RunningOod()
        self.service.start()
        self.addCleanup(self.service.close)
        self.hidden = self.service.directory / "hidden"
        self.hidden.mkdir()
        for name in NAMES:
            (self.hidden / name).write_text(f"{SECRET}=1\n")
        (self.hidden / "package.json").write_text(f'{{"name": "x", "main": "{SECRET}"}}')
        (self.hidden / "ecosystem.config.js").write_text(
            f"module.exports = {{name: 'x', script: '{SECRET}'}}"
        )
        with tarfile.open(self.hidden / "site.tar", "w") as file:
            file.add(self.hidden / ".env", "index.html")
        for path in self.hidden.iterdir():
            path.chmod(0o600)
        self.hidden.chmod(0o700)

    def fill(self, directory: Path, chance: random.Random) -> None:
        """Replace a directory's entries with files of random types, owned by its owner."""
        kinds: tuple[Callable[[Path], object], ...] = (
            lambda path: path.write_text("{}"),
            Path.mkdir,
            lambda path: path.symlink_to(self.hidden / path.name),
            lambda path: path.symlink_to(os.path.relpath(self.hidden / path.name, directory)),
            lambda path: path.symlink_to(self.hidden),
            lambda path: path.symlink_to(path.name),
            lambda path: os.link(self.hidden / path.name, path),
            os.mkfifo,
            make_socket,
            lambda path: os.mknod(path, stat.S_IFCHR | 0o666, os.makedev(1, 5)),  # /dev/zero
        )
        owner = directory.stat().st_uid
        for name in NAMES:
            path = directory / name
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            else:
                path.unlink(missing_ok=True)
            if chance.random() < 0.5:
                continue
            chance.choice(kinds)(path)
            made = path.lstat()
            if stat.S_ISDIR(made.st_mode) or made.st_nlink == 1:  # not root's hard links
                os.chown(path, owner, owner, follow_symlinks=False)

    def run_all(self, *commands: tuple[str, ...]) -> None:
        """Run commands that may fail, but must finish without a traceback or the secret."""
        for command in commands:
            done = self.service.run(*command)
            self.assertNotIn("Traceback", done.stderr + self.service.log(), command)
            self.assertNotIn(SECRET, done.stdout + done.stderr, command)

    def test_hostile_trees_neither_leak_nor_change_files_of_root(self) -> None:
        """With random hostile trees, commands finish and neither leak nor change root's files."""
        site, clean = self.service.directory / "site", self.service.directory / "clean"
        for directory in (site, clean):
            (directory / "real").mkdir(parents=True)
            (directory / "server.js").write_text(SERVER)
        uid = pwd.getpwnam(OWNER).pw_uid
        os.chown(site, uid, uid)
        self.service.ood("init", "shop", str(clean))
        self.service.ood("start", "shop")
        app = self.service.home / "apps/shop"
        (release,) = (app / "releases").glob("*/")
        before = snapshot(self.hidden)
        swap = ["/bin/sh", "-c", SWAP.format(self.hidden)]
        swapping = subprocess.Popen(swap, cwd=site, user=OWNER)
        self.addCleanup(swapping.wait)
        self.addCleanup(swapping.kill)
        for seed in SEEDS:
            chance = random.Random(seed)
            for directory in (site, release, app / "data"):
                self.fill(directory, chance)
            self.run_all(
                ("config", "-a", "shop", "--env-file", str(site / ".env")),
                ("import", str(site / "ecosystem.config.js"), "--dry-run"),
                ("config", "-a", "shop", "--export", str(site / "ood.json")),
                ("deploy", "shop", str(site)),
            )
        self.run_all(
            ("deploy", "shop", str(site / "site.tar")),
            ("deploy", "shop", str(site / "swapped")),
            ("config", "-a", "shop"),
        )
        deploy = ("deploy", "shop", str(clean))
        if asked := re.search(r"--accept-loss \w+", self.service.run(*deploy).stderr):
            deploy += (*asked[0].split(),)  # the hostile files in the release
        self.run_all(deploy)  # its snapshot may not read them
        self.service.ood(*deploy, "--no-snapshot")
        self.assertEqual(get(self.service.http_port, "shop.localhost").body, b"ok")
        grep = ["grep", "-rl", "--devices=skip", SECRET, str(app)]
        found = subprocess.run(grep, check=False, capture_output=True, text=True).stdout
        self.assertEqual([one for one in found.splitlines() if Path(one).stat().st_nlink == 1], [])
        self.service.ood("delete", "shop", "--purge", "--yes")
        self.assertFalse(app.exists())
        self.assertEqual(before, snapshot(self.hidden))


class FewRights(RunningOod):
    """A root service that can't override file permissions, as on NFS."""

    def command(self) -> list[str]:
        rights = ("--bounding-set=-dac_override,-dac_read_search", "--inh-caps=-all")
        return ["setpriv", *rights, *super().command()]


@as_root
class OrdinaryTreeTests(SynchronousTestCase):
    def test_links_and_closed_homes(self) -> None:
        """Sites are served through root's symlink to a user's symlink in a private home."""
        service = FewRights()
        home = service.directory / "ann"
        release = home / "releases/5"
        release.mkdir(parents=True)
        (release / "server.js").write_text(SERVER)
        (release / "index.html").write_text("page")
        (home / "current").symlink_to("releases/5")
        (service.directory / "www").symlink_to(home / "current")
        uid = pwd.getpwnam(OWNER).pw_uid
        for path in (home, *home.rglob("*")):
            os.chown(path, uid, uid, follow_symlinks=False)
        home.chmod(0o2770)
        self.addCleanup(service.close)
        service.start()
        way = str(service.directory / "www")
        service.ood("init", "shop", "--cwd", way, "--user", OWNER)
        service.ood("init", "pages", "--static", str(home / "releases/5"))
        service.ood("start", "shop", "pages")
        self.assertEqual(get(service.http_port, "shop.localhost").body, b"ok")
        self.assertEqual(get(service.http_port, "pages.localhost").body, b"page")
