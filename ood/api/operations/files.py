"""Operations on an app's files. A path is relative to its directory, or begins with ``~/``."""

from __future__ import annotations

import posixpath

from ood.api import outcomes
from ood.api.commands.file_sender import FileSender
from ood.api.commands.files import PAGE_ENTRIES, TEXT_BYTES_MAX, AppFiles
from ood.api.commands.history import CommandHistory
from ood.api.downloads import Downloads
from ood.api.jsonschema import TEXT as TEXT_SCHEMA
from ood.api.jsonschema import schema_of, string_schema
from ood.api.operation import ActionTemplate, RunsOn, operation, require_subsystem
from ood.api.operations.backups import BackupOperationGroup
from ood.api.operations.commands import AS_APP
from ood.api.requests import QueryParameter, RequestBody, json_type, read_query, whole_number
from ood.api.responses import WebRequest
from ood.errors import Fault, InvalidError, OodError
from ood.interfaces import IController
from ood.interfaces.backups import IBackups
from ood.model.data.app_files import HOME, TextFile
from ood.model.data.backups import RestoreOrder

PATH_LENGTH_MAX = 4096
"""The kernel's limit."""
FILE_BYTES_MAX = 1 << 50
"""More than any disk has, and less than the shell can count."""


def _is_path(text: str) -> bool:
    is_inside = not text.startswith("/") and ".." not in text.split("/")
    return is_inside and "\0" not in text and len(text) <= PATH_LENGTH_MAX


def _is_entry(text: str) -> bool:
    return _is_path(text) and text != HOME and posixpath.basename(text) not in {"", "."}


def _is_name(text: str) -> bool:
    return _is_entry(f"./{text}") and "/" not in text


_WHERE = f"a path in the app's directory, or one that begins with {HOME}/"
_DIRECTORY = json_type(string_schema("A directory; empty for the app's."), _WHERE, valid=_is_path)
_PATH = json_type(string_schema("A file or directory."), _WHERE, valid=_is_entry)
_NAME = json_type(
    string_schema("A name in the same directory; with a slash, a path."),
    f"a file's name, or {_WHERE}",
    valid=lambda text: _is_name(text) or _is_entry(text),
)
_SEARCH = json_type(TEXT_SCHEMA, "part of a name", valid=lambda text: _is_name(f"-{text}"))
_CONTENT = json_type(
    string_schema("The whole text."),
    f"up to {TEXT_BYTES_MAX >> 10} KiB",
    valid=lambda text: len(text.encode()) <= TEXT_BYTES_MAX,
)
_SIZE = json_type(
    schema_of("integer", "In bytes."), "a size", valid=lambda size: 0 <= size <= FILE_BYTES_MAX
)
_REPLACE = json_type(schema_of("boolean", "Replace an existing file."), "true or false")
_VERSION = json_type(string_schema("From reading it."), "a string", valid=str.isalnum)

LIST_QUERY = (
    QueryParameter("path", _DIRECTORY, "The directory.", ""),
    QueryParameter("search", _SEARCH, "List only the names that contain this.", ""),
    QueryParameter(
        "offset", whole_number(0, 1 << 40), f"Entries to skip; a page has {PAGE_ENTRIES}.", 0
    ),
)
TEXT_QUERY = (QueryParameter("path", _PATH, "The file; required."),)
FILE = RequestBody("FilePath", {"path": _PATH}, ("path",))
TEXT = RequestBody(
    "FileText",
    {"path": _PATH, "content": _CONTENT, "version": _VERSION},
    ("path", "content", "version"),
)
RENAME = RequestBody("FileRename", {"path": _PATH, "name": _NAME}, ("path", "name"))
UPLOAD = RequestBody(
    "FileUpload", {"path": _PATH, "size": _SIZE, "replace": _REPLACE}, ("path", "size")
)
RESTORE = RequestBody(
    "FileRestore",
    {"path": _PATH, "at": json_type(string_schema("The name of a backup."), "a string")},
    ("path",),
)


class FileHandlers(BackupOperationGroup):
    """API handlers for the web interface's page of an app's files."""

    def __init__(
        self,
        controller: IController,
        files: AppFiles | None,
        downloads: Downloads,
        backups: IBackups | None,
        history: CommandHistory,
    ) -> None:
        super().__init__()
        self._controller, self._downloads, self._history = controller, downloads, history
        self._given_files, self._given_backups = files, backups

    def _files(self, app: str) -> AppFiles:
        self._controller.status(app)  # raises if there is no such app
        return require_subsystem(self._given_files, "can't reach apps' files")

    def _backups(self, app: str) -> IBackups:
        self._controller.status(app)
        return require_subsystem(self._given_backups, "doesn't support backups")

    @operation("GET /apps/{app}/files", "FileList", query=LIST_QUERY, **AS_APP)
    async def list_files(self, request: WebRequest, app: str) -> object:
        """A page of the entries of one of an app's directories."""
        return await self._files(app).entries(app, **read_query(request, LIST_QUERY))

    @operation("GET /apps/{app}/files/text", "TextFile", query=TEXT_QUERY, **AS_APP)
    async def read_text_file(self, request: WebRequest, app: str) -> object:
        """The content of a small text file."""
        files = self._files(app)
        if (path := read_query(request, TEXT_QUERY)["path"]) is None:
            raise InvalidError([Fault("path", "is missing", _WHERE)])
        return await files.read_text(app, path)

    @operation(
        "PUT /apps/{app}/files/text",
        "FileVersion",
        body=TEXT,
        open_keys=tuple(TEXT.keys),
        action=ActionTemplate("Edit the file {path} of {app}"),
        **AS_APP,
    )
    async def save_text_file(self, request: WebRequest, app: str) -> object:
        """Replace a text file atomically; fails with the code changed if it has another version."""
        files, body = self._files(app), TEXT.read(request)
        path = body.pop("path")
        return {"version": await files.save_text(app, path, TextFile(**body))}

    @operation(
        "POST /apps/{app}/files/upload",
        "StartedCommand",
        status=201,
        body=UPLOAD,
        open_keys=tuple(UPLOAD.keys),
        action=None,  # recorded until the upload ends
        **AS_APP,
    )
    async def upload_file(self, request: WebRequest, app: str) -> object:
        """Start a command whose input becomes a file. That appears once the command succeeds."""
        files, body = self._files(app), {"replace": False, **UPLOAD.read(request)}
        start = files.begin_upload(app, **body)
        return {"id": (await self._history.upload(request, app, body["path"], start)).id}

    @operation(
        "POST /apps/{app}/files/download",
        "Download",
        body=FILE,
        open_keys=("path",),
        action=ActionTemplate("Download the file {path} of {app}"),
        **{**AS_APP, "place": RunsOn.THIS},
    )
    async def download_file(self, request: WebRequest, app: str) -> object:
        """Return a link that downloads one of an app's files once, within a minute."""
        files, path = self._files(app), FILE.read(request)["path"]
        size, trial = await files.begin_download(app, path, 0)
        trial.close()
        return self._downloads.offer_stream(
            posixpath.basename(path), size, lambda link: FileSender(files, link).send(app, path)
        )

    @operation(
        "POST /apps/{app}/files/rename",
        status=204,
        body=RENAME,
        open_keys=tuple(RENAME.keys),
        action=ActionTemplate("Rename {path} of {app} to {name}"),
        **AS_APP,
    )
    async def rename_file(self, request: WebRequest, app: str) -> None:
        """Rename or move a file or directory, unless the new name is in use."""
        await self._files(app).rename(app, **RENAME.read(request))

    @operation(
        "POST /apps/{app}/files/delete",
        status=204,
        body=FILE,
        open_keys=("path",),
        action=ActionTemplate("Delete {path} of {app}"),
        **AS_APP,
    )
    async def delete_file(self, request: WebRequest, app: str) -> None:
        """Delete a file, or a directory with all that it contains."""
        await self._files(app).delete(app, **FILE.read(request))

    @operation(
        "POST /apps/{app}/files/directory",
        status=204,
        body=FILE,
        open_keys=("path",),
        action=ActionTemplate("Create the directory {path} of {app}"),
        **AS_APP,
    )
    async def create_directory(self, request: WebRequest, app: str) -> None:
        """Create an empty directory."""
        await self._files(app).make_directory(app, **FILE.read(request))

    @operation(
        "GET /apps/{app}/files/backups", "FileBackupList", **{**AS_APP, "errors": (409, 503)}
    )
    async def list_file_backups(self, _request: WebRequest, app: str) -> object:
        """The backups that contain an app, newest first."""
        backups = self._backups(app)
        try:
            saved = await backups.saved("", "")
        except OodError as error:
            if error.code != "no_backups" or backups.status().good:
                raise
            saved = []  # the first backup creates the repository
        own = (backup for backup in saved if any(site.name == app for site in backup.sites))
        return {"backups": [{"name": backup.name, "time": backup.time} for backup in own]}

    @operation(
        "POST /apps/{app}/files/restore",
        "BackupEvent",
        body=RESTORE,
        open_keys=tuple(RESTORE.keys),
        lines=True,
        action=ActionTemplate(
            "Restore {path} of {app} from a backup", outcomes.of_path_restore, loads_data=True
        ),
        **{**AS_APP, "errors": (409, 507)},
    )
    async def restore_file(self, request: WebRequest, app: str) -> bytes:
        """Restore one file or directory. If it exists, it is set aside, and the app restarts."""
        backups, order = self._backups(app), RestoreOrder(sites=(app,), **RESTORE.read(request))
        return await self._restore(request, backups, order)
