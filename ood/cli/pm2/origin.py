"""Finds the repository and branch of an imported app's git checkout."""

from __future__ import annotations

import os
import shutil
import subprocess
from shlex import join

from ood.cli.pm2.convert import ImportedApp
from ood.cli.pm2.files import evaluation_environment
from ood.common import userfiles
from ood.common.programs import run_program
from ood.errors import mask_credentials

GIT_SECONDS_MAX = 10.0
"""Timeout of a git command that reads only the checkout's references and index."""


def detect_origin(app: ImportedApp) -> None:
    """Make the branch that an app's directory pulls from its source, if that has all commits."""
    cwd = app.values["cwd"]
    head = _git(cwd, "symbolic-ref", "-q", "HEAD")
    fields = "--format=%(upstream:remotename) %(upstream:remoteref) %(upstream:trackshort)"
    upstream = _git(cwd, "for-each-ref", fields, "--", head).split() if head else []
    remote, ref, state = upstream if len(upstream) == 3 else ("origin", "", "")
    url = _git(cwd, "remote", "get-url", "--", remote)
    if not url:
        return
    if ":" not in url:
        url = os.path.normpath(os.path.join(cwd, url))
    # A deployment finds the other local changes, by comparing the files with the index.
    if state in {"=", "<"} and not _git(cwd, "diff-index", "--cached", "--name-only", "HEAD"):
        app.origin = {"source": url, "ref": ref.removeprefix("refs/heads/")}
        return
    why = "has staged or unpushed changes" if state else "follows no branch"
    command = join(("ood", "deploy", app.name, mask_credentials(url)))
    app.notes.append(f"source: not set, because {cwd} {why}; to deploy from git: {command}")


def _git(cwd: str, *arguments: str) -> str:
    """Run git as the checkout's owner, whose settings it obeys; return its output, if any."""
    git, repository = shutil.which("git"), os.path.join(cwd, ".git")
    if git is None:
        return ""
    try:
        owner = userfiles.owner_of(os.path.join(repository, "config"))
        user = userfiles.identity_of(owner) if os.geteuid() == 0 != owner else None
        done = run_program(
            (git, f"--git-dir={repository}", *arguments),
            env=evaluation_environment(user),
            user=user,
            timeout=GIT_SECONDS_MAX,
        )
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return "" if done.returncode else done.stdout.strip()
