"""Turns a saved app into a saved clone, which is then restored like any other. This blocks."""

from __future__ import annotations

import dataclasses
import os
import shutil
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import msgspec
from msgspec.structs import replace

from ood.control.clones.rewriting import AddressRewriter
from ood.control.clones.settings import CloneBlueprint
from ood.control.settings.provenance import configure_for_release, without_release
from ood.model.deployment.build_variables import changed_variables, with_variables
from ood.model.deployment.release import Release
from ood.snapshots import app_secrets, referenced_files
from ood.snapshots.inventory import DATA, RELEASE
from ood.snapshots.saved_app import CERTIFICATES, RECORDS, SavedAppDirectory
from ood.store import surroundings
from ood.system.programs import offloading
from ood.system.redaction import (
    edit_text,
    is_env_file,
    redact_passwords,
    source_paths,
    without_variables,
)


@dataclass
class ConversionResult:
    """The passwords and addresses found while converting a saved app into a clone.

    :ivar redacted: the files in which a password was overwritten, apart from env files.
    :ivar has_traces: whether the release's files have the original's addresses or passwords.
    """

    redacted: list[str] = field(default_factory=list)
    has_traces: bool = False


def convert_to_clone(
    saved: SavedAppDirectory, blueprint: CloneBlueprint, record: Release
) -> ConversionResult:
    """Rewrite a saved app in place, so that restoring it creates the clone.

    This replaces its name and settings, removes its certificates and ood's secrets for it, and
    overwrites the variables and passwords that the clone must not get.

    :param saved: a temporary export of the original app's files and databases.
    :param blueprint: provides the clone's name and settings.
    :param record: the record of the saved release.
    """
    for name in (
        CERTIFICATES,
        app_secrets.DIRECTORY,
        referenced_files.DIRECTORY,
        surroundings.DIRECTORY,
    ):
        with suppress(FileNotFoundError):
            shutil.rmtree(saved.path / name)
    record = _cloned_record(blueprint, record)
    (saved.path / RECORDS / "release.json").write_bytes(msgspec.json.encode(record))
    manifest = saved.read_info()
    # Without its login, an external database is restored into a new local one.
    databases = tuple(
        replace(database, external=None, server="") for database in manifest.databases
    )
    saved.write(
        replace(manifest, name=blueprint.name, databases=databases, borrowed={}, lenders=()),
        configure_for_release(blueprint.name, blueprint.settings(), record)[0],
    )
    variables = [*blueprint.overrides] if blueprint.order.secrets else None
    traces = [*map(os.fsencode, blueprint.traces)]
    work = partial(_edit_trees, saved, blueprint.rewriter, traces, variables)
    return offloading.run_in_child_if_large(work, [saved.path])


def _cloned_record(blueprint: CloneBlueprint, original: Release) -> Release:
    """Count the variables that cloning rewrites as built in: traces of them cause a rebuild."""
    record = blueprint.release(replace(original, current=False))
    is_outdated = changed_variables(original, without_release(blueprint.app), "")
    if is_outdated or not (original.build_variables and blueprint.order.secrets):
        return record
    unchanged = dataclasses.replace(blueprint, order=replace(blueprint.order, config={}))
    return with_variables(record, unchanged.settings(), "")


def _edit_trees(
    saved: SavedAppDirectory,
    rewriter: AddressRewriter,
    traces: Collection[bytes],
    variables: Collection[str] | None,
) -> ConversionResult:
    """Retarget links, and remove variables and passwords, in a saved app's files.

    :param variables: those to remove from env files; None for all.
    """
    found = ConversionResult()

    def edit(tree: str, content: bytes) -> bytes:
        edited = redact_passwords(content, rewriter.passwords)
        if tree == RELEASE and not found.has_traces:
            found.has_traces = any(trace in content for trace in traces)
        return edited

    for tree in (RELEASE, DATA):
        for path in source_paths(saved.tree(tree)):
            if path.is_symlink():
                _retarget(path, rewriter)
            elif is_env_file(path.name):
                edit_text(path, partial(without_variables, variables))
            if edit_text(path, partial(edit, tree)):
                found.redacted.append(str(path.relative_to(saved.tree(tree))))
    return found


def _retarget(link: Path, rewriter: AddressRewriter) -> None:
    old, status = os.readlink(link), link.lstat()
    if (new := rewriter.rewrite_path(old)) != old:
        link.unlink()
        link.symlink_to(new)
        os.utime(link, ns=(status.st_atime_ns, status.st_mtime_ns), follow_symlinks=False)
        os.lchown(link, status.st_uid, status.st_gid)
