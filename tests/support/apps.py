"""The apps of ``tests/apps`` with their dependencies from npm, and the Nodes to run them on."""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import subprocess
import tempfile
from functools import cache
from pathlib import Path

from twisted.trial.unittest import SkipTest

from tests import FOR_REGISTRY

SOURCES = Path(__file__).parent.parent / "apps"
INSTALL_SECONDS = 600
INSTALLED = ".installed"


def require_registry() -> None:
    """Call this before a test that downloads from npm; a download that fails later is a failure.

    :raises SkipTest: npm is missing, or its configured registry doesn't answer.
    """
    if shutil.which("npm") is None:
        raise SkipTest("npm is not installed")
    if not _registry_answers():
        raise SkipTest("the npm registry can't be reached")


@cache
def _registry_answers() -> bool:
    return _npm(_cache(), "ping", "--fetch-retries=1", "--fetch-timeout=20000").returncode == 0


def installed(name: str, parent: Path = SOURCES) -> Path:
    """Return a directory with the app ``name``, ready to run.

    The directory is outside the source tree, so that other users can read it. Its name includes a
    hash of the app's files, and later runs reuse it.

    :raises SkipTest: npm is missing or can't reach a registry.
    """
    source = parent / name
    directory = _cache() / f"{name}-{_hash(source)}"
    with directory.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # another test process may be installing it
        if not (directory / INSTALLED).exists():
            _install(source, directory)
    return directory


def _cache() -> Path:
    """Return this user's cache directory for apps; refuse one that another user created."""
    path = Path(tempfile.gettempdir()) / f"ood-test-apps-{os.geteuid()}"
    path.mkdir(mode=0o755, exist_ok=True)
    status = path.lstat()
    assert path.is_dir() and not path.is_symlink() and status.st_uid == os.geteuid(), path
    path.chmod(0o755)
    return path


def _hash(source: Path) -> str:
    digest = hashlib.sha256()
    for path in sorted(source.iterdir()):
        if path.is_file():
            digest.update(path.name.encode() + b"\0" + path.read_bytes() + b"\0")
    return digest.hexdigest()[:12]


def _install(source: Path, directory: Path) -> None:
    require_registry()
    shutil.rmtree(directory, ignore_errors=True)
    shutil.copytree(source, directory, ignore=shutil.ignore_patterns("node_modules"))
    options = ("--omit=dev", "--no-audit", "--no-fund", "--prefer-offline", "--fetch-timeout=60000")
    done = _npm(directory, "ci", *options)
    assert done.returncode == 0, done.stderr
    (directory / INSTALLED).touch()


def _npm(directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["npm", *arguments],
        check=False,
        cwd=directory,
        env={**os.environ, **FOR_REGISTRY},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=INSTALL_SECONDS,
    )


def nodes() -> dict[int, str]:
    """Return the Nodes to test on by major version: OOD_TEST_NODES, else the one in PATH."""
    paths = _named() or [*filter(None, [shutil.which("node")])]
    return {int(_major(path)): path for path in paths}


def require_node(major: int) -> str:
    """:raises SkipTest: that version is missing."""
    if major not in nodes():
        raise SkipTest(f"Node {major} is not in OOD_TEST_NODES")
    return nodes()[major]


def every_node() -> list[str]:
    """Return the Node in PATH, and those of OOD_TEST_NODES that are other major versions."""
    found: dict[str, str] = {}
    for path in filter(None, [shutil.which("node"), *_named()]):
        found.setdefault(_major(path), path)
    return [*found.values()]


def _named() -> list[str]:
    return [path for path in os.environ.get("OOD_TEST_NODES", "").split(":") if path]


@cache
def _major(node: str) -> str:
    done = subprocess.run([node, "--version"], check=True, capture_output=True, text=True)
    return done.stdout.strip().removeprefix("v").partition(".")[0]
