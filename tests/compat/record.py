"""Record what this version offers in ``released/``, and empty the list of breaks.

Run ``python -m tests.compat.record`` at each release. The other files in ``released/``, and the
names in ``python.txt`` and ``stored-fields.txt``, are edited manually.
"""

from __future__ import annotations

from collections.abc import Iterable

from ood.api.openapi import openapi_document
from ood.cli.topics import GUIDES, REFERENCE, topics
from tests.cli.generate import ALWAYS_SENT, ClientTypes
from tests.compat.surface import (
    BREAKS,
    RELEASED,
    arguments,
    command_options,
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
    objects = ClientTypes(document).objects
    for name, found in (
        ("api.txt", offers(document)),
        ("api-needed.txt", needed(document)),
        (ALWAYS_SENT, ((name, objects[name].always_sent) for name in sorted(objects))),
        ("options.txt", command_options()),
    ):
        _write(name, (f"{key}: {' '.join(sorted(words))}".rstrip() for key, words in found))
    _write("operations.txt", operation_ids(document))
    _write("topics.txt", [*topics(GUIDES), *(f"{REFERENCE}/{name}" for name in topics(REFERENCE))])
    stored = [line.split()[0] for line in released("stored-fields.txt")]
    fields = ((name, *resolve(name).__struct_encode_fields__) for name in stored)
    _write("stored-fields.txt", map(" ".join, fields))
    _write("python.txt", [_called(line.partition("(")[0]) for line in released("python.txt")])
    BREAKS.write_text(BREAKS.read_text(encoding="utf-8").split("\n\n")[0].rstrip() + "\n")


if __name__ == "__main__":
    main()
