"""``ood config --export``: writes an app's configuration for its repository."""

from __future__ import annotations

import json
from pathlib import Path

from ood.api.types import app_path
from ood.cli.session import CommandContext
from ood.common.atomic import replace_file
from ood.common.userfiles import as_user_of
from ood.errors import UnavailableError
from ood.model.document import App
from ood.model.schema import APP_KEYS
from ood.model.schema.key import every_key
from ood.model.sitefile import exported

STDOUT = "-"
EARLIER = "~"
"""Suffix of a replaced file."""
FILE_MODE = 0o644


async def export(session: CommandContext, app: str, file: str) -> None:
    """Write an app's settings to ``file``, without secrets and those of the machine."""
    configuration = await session.client.ask("GET", app_path(app, "config"))
    defaults = json.loads(json.dumps(every_key(App(), APP_KEYS)))  # noqa: TID251 - made here
    chosen = {key: value for key, value in configuration.items() if value != defaults.get(key)}
    values, left = exported(app, chosen)
    text = json.dumps(values, indent=2, ensure_ascii=False) + "\n"
    if file == STDOUT:
        session.output.out.write(text)
        return
    changed = _write(Path(file), text.encode())
    if session.output.json:
        session.output.value({"file": file, "changed": changed, "left": left})
        return
    session.output.sentence(
        f"{file} contains the settings of {app}: {', '.join(values) or 'none yet'}."
    )
    if left:
        session.output.sentence(f"Left out because they may be secret: {', '.join(left)}.")


def _write(path: Path, content: bytes) -> bool:
    """Write a file; return whether it replaced a different one, which is renamed.

    :raises UnavailableError: it can't be written.
    """
    try:
        with as_user_of(path.parent):
            before = path.read_bytes() if path.exists() else None
            if before == content:
                return False
            if before is not None:
                path.replace(path.with_name(path.name + EARLIER))
            replace_file(path, content, mode=FILE_MODE)
    except OSError as error:
        reason = f"can't write {path}: {error.strerror}"
        raise UnavailableError(reason, "specify another file: --export FILE") from None
    return True
