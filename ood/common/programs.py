"""Runs programs synchronously.

The user and the whole environment are explicit, because an app's developer may control root's
variables and directories.
"""

from __future__ import annotations

import os
import pwd
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from tempfile import TemporaryFile
from typing import Any

from ood.common import userfiles
from ood.common.system import OUTSIDE_UNIT, SYSTEM_ENVIRONMENT, SYSTEM_PATH
from ood.errors import StartupError

QUERY_SECONDS = 5.0
"""Timeout of a program that only prints some state."""
NO_LOGIN = ("--home-dir", "/nonexistent", "--shell", "/usr/sbin/nologin")


def run_detached(
    command: Sequence[str], env: Mapping[str, str]
) -> subprocess.CompletedProcess[str]:
    """Run a program that must not be cut off, and wait for its end.

    Signals for this process's group or terminal don't reach it, and it writes to a file, because a
    pipe would break with this process. All its output is returned as ``stderr``.
    """
    with TemporaryFile("w+", encoding="utf-8", errors="replace") as output:
        status = subprocess.call(  # noqa: S603 - no shell
            command,
            env=env,
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
        output.seek(0)
        return subprocess.CompletedProcess(command, status, "", output.read())


def run_program(
    command: Sequence[str],
    *,
    env: Mapping[str, str] = SYSTEM_ENVIRONMENT,
    user: userfiles.UserIdentity | None = None,
    cwd: str = "/",
    text: str = "",
    timeout: float | None = None,
    pass_fds: Sequence[int] = (),
) -> subprocess.CompletedProcess[str]:
    """Run a program and wait for its end.

    :param env: its whole environment; the program is searched in its PATH.
    :param user: its user; None means this process's user.
    :param text: its standard input.
    :raises OSError: the program or directory doesn't exist.
    :raises subprocess.TimeoutExpired: it took longer than ``timeout`` seconds.
    """
    other: dict[str, Any] = {"pass_fds": pass_fds}
    with ExitStack() as stack:
        if user is not None:
            # Root's own programs may be in a directory that others can't access, as below /root.
            program = os.open(command[0], os.O_RDONLY | os.O_CLOEXEC)
            stack.callback(os.close, program)
            stack.enter_context(userfiles.acting_as(user))  # to enter the directory
            other = {"executable": f"/proc/self/fd/{program}", "pass_fds": (program, *pass_fds)}
            other |= {"user": user.uid, "group": user.gid, "extra_groups": user.groups}
        return subprocess.run(  # noqa: S603 - no shell
            command,
            env=env,
            cwd=cwd,
            input=text,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=timeout,
            check=False,
            **other,
        )


def program_output(*words: str, user: userfiles.UserIdentity | None = None) -> str:
    """Return a program's output; empty if it fails."""
    try:
        done = run_program(words, user=user, timeout=QUERY_SECONDS)
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return done.stdout.strip() if done.returncode == 0 else ""


def ensure_service_user(
    name: str, server: str, options: Sequence[str] = NO_LOGIN
) -> pwd.struct_passwd:
    """Return the user of a server that ood runs, which is created if necessary.

    :param options: for ``useradd``.
    :raises StartupError: it can't be created.
    """
    with suppress(KeyError):
        return pwd.getpwnam(name)
    useradd = shutil.which("useradd", path=SYSTEM_PATH)
    if useradd is not None:
        command = [useradd, "--system", "--user-group", "--no-create-home", *options]
        command += ("--comment", f"ood ({server})", name)
        if not os.access("/etc", os.W_OK):
            command = [*OUTSIDE_UNIT, *command]
        run_program(command)
    try:
        return pwd.getpwnam(name)
    except KeyError:
        problem = f"{server} needs its own user, and {name} can't be created"
        raise StartupError(problem, f"create it: useradd --system {name}") from None
