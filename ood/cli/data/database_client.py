"""Runs a database's client for ``ood database shell`` and ``dump``.

Root runs it as the app's user. That user can take over the process, so it gets neither root's
environment nor root's terminal.
"""

from __future__ import annotations

import fcntl
import os
import pwd
import re
import resource
import subprocess
import termios
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import Any

from ood.cli.apps.relay import RelayedStream, open_pty, relay
from ood.cli.connection import responses
from ood.cli.console.input import STDIN, read_text
from ood.cli.files import is_stream
from ood.common import userfiles
from ood.common.atomic import write_error_remedy
from ood.common.descriptors import create_memfd, read_memfd
from ood.common.system import SYSTEM_PATH
from ood.common.userfiles import replacing
from ood.errors import OodError
from ood.model.data.altered_tables import ATTEMPTS, altered_table_warnings, altered_tables
from ood.model.logins import NO_FILES, SECRET_FILE

WITH_SECRET = 'secret=/proc/self/fd/$1; shift; exec "$@" 3<"$secret"'  # noqa: S105
"""Shell script that opens the descriptor from which a database client reads its secret."""
PASSED = ("TERM", "LANG", "LC_ALL", "LC_CTYPE", "LC_MESSAGES", "TZ")
"""Variables of root that the client gets."""
SQL_CLIENTS = ("psql", "mariadb", "mysql")
"""Clients with commands that start programs, such as ``\\!``."""
REDIS_CLIENTS = ("redis-cli", "valkey-cli")
REDIS_ERROR = re.compile(
    rb"\n(?:(?:ERR|WRONGTYPE|WRONGPASS|NO(?:AUTH|PERM|SCRIPT|GROUP|REPLICAS)|BUSY(?:KEY|GROUP)?|OOM"
    rb"|MISCONF|READONLY|EXECABORT|LOADING|MOVED|CROSSSLOT|MASTERDOWN) .*\n\n"
    rb"|Invalid argument\(s\)\n)"
)
"""How these clients print a failed command of their input; they exit with 0 all the same."""
REDIS_ERROR_BYTES_MAX = 1024
"""Output to keep for an error that arrives in two pieces."""

OutputObserver = Callable[[int, bytes], bytes]
"""``watch(target, data)`` sees each piece of a client's output, and returns it."""


class DatabaseClientError(OodError):
    """A database client failed."""

    code = "database"


def run_shell(program: responses.ClientProgram) -> None:
    """Run a database client interactively, or on the statements in standard input.

    :raises DatabaseClientError: the client failed, and has printed the reason.
    """
    try:
        status = _run_on_terminal(program) if os.isatty(0) else _run_script(program)
    except BrokenPipeError:
        raise
    except OSError as error:
        raise DatabaseClientError(f"the database client failed: {error.strerror}") from None
    _check(program, status, b"")


def write_dump(program: responses.ClientProgram, file: str | None) -> list[str]:
    """Dump a database to ``file``, or to standard output if ``file`` is None.

    An existing file is replaced only once the dump is complete.

    If tables are altered meanwhile, a dump to a regular file is retried; one to a stream fails.

    :param program: the dump command and its credentials, from the API.
    :return: warnings about data that the dump may lack.
    :raises DatabaseClientError: the dump failed or couldn't be written.
    """
    try:
        if file is None:
            _dump_once(program, 1)
        elif is_stream(file):
            with open(file, "wb") as stream:
                _dump_once(program, stream.fileno())
        else:
            return _dump_to_file(program, file)
    except OSError as error:
        hint = write_error_remedy(error, "choose another file")
        raise DatabaseClientError(
            f"can't write {file or 'the dump'}: {error.strerror}", hint
        ) from None
    return []


def _dump_to_file(program: responses.ClientProgram, file: str) -> list[str]:
    if userfiles.is_directory(file):
        raise DatabaseClientError(f"{file} is a directory", "specify a file in it")
    with replacing(file) as output:
        warnings = _dump_undisturbed(program, output)
        if os.fstat(output).st_size == 0:
            raise DatabaseClientError("the database client produced no output")
    return warnings


def _run_script(program: responses.ClientProgram) -> int:
    """Run a client on this process's standard input; return its status."""
    client = os.path.basename(program["arguments"][0])
    if client == "mongosh":  # its prompt would go on after errors, and exit with 0
        arguments = [word for word in program["arguments"] if word != "--shell"]
        script = read_text(STDIN)
        program = {**program, "arguments": [*arguments, "--file", SECRET_FILE], "secret": script}
    if client not in REDIS_CLIENTS:
        return _run(program, 0, 1, 2)
    tail, failed = b"\n", False

    def watch(target: int, data: bytes) -> bytes:
        nonlocal tail, failed
        failed |= target == 2 or REDIS_ERROR.search(tail + data) is not None
        tail = (tail + data)[-REDIS_ERROR_BYTES_MAX:]
        return data

    status = _run(program, 0, 1, 2, watch)
    if failed and not status:
        raise DatabaseClientError(
            "a command failed; the Redis client still ran the remaining commands"
        )
    return status


def _run(
    program: responses.ClientProgram,
    stdin: int,
    stdout: int,
    stderr: int,
    watch: OutputObserver = lambda _, data: data,
) -> int:
    """Run a client without a terminal; return its status. SQL clients can't start programs.

    This process writes the output, because clients overlook errors such as a full disk.
    """

    def forbid_processes() -> None:
        resource.setrlimit(resource.RLIMIT_NPROC, (0, 0))

    has_commands = os.path.basename(program["arguments"][0]) in SQL_CLIENTS
    with _started(
        program,
        stdin=stdin,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        preexec_fn=forbid_processes if has_commands else None,
    ) as client:
        assert client.stdout is not None and client.stderr is not None, "they were asked for"
        targets = {client.stdout.fileno(): stdout, client.stderr.fileno(): stderr}
        relay(
            RelayedStream(source, target, partial(watch, target))
            for source, target in targets.items()
        )
        return client.wait()


def _dump_once(program: responses.ClientProgram, output: int) -> None:
    if altered := _dump(program, output):
        reason = f"the dump may lack rows: {', '.join(altered)} changed while it was written"
        raise DatabaseClientError(reason, "try again after the migration, or dump into a FILE")


def _dump_undisturbed(program: responses.ClientProgram, file: int) -> list[str]:
    altered: list[str] = []
    for _ in range(ATTEMPTS):
        os.ftruncate(file, 0)
        os.lseek(file, 0, os.SEEK_SET)
        if not (altered := _dump(program, file)):
            break
    return altered_table_warnings(altered)


def _dump(program: responses.ClientProgram, output: int) -> list[str]:
    """Write a dump; return the tables that were altered meanwhile."""
    before = _layout(program)
    _run_checked(program, subprocess.DEVNULL, output)
    return altered_tables(before, _layout(program))


def _layout(program: responses.ClientProgram) -> list[str]:
    if not (query := program.get("layout")):
        return []
    with (
        open(create_memfd(query["text"].encode()), "rb") as text,
        open(create_memfd(b""), "rb") as lines,
    ):
        _run_checked({**program, "arguments": query["arguments"]}, text.fileno(), lines.fileno())
        return read_memfd(lines.fileno()).decode(errors="replace").splitlines()


def _run_checked(program: responses.ClientProgram, stdin: int, stdout: int) -> None:
    errors = create_memfd(b"")
    try:
        _check(program, _run(program, stdin, stdout, errors), read_memfd(errors))
    finally:
        os.close(errors)


def _run_on_terminal(program: responses.ClientProgram) -> int:
    """Run a client on a terminal of its own, which is connected to this one; return its status."""

    def take_terminal() -> None:
        fcntl.ioctl(0, termios.TIOCSCTTY, 0)

    with open_pty() as (inner, streams), ExitStack() as stack:
        try:
            ends = {"stdin": inner, "stdout": inner if os.isatty(1) else 1, "stderr": inner}
            client = stack.enter_context(_started(program, preexec_fn=take_terminal, **ends))
        finally:
            os.close(inner)
        relay(streams)
        return client.wait()


@contextmanager
def _started(program: responses.ClientProgram, **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Start a client in a session of its own, with its secret in an anonymous file."""
    secret = create_memfd(program["secret"].encode())
    try:
        os.fchmod(secret, 0o600)
        env = {"PATH": SYSTEM_PATH, **os.environ}
        if os.geteuid() == 0:
            user = userfiles.identity_of(pwd.getpwnam(program.get("user") or "nobody").pw_uid)
            os.fchown(secret, user.uid, user.gid)
            options |= {"user": user.uid, "group": user.gid, "extra_groups": user.groups}
            options["cwd"] = _working_directory(user)
            env = {name: os.environ[name] for name in PASSED if name in os.environ}
            env |= {"PATH": SYSTEM_PATH, **dict.fromkeys(NO_FILES, os.devnull)}
        client = subprocess.Popen(  # noqa: S603 - a constant script
            ("/bin/sh", "-c", WITH_SECRET, "sh", str(secret), *program["arguments"]),
            env={**env, **program["env"]},
            pass_fds=[secret],
            start_new_session=True,
            **options,
        )
    finally:
        os.close(secret)
    with client:
        try:
            yield client
        finally:
            client.kill()


def _working_directory(user: userfiles.UserIdentity) -> str:
    """Return the present directory if a user can reach it, for commands such as ``\\copy``."""
    with suppress(OSError), userfiles.acting_as(user):
        os.stat(f"{os.getcwd()}/.")
        return os.getcwd()
    return "/"


def _check(program: responses.ClientProgram, status: int, errors: bytes) -> None:
    if status:
        why = " ".join(errors.decode("utf-8", "replace").split())
        name = os.path.basename(program["arguments"][0])
        raise DatabaseClientError(f"{name}: {why or f'it exited with status {status}'}")
