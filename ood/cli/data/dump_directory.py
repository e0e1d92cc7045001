"""Packs a ``mongodump`` directory, because the service loads single files."""

from __future__ import annotations

import os
import tarfile
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import IO

from ood.common import userfiles
from ood.errors import ConflictError
from ood.model.data.mongodump import is_collection_file


@contextmanager
def as_single_file(path: str, spool: str) -> Iterator[str]:
    """Provide a temporary archive in ``spool`` if ``path`` is such a directory, else ``path``."""
    with ExitStack() as stack:
        try:
            if userfiles.is_directory(path) and (files := [*_collection_files(Path(path))]):
                packed = stack.enter_context(tempfile.NamedTemporaryFile(dir=spool, buffering=0))
                _pack(files, Path(path).parent, packed)
                path = packed.name
        except OSError as error:
            raise ConflictError(f"can't copy {path} to {spool}: {error.strerror}") from None
        yield path


def _collection_files(directory: Path, *, nested: bool = True) -> Iterator[Path]:
    """Yield the files of a whole dump, or of one database in it."""
    for name in sorted(userfiles.names_in(directory)):
        if is_collection_file(name):
            yield directory / name
        elif nested and userfiles.is_directory(directory / name):
            yield from _collection_files(directory / name, nested=False)


def _pack(files: Iterable[Path], base: Path, target: IO[bytes]) -> None:
    """Write a tar archive of ``files``, with names relative to ``base``."""
    with tarfile.open(fileobj=target, mode="w") as archive:
        for path in files:
            with open(userfiles.open_file(path), "rb") as file:
                member = tarfile.TarInfo(str(path.relative_to(base)))
                member.size = os.fstat(file.fileno()).st_size
                archive.addfile(member, file)
