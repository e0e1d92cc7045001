"""Migrates a state directory of ood 1.1 or older, whose only app got all unknown hosts."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from ood.common.atomic import replace_file
from ood.common.paths import DOCUMENT_FILE, VERSIONS_DIRECTORY
from ood.errors import InvalidError
from ood.model.document import Document
from ood.model.schema.checks import read_document
from ood.store.config_file import DIRECTORY_MODE, encode

MARK = "default-app-is-set"
"""In the directory of versions: the migration is done, or was never needed."""


def migrate_default_app(home: Path, *, is_new: bool) -> None:
    """Give that app the setting ``default``, once, so that its visitors still reach it.

    The store takes this for an edit by hand. After a failure, the next start tries again.
    """
    mark, path = home / VERSIONS_DIRECTORY / MARK, home / DOCUMENT_FILE
    with suppress(OSError, InvalidError):
        if not (is_new or mark.exists()) and path.exists():
            document = read_document(path.read_bytes())
            if name := _only_app(document):
                app = replace(document.app(name), default=True)
                replace_file(path, encode(document.with_app(name, app)))
        mark.parent.mkdir(mode=DIRECTORY_MODE, exist_ok=True)
        mark.touch()


def _only_app(document: Document) -> str | None:
    if any(app.default for app in document.apps.values()):
        return None
    names = [
        name
        for name, app in document.apps.items()
        if app.serves_http and name != document.settings.web_domain
        if not (app.clone_of or app.port_addresses or app.direct_port)
    ]
    return names[0] if len(names) == 1 else None
