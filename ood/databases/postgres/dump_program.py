"""The program that reads PostgreSQL's dumps, outside the service and as the app's user.

It gets a dump as its standard input.
"""

from __future__ import annotations

import os
import stat
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from threading import Thread
from typing import IO

import msgspec

from ood.databases.dumps.decompression import decompressed_stdin
from ood.databases.dumps.relay_program import PIECE_BYTES
from ood.databases.postgres.core.digest import digest_dump
from ood.databases.postgres.core.lexer import DumpError, DumpItem, Lexer
from ood.databases.postgres.core.outline import DumpOutline, DumpSummary
from ood.databases.postgres.libpq import ServerError
from ood.databases.postgres.loader import DumpLoader, LoadOptions
from ood.system.programs.protocol import HelperProgram, HelperProgramError

HEADER_BYTES = 512
"""Size of a header of tar, which also covers that of pg_dump's own format."""
ERROR_BYTES_MAX = 1000
ARCHIVE, CUSTOM, FORMAT_OFFSET = b"PGDMP", b"\1", 10
TAR, TAR_OFFSET, TAR_FIRST_MEMBER = b"ustar", 257, b"toc.dat\0"
WRITERS = {15: 16, 16: 17}
"""The first version of pg_dump that writes each minor version of the archive format."""


class DumpJob(msgspec.Struct, frozen=True, kw_only=True):
    """A request to summarise, checksum or load a PostgreSQL dump.

    Without ``load`` or ``digest``, the dump is only summarised.

    :ivar restore: path of pg_restore.
    :ivar digest: whether to compute a checksum of each object.
    :ivar zoned: whether the checksums include timestamps with a time zone.
    """

    restore: str
    load: LoadOptions | None = None
    digest: bool = False
    zoned: bool = True


class DumpJobResult(msgspec.Struct, frozen=True, kw_only=True):
    """The summary and digest of a dump, or the remarks on its load.

    :ivar adaptations: messages about changes that a load made to suit this server.
    :ivar omissions: messages about content that a load left out.
    :ivar digest: a checksum for each object in the dump.
    """

    summary: DumpSummary | None = None
    adaptations: list[str] = []
    omissions: list[str] = []
    digest: dict[str, str] = {}


PROGRAM = HelperProgram("the process that reads the dump", __name__, DumpJob, DumpJobResult)


def main(request: DumpJob) -> DumpJobResult:
    """Summarise, checksum or load the PostgreSQL dump on standard input."""
    try:
        return _do(request)
    except DumpError as error:
        raise HelperProgramError(error.message, error.hint) from None
    except ServerError as error:
        raise HelperProgramError(f"PostgreSQL: {error}") from None


def _do(job: DumpJob) -> DumpJobResult:
    items = _items(job.restore, decompressed_stdin(DumpError))
    if job.load is not None:
        adaptations, omissions = DumpLoader(job.load).run(items)
        return DumpJobResult(adaptations=adaptations, omissions=omissions)
    outline = DumpOutline()
    statements = outline.follow(items)
    sums = digest_dump(statements, zoned=job.zoned) if job.digest else {}
    for _ in statements:
        pass
    return DumpJobResult(summary=outline.summary(), digest=sums)


def _items(restore: str, dump: IO[bytes]) -> Iterator[DumpItem]:
    if dump is not sys.stdin.buffer:  # a snapshot's compressed archive
        header = dump.read(HEADER_BYTES)
        dump.seek(0)
        return _restored(restore, "custom", header, _Feeder(dump))
    header = b""
    if stat.S_ISREG(os.fstat(0).st_mode):
        os.lseek(0, 0, os.SEEK_SET)
        header = os.pread(0, HEADER_BYTES, 0)
    is_tar = header.startswith(TAR, TAR_OFFSET)
    if not is_tar and not header.startswith(ARCHIVE):
        return iter(Lexer(dump.read))
    if header.startswith(TAR_FIRST_MEMBER):
        return _restored(restore, "tar", os.pread(0, HEADER_BYTES, HEADER_BYTES))
    if not is_tar and header[FORMAT_OFFSET : FORMAT_OFFSET + 1] in {CUSTOM, b""}:
        return _restored(restore, "custom", header)
    raise DumpError(
        "this is an archive of files, or part of a dump in pg_dump's directory format",
        "unpack it, convert the directory, and load the result: pg_restore -f dump.sql DIRECTORY",
    )


class _Feeder(Thread):
    """Writes a dump into a pipe.

    :ivar pipe: the reading end.
    """

    def __init__(self, dump: IO[bytes]) -> None:
        super().__init__(daemon=True)
        self._dump = dump
        self._error: Exception | None = None
        self.pipe, self._inlet = os.pipe()
        self.start()

    def run(self) -> None:
        try:
            while piece := self._dump.read(PIECE_BYTES):
                with suppress(BrokenPipeError):  # read on, because the checksum comes last
                    while piece:
                        piece = piece[os.write(self._inlet, piece) :]
        except (DumpError, OSError) as error:
            self._error = error
        finally:
            os.close(self._inlet)

    def check(self) -> None:
        """Wait for the thread, and raise its error if it had one.

        :raises DumpError: the dump is damaged.
        """
        self.join()
        if self._error is not None:
            raise self._error


def _restored(
    restore: str, kind: str, header: bytes, feeder: _Feeder | None = None
) -> Iterator[DumpItem]:
    """Yield an archive's SQL. pg_restore only converts it, and has no connection."""
    with open(os.memfd_create("errors"), "rb") as errors:
        command = (restore, f"--format={kind}", "--create", "--file=-")
        stdin = feeder.pipe if feeder else None
        process = subprocess.Popen(command, stdin=stdin, stdout=subprocess.PIPE, stderr=errors)  # noqa: S603 - PostgreSQL's program
        if stdin is not None:
            os.close(stdin)
        output = process.stdout
        assert output is not None

        def read(size: int) -> bytes:
            data = output.read(size)
            if not data and feeder:
                feeder.check()
            if not data and process.wait() != 0:
                said = os.pread(errors.fileno(), ERROR_BYTES_MAX, 0).decode("utf-8", "replace")
                raise _unreadable(" ".join(said.split()), header)
            return data

        yield from Lexer(read)


def _unreadable(said: str, header: bytes) -> DumpError:
    if "unsupported version" in said:
        minor = header[len(ARCHIVE) + 1]
        version = WRITERS.get(minor, max(WRITERS.values()) + 1)
        return DumpError(
            f"the dump is an archive from pg_dump {version} or newer, which this server's "
            "pg_restore can't read",
            f"install postgresql-client-{version} or newer, or dump as SQL: pg_dump --format=plain",
        )
    return DumpError(f"the dump is incomplete or damaged: {said}", "create or copy it again")
