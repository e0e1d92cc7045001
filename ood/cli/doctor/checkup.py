"""The helper program with which the service repeats the checks that can go bad later."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import msgspec

from ood.cli.connection import routes
from ood.cli.console.output import Output
from ood.cli.doctor import apps, cluster, gather, machine, sandbox, service
from ood.cli.doctor.facts import MachineFacts, ServiceAnswers
from ood.cli.session import CommandContext, Invocation
from ood.common.paths import DOCUMENT_FILE, MEMBER_FILE, NODES_DIRECTORY
from ood.errors import OodError, remedies_of
from ood.model.document import Document
from ood.model.monitoring.findings import ADVICE, PROBLEM, Finding
from ood.model.remarks import CANNOT_START, CHECKUP
from ood.model.security.sandbox import SandboxStatus
from ood.system.command import NodeRuntime

CHECKS = (
    service.check_unit,
    service.check_document,
    service.check_permissions,
    service.check_notify,
    service.check_database_connections,
    apps.check_apps,
    sandbox.check_sandbox,
    machine.check_clock,
    cluster.check_floating_ips,
    cluster.check_machines,
)
ADVICE_CODES = frozenset({"clock", "clock_skew", "connections", "sandbox_gap"})
"""Faults that may never do any harm."""
ANSWER_SECONDS = 10.0
"""Timeout for each response of the service, which asks databases and other members."""


def main(request: tuple[str, int]) -> tuple[list[Finding], list[str]]:
    """Check the service with this state directory and process ID.

    :return: the findings, and the codes that couldn't be checked.
    """
    home, pid = Path(request[0]), request[1]
    stored, fault = gather.try_read_document(home / DOCUMENT_FILE)
    document, answers = gather.with_local_apps(home, stored or Document()), _ask(home)
    runtime, unit = NodeRuntime(versions=home / NODES_DIRECTORY), gather.service_unit()
    running = ((name, app) for name, app in document.apps.items() if app.running)
    facts = MachineFacts(
        home=str(home),
        root=os.geteuid() == 0,
        document=document if stored else None,
        document_fault=fault,
        sandbox=msgspec.convert(answers.get("confinement"), SandboxStatus | None),
        forwarder=gather.mail_forwarder(),
        cluster=answers.get("cluster"),
        floating=tuple(answers.get("addresses", ())),
        connections=tuple(answers.get("connections", ())),
        notify_programs=gather.notify_program_faults(document),
        apps={name: gather.app_facts(home, name, app, runtime) for name, app in running},
        owned=gather.file_ownerships(home, gather.PRIVATE_FILES),
        synchronised=gather.is_synchronised(),
        unit=unit if unit and unit.pid == pid else None,
    )
    unchecked = [CANNOT_START, "notify_program"] if stored is None else []
    if (home / MEMBER_FILE).exists() and "addresses" not in answers:
        unchecked += ["address_shared", "address_unassigned"]
        unchecked += [] if facts.cluster else ["member_certificate"]
    return list(_findings(facts)), unchecked


def _ask(home: Path) -> ServiceAnswers:
    """Query the service. A database or member that doesn't respond has an alert of its own."""
    answers: ServiceAnswers = {}

    async def work(session: CommandContext) -> None:
        ask = session.client.ask
        with suppress(OodError):
            used = await ask(routes.list_connections(), timeout=ANSWER_SECONDS)
            answers["connections"] = used["connections"]
        if os.geteuid() == 0:  # otherwise most of the sandbox is known to be missing
            with suppress(OodError):
                answers["confinement"] = await ask(routes.get_confinement(), timeout=ANSWER_SECONDS)
        if (home / MEMBER_FILE).exists():
            members = await ask(routes.list_machines(), timeout=ANSWER_SECONDS)
            present = [member for member in members["machines"] if member["answers"]]
            if members["majority"] and present[0]["here"]:  # one member reports for all
                answers["cluster"] = members
                if present == members["machines"]:  # an absent one may have an address
                    floating = await ask(routes.list_addresses(), timeout=ANSWER_SECONDS)
                    answers["addresses"] = floating["addresses"]
            elif members["majority"]:
                answers["addresses"] = []

    with suppress(OodError):
        Invocation(Output(sys.stdout, sys.stderr), str(home)).run(work)
    return answers


def _findings(facts: MachineFacts) -> Iterator[Finding]:
    for result in (result for check in CHECKS for result in check(facts) if result.code):
        yield Finding(
            kind=CHECKUP,
            code=result.code,
            subject=result.subject,
            severity=ADVICE if result.code in ADVICE_CODES else PROBLEM,
            cause=result.text,
            remedies=remedies_of(result.hint),
        )
