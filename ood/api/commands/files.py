"""Reads and changes an app's files by running ``files.sh`` as the app.

The service opens none of them, and treats the script's output as the app's.
"""

from __future__ import annotations

import hashlib
import posixpath
import re
from collections.abc import Callable
from contextlib import closing
from datetime import datetime, timezone
from pathlib import Path

from ood.api.commands.piped import PipedCommand, PipedCommands
from ood.common.clock import to_rfc3339
from ood.errors import (
    ConcurrentChangeError,
    ConflictError,
    NotFoundError,
    OodError,
    UnavailableError,
)
from ood.model.apps.run_protocol import ALWAYS, RunRequest, RunResult
from ood.model.data.app_files import FileEntry, FileList, Persistence, TextFile

PAGE_ENTRIES = 500
"""Entries in one response, which a browser shows without delay."""
TEXT_BYTES_MAX = 256 << 10
"""Largest file to edit; even with JSON's escapes, it fits into a request."""
OUTPUT_BYTES_MAX = 1 << 20
"""More than a page of entries or a text file takes."""
ERROR_BYTES_MAX = 1000
ACTION_SECONDS = 600.0
"""Timeout of an action other than a transfer; deleting a large directory takes longest."""

# Read at once, because an upgrade replaces the file.
_SCRIPT = Path(__file__).with_name("files.sh").read_text("utf-8")
_ENTRY = re.compile(r"(?s)([l-])([w-])(\w) (\d{1,19}) (-?\d{1,19}) (.+)")
_LAST_SECOND = 2**37

FindPersistence = Callable[[str, str, bool, bool], Persistence]
"""``find(app, path, is_directory, writable)``."""


class NameInUseError(ConflictError):
    """A file or directory with that name exists."""

    code = "exists"


_ERRORS: dict[int, type[OodError]] = {3: NotFoundError, 4: NameInUseError, 5: ConcurrentChangeError}


class FileAction:
    """A run of the script.

    :ivar output: what it has printed, and the caller hasn't taken yet.
    """

    def __init__(self, command: PipedCommand, failure: str) -> None:
        self.command, self._failure = command, failure
        self.output = self._errors = b""

    async def read(self) -> bool:
        """Wait a while for more output; return False at the end.

        :raises OodError: the action has failed.
        """
        news = await self.command.read()
        self.output += news.stdout
        self._errors = (self._errors + news.stderr)[-ERROR_BYTES_MAX:]
        if news.result is not None and (news.result.error or news.result.status):
            raise self._error(news.result)
        return news.result is None

    def _error(self, result: RunResult) -> OodError:
        last = self._errors.decode(errors="replace").strip().rpartition("\n")[2]
        reason = result.error or last.rpartition(": ")[2] or f"exit status {result.status}"
        kind = _ERRORS.get(result.status, ConflictError)
        return kind(f"{self._failure}: {reason[0].lower()}{reason[1:]}", result.hint)

    def close(self) -> None:
        self.command.close()


class AppFiles:
    """The actions on apps' files. Each fails with an :class:`~ood.errors.OodError`."""

    def __init__(self, commands: PipedCommands, persistence: FindPersistence) -> None:
        self.clock = commands.clock
        self._commands, self._persistence = commands, persistence

    async def entries(self, app: str, path: str, search: str, offset: int) -> FileList:
        pattern = "*{}*".format(re.sub(r"[*?[\\]", r"\\\g<0>", search))
        output = await self._run(app, "list", "list", path, pattern, offset + 1, PAGE_ENTRIES + 1)
        lines = output.decode(errors="replace").split("\0")
        found = [
            FileEntry(
                name=entry[6],
                type="directory" if entry[3] == "d" else "file" if entry[3] == "f" else "other",
                size=int(entry[4]),
                modified=_time(int(entry[5])),
                is_link=entry[1] == "l",
                writable=entry[2] == "w",
                persistence="missing"
                if entry[3] == "l"
                else self._persistence(
                    app, f"{path or '.'}/{entry[6]}", entry[3] == "d", entry[2] == "w"
                ),
            )
            for entry in filter(None, map(_ENTRY.fullmatch, lines))
        ]
        return FileList(files=tuple(found[:PAGE_ENTRIES]), more=len(found) > PAGE_ENTRIES)

    async def read_text(self, app: str, path: str) -> TextFile:
        output = await self._run(app, "open", "read_file", path, TEXT_BYTES_MAX + 1)
        content, hint = output.partition(b"\n")[2], "download it instead"
        if len(content) > TEXT_BYTES_MAX:
            raise ConflictError(f"{path} is larger than {TEXT_BYTES_MAX >> 10} KiB", hint)
        text = content.decode(errors="replace")
        if "\0" in text or text.encode() != content:
            raise ConflictError(f"{path} isn't UTF-8 text", hint)
        return TextFile(content=text, version=_version_of(content))

    async def save_text(self, app: str, path: str, text: TextFile) -> str:
        """Replace a file, unless it has another version by now; return the new version."""
        content = text.content.encode()
        await self._run(app, "save", "replace", path, len(content), text.version, data=content)
        return _version_of(content)

    async def rename(self, app: str, path: str, name: str) -> None:
        target = name if "/" in name else f"{posixpath.dirname(path) or '.'}/{name}"
        await self._run(app, "rename", "rename", path, target)

    async def delete(self, app: str, path: str) -> None:
        await self._run(app, "delete", "delete", path)

    async def make_directory(self, app: str, path: str) -> None:
        await self._run(app, "create", "make_directory", path)

    async def begin_upload(self, app: str, path: str, size: int, *, replace: bool) -> PipedCommand:
        """Return a command that takes the file's content, and puts it in place once complete."""
        action = await self._start(app, "upload", "replace" if replace else "create", path, size)
        await self._first_line(action)
        return action.command

    async def begin_download(self, app: str, path: str, *most: int) -> tuple[int, FileAction]:
        """Return a file's size, and the action whose output is its content."""
        action = await self._start(app, "download", "read_file", path, *most)
        size = await self._first_line(action)
        if not size.isdigit():
            action.close()
            raise ConflictError(f"can't download {path}: its size is unknown")
        return int(size), action

    async def _start(
        self, app: str, verb: str, action: str, path: str, *more: object
    ) -> FileAction:
        arguments = ("/bin/sh", "-c", _SCRIPT, "files.sh", action, path, *map(str, more))
        order = RunRequest(app=app, arguments=arguments, yields=ALWAYS)
        return FileAction(await self._commands.start(order), f"can't {verb} {path or 'the files'}")

    async def _run(
        self, app: str, verb: str, action: str, path: str, *more: object, data: bytes = b""
    ) -> bytes:
        with closing(await self._start(app, verb, action, path, *more)) as running:
            await running.command.write(data)  # the script notices if a part is missing
            running.command.end_input()
            await self._read_until(running, lambda: False)
            return running.output

    async def _first_line(self, action: FileAction) -> bytes:
        try:
            await self._read_until(action, lambda: b"\n" in action.output)
        except OodError:
            action.close()
            raise
        line, _, action.output = action.output.partition(b"\n")
        return line[:20]

    async def _read_until(self, action: FileAction, is_enough: Callable[[], bool]) -> None:
        deadline = self.clock.seconds() + ACTION_SECONDS
        while await action.read() and not is_enough():
            if len(action.output) > OUTPUT_BYTES_MAX or self.clock.seconds() > deadline:
                raise UnavailableError("the app's files don't respond as they should")


def _version_of(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def _time(seconds: int) -> str:
    return to_rfc3339(datetime.fromtimestamp(min(max(seconds, 0), _LAST_SECOND), timezone.utc))
