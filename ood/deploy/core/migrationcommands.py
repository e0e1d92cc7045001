"""The shell commands with which ood applies SQL, and migrates SQLite as an app starts."""

from __future__ import annotations

import re
from collections.abc import Sequence
from shlex import join, quote
from zlib import crc32

from ood.detect.building.facts import COMMAND_FILE
from ood.detect.schema.facts import APPLIED, SchemaStep
from ood.model.data.engines import MARIADB, POSTGRES, SQLITE
from ood.text.encoding import without_colours

_FILL_SQLITE = (
    "import os, sqlite3, sys; new = sqlite3.connect(':memory:')\n"
    "file = sqlite3.connect(os.environ['OOD_DATABASE_URL'], uri=True)\n"
    "if not file.execute('SELECT 1 FROM sqlite_master').fetchall():\n"
    " new.executescript(sys.stdin.buffer.read().decode()); new.backup(file)"
)
"""Applies all of its input or nothing, and only to a file without tables."""

CLIENTS = {
    POSTGRES: "psql --no-psqlrc --quiet --single-transaction --set ON_ERROR_STOP=1 --file -",
    MARIADB: 'MYSQL_PWD="$OOD_DATABASE_PASSWORD" "$(command -v mariadb || echo mysql)" '
    '--no-defaults -h "$OOD_DATABASE_HOST" '
    '-P "$OOD_DATABASE_PORT" -u "$OOD_DATABASE_USER" "$OOD_DATABASE_DATABASE"',
    SQLITE: join(("python3", "-I", "-c", _FILL_SQLITE)),
}
"""Commands that read SQL from their standard input."""
_FORCING = {"drizzle-kit push": "--force", "db push": "--accept-data-loss"}
_NAMED_LOSS = re.compile(r"again with --delete (\S+)")


def is_push(step: SchemaStep) -> bool:
    return any(words in step.expanded for words in _FORCING)


def forced_push(step: SchemaStep, refusal: Sequence[str] = ()) -> str:
    """Return a push's command with the options that let it drop data; empty for other steps.

    :param refusal: its output without them, where Prisma 8 names an option for each loss.
    """
    last = step.expanded.rpartition("&&")[2]
    losses = _NAMED_LOSS.findall(without_colours("\n".join(refusal)))
    named = " ".join(f"--delete {quote(loss)}" for loss in losses)
    for words, option in {**_FORCING, "db update": named}.items():
        if words in last and option not in last:
            is_script = words not in step.command
            return f"{step.expanded if is_script else step.command} {option}"
    return ""


def refuses_loss(refusal: Sequence[str]) -> bool:
    """Whether the output of Prisma's push says that it would lose data."""
    text = without_colours("\n".join(refusal))
    return _FORCING["db push"] in text or _NAMED_LOSS.search(text) is not None


def at_each_start(command: str, migrations: Sequence[str]) -> str:
    """Return shell code that runs a migration command each time a worker starts.

    It runs in one worker at a time, because migration tools refuse to wait for each other.

    It may fail once it has applied these migrations: knex and Kysely refuse a database that a
    later release has migrated, as after a rollback.
    """
    names = "\n".join(migrations).encode(errors="replace")
    mark = f'"$HOME/{APPLIED}{crc32(names):08x}"'
    lenient = f" && (touch {mark} || true) || test -e {mark}" if names else ""
    return f"flock {COMMAND_FILE} {command}{lenient}"


def at_first_start(command: str) -> str:
    """Return shell code that runs a setup command only at an app's very first start.

    A marker file is kept with the app's data. A failure doesn't stop the server.
    """
    mark = f'"$HOME/{APPLIED}once"'
    script = f"test -e {mark} || {{ touch {mark} && {command}; }} || true"
    return f"flock {COMMAND_FILE} sh -c {quote(script)}"
