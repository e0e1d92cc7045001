"""The names of the files in a ``mongodump`` directory."""

from __future__ import annotations

DOCUMENTS, METADATA = ".bson", ".metadata.json"


def is_collection_file(name: str) -> bool:
    """Whether a file has a collection's documents or definition, which may be gzipped."""
    return name.removesuffix(".gz").endswith((DOCUMENTS, METADATA))
