"""Record the current API and Python signatures in ``released/``.

Run ``python -m tests.compat.record`` at each release. The other files in ``released/``, and the
names in ``python.txt`` and ``stored-fields.txt``, are extended manually.
"""

from __future__ import annotations

from collections.abc import Iterable

from ood.api.openapi import openapi_document
from tests.cli.generate import ALWAYS_SENT, ClientTypes
from tests.compat.surface import (
    RELEASED,
    arguments,
    needed,
    offers,
    operation_ids,
    released,
    resolve,
)


def _write(name: str, lines: Iterable[str]) -> None:
    (RELEASED / name).write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")


def _called(name: str) -> str:
    wanted = arguments(resolve(name))
    return name if wanted is None else f"{name}({wanted})"


def main() -> None:
    """Rewrite the recorded files."""
    document = openapi_document()
    for name, found in (
        ("api.txt", offers(document)),
        ("api-needed.txt", needed(document)),
        (ALWAYS_SENT, sorted(ClientTypes(document).always_sent().items())),
    ):
        _write(name, (f"{key}: {' '.join(sorted(words))}".rstrip() for key, words in found))
    _write("operations.txt", operation_ids(document))
    stored = [line.split()[0] for line in released("stored-fields.txt")]
    fields = ((name, *resolve(name).__struct_encode_fields__) for name in stored)
    _write("stored-fields.txt", map(" ".join, fields))
    _write("python.txt", [_called(line.partition("(")[0]) for line in released("python.txt")])


if __name__ == "__main__":
    main()
