"""``ood export``: prints the server as a file, or writes an app's archive."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from pathlib import Path

import click
import yaml

from ood.cli.connection import routes
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext, Invocation
from ood.common.atomic import replace_file
from ood.common.userfiles import as_user_of
from ood.errors import UnavailableError
from ood.model.server_file import is_reference
from ood.text.dotenv import format_dotenv


class _Dumper(yaml.SafeDumper):
    """Writes each reference on one line."""


_Dumper.add_representer(
    dict,
    lambda dumper, value: dumper.represent_mapping(
        "tag:yaml.org,2002:map", value, flow_style=is_reference(value)
    ),
)


@command(
    "export",
    "ood export > server.yaml",
    "ood export --secrets secrets.env > server.yaml",
    "ood export --schema > server.schema.json",
    "ood export --app shop.example --to shop.tar",
)
@click.option("--schema", is_flag=True, help="Print the file's JSON Schema instead.")
@click.option("--secrets", metavar="FILE", help="Write the references' values to this file.")
@click.option("--app", type=APP, metavar="APP", help="Write this app's archive instead.")
@click.option("--to", metavar="FILE", help="The archive's name (default: APP.tar).")
def export_command(
    invocation: Invocation, schema: bool, secrets: str | None, app: str | None, to: str | None
) -> None:
    """Print the server's settings as YAML, or write one app's archive.

    A value that may be secret becomes a reference to an environment variable. The apps' data isn't
    included. See: ood help server-file

    An app's archive has its code, files, databases and variables, and nothing of the server. It
    runs elsewhere with ood init, or by its README. See: ood help leaving
    """
    if app is not None:
        from ood.cli.data.app_archive import export_app

        if schema or secrets is not None:
            raise click.UsageError("--app can't be combined with --schema or --secrets")
        if to == "-":
            raise click.UsageError("--to needs the name of a regular file")
        export_app(invocation, app, to or f"{app}.tar")
        return
    if to is not None:
        raise click.UsageError("--to needs --app")
    if schema and secrets is not None:
        raise click.UsageError("--schema can't be combined with --secrets")
    if secrets is not None and (secrets == "-" or not _is_replaceable(Path(secrets))):
        raise click.UsageError("--secrets needs the name of a regular file")
    if schema:
        from ood.cli.server_file.schema import generate_schema

        invocation.output.out.write(generate_schema())
    else:
        invocation.run(lambda session: _export(session, secrets))


def _is_replaceable(path: Path) -> bool:
    """Whether a path is new or a file, unlike the link ``/dev/stdout`` or a device."""
    return not os.path.lexists(path) or (os.path.isfile(path) and not os.path.islink(path))


def _write_secrets(path: Path, secrets: Mapping[str, str]) -> None:
    try:
        with as_user_of(path.parent):
            replace_file(path, format_dotenv(secrets).encode())
    except OSError as error:
        raise UnavailableError(f"can't write {path}: {error.strerror}") from None


async def _export(session: CommandContext, secrets: str | None) -> None:
    request = routes.export_server_secrets() if secrets else routes.export_server()
    output, export = session.output, await session.client.ask(request)
    if secrets:
        _write_secrets(Path(secrets), export.get("secrets", {}))
    if output.json:
        output.value(export["file"])
    else:
        yaml.dump(export["file"], output.out, _Dumper, sort_keys=False, width=sys.maxsize)
    for note in export["notes"]:
        output.remark(f"note: {note}")
