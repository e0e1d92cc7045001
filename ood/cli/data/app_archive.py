"""``ood export --app``, and ``ood init`` of the archive that it writes."""

from __future__ import annotations

import os
import tarfile
import zlib
from collections.abc import Mapping
from contextlib import suppress
from shlex import quote
from typing import Any

import click

from ood.cli.connection import routes
from ood.cli.console.prompts import ROOT, confirm_root
from ood.cli.deploying.deploy import run_deployment
from ood.cli.omissions import NOT_RESTORED, report_gaps
from ood.cli.session import CommandContext, Invocation
from ood.common import userfiles
from ood.model.data.app_archive import MANIFEST

FOR_SOURCES = ("ref", "directory", "prebuilt", "commit", "database")
"""The options of ``ood init`` that an archive has already decided."""


def export_app(invocation: Invocation, app: str, file: str) -> None:
    invocation.require_local("export")
    file = os.path.abspath(file)

    async def work(session: CommandContext) -> None:
        result = (await run_deployment(session, routes.export_app(app), {"file": file})).finished()
        output = session.output
        output.result({"file": file, **result}, f"Exported {app} to {file}.")
        for note in () if output.json else result["notes"]:
            output.say(f"Left out: {note}")
        report_gaps(invocation, result["gaps"], "Missing")

    invocation.run(work)


def is_app_archive(source: str) -> bool:
    """Whether a source is a file that begins like an app's archive, however it goes on."""
    with (
        suppress(OSError, EOFError, ValueError, zlib.error, tarfile.TarError),
        open(userfiles.open_file(os.path.abspath(source)), "rb") as file,
        tarfile.open(fileobj=file, mode="r|*") as archive,
    ):
        return (first := archive.next()) is not None and first.name.endswith(f"/{MANIFEST}")
    return False


def init_from_archive(
    invocation: Invocation, app: str, options: Mapping[str, Any], values: Mapping[str, Any]
) -> None:
    """Create an app from its archive.

    :param options: the parsed options of ``ood init``.
    :param values: the app settings given by those options.
    """
    invocation.require_local("init")
    for name in filter(options.get, FOR_SOURCES):
        raise click.UsageError(f"--{name} can't be combined with an exported app")
    if values.get("user") in ROOT and not options["yes"]:
        confirm_root(invocation.output)
    config = {key: value for key, value in values.items() if key != "env"}
    config |= {f"env.{name}": value for name, value in values.get("env", {}).items()}
    config |= {"cwd": os.path.abspath(options["cwd"])} if options["cwd"] else {}
    body = {"file": os.path.abspath(options["source"]), "config": config}

    async def work(session: CommandContext) -> None:
        result = (await run_deployment(session, routes.import_app(app), body)).finished()
        output = session.output
        output.result({"name": app, **result}, f"Added {app}, with its data.")
        for note in () if output.json else result["notes"]:
            output.sentence(f"  {note}")
        report_gaps(invocation, result["gaps"], NOT_RESTORED)
        if not output.json:
            output.advise("Next", f"ood start {quote(app)}")

    invocation.run(work)
