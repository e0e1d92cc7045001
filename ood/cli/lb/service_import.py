"""``ood lb import``: collects the services of another balancer, and adds them."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from ood.cli.connection import routes
from ood.cli.console.text import pluralize
from ood.cli.session import CommandContext, Invocation
from ood.errors import InvalidError, OodError
from ood.model.schema.services import read_service

Fields = dict[str, Any]


@dataclass
class ImportedServices:
    """Balancer services parsed from keepalived or ipvsadm, with notes on the skipped lines.

    :ivar notes: line numbers, each with the reason why the line wasn't imported.
    """

    services: list[Fields] = field(default_factory=list)
    notes: list[tuple[int, str]] = field(default_factory=list)

    def note(self, line: int, text: str) -> None:
        self.notes.append((line, text))

    def add(self, line: int, service: Fields) -> None:
        """Add a service, unless ood doesn't support it."""
        try:
            read_service(service)
        except InvalidError as error:
            self.note(line, f"service skipped: {error}")
        else:
            self.services.append(service)


class NothingToImportError(OodError):
    """The file given to ``ood lb import`` contains no usable service."""

    code = "nothing_to_import"


def import_services(
    invocation: Invocation, file: str, imported: ImportedServices, *, dry_run: bool
) -> None:
    """Add services parsed from keepalived or ipvsadm to the load balancer.

    Existing services with the same ID are replaced. Notes on skipped lines are printed first.

    :param file: the name of the parsed file, used only in messages.
    :param dry_run: only print the services as JSON.
    :raises OodError: no service is usable, or the API refuses one; then nothing is changed.
    """
    for note in _notes(file, imported):
        invocation.output.remark(note)
    if not imported.services:
        raise NothingToImportError(
            f"found no usable service in {file}",
            "use keepalived.conf or the output of ipvsadm-save",
        )
    if dry_run:
        invocation.output.value(imported.services)
        return
    invocation.run(lambda session: _add(session, imported.services))


def _notes(file: str, imported: ImportedServices) -> list[str]:
    """Return the notes without duplicates, each with all its lines."""
    lines: dict[str, list[int]] = {}
    for line, text in sorted(imported.notes):
        lines.setdefault(text, []).append(line)
    return [
        f"{file}:{', '.join(str(line) for line in dict.fromkeys(found))}: {text}"
        for text, found in lines.items()
    ]


async def _add(session: CommandContext, services: list[Fields]) -> None:
    """Add services atomically."""
    current = await session.client.ask(routes.list_services())
    by_id = {service["id"]: service for service in current}
    new = {read_service(service).id: service for service in services}
    answer = await session.client.ask(routes.set_services(), [*{**by_id, **new}.values()])
    if session.output.json:
        session.output.value(answer)
        return
    for service in answer:
        if service["id"] in new:
            word = "Replaced" if service["id"] in by_id else "Added"
            session.output.say(
                f"{word} {service['id']}: {pluralize(len(service['servers']), 'server')}"
            )
