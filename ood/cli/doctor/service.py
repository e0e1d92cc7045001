"""Checks of the service."""

from __future__ import annotations

from collections.abc import Iterator
from shlex import quote

from ood.cli.connection import responses
from ood.cli.doctor.facts import FAIL, OK, WARN, CheckResult, ListeningPort, MachineFacts
from ood.cli.omissions import gap_text
from ood.cli.status.command import backup_sentence, backups_failing
from ood.cli.status.problems import cause_of, is_reported, remedies_in
from ood.cli.systemd import UNIT_NAME
from ood.common.paths import DOCUMENT_FILE, SYSTEM_HOME, TOKEN_FILE
from ood.errors import Hint, Remedy
from ood.model.apps.types import PROGRAMS
from ood.model.document import Document

EXPIRY_WARNING_DAYS = 14
"""CA certificates are renewed earlier than this, so fewer days left mean that renewal failed."""
SYSTEMD_PID = 1
"""The process that keeps the sockets of a stopped service."""
CONNECTIONS_SHARE = 0.9
"""Warn when an app uses this share of its database connection limit."""
INSTALL = Remedy("", "sudo ood install")
START = (
    Remedy("", f"systemctl start {UNIT_NAME}"),
    Remedy("why it stopped", f"journalctl -u {UNIT_NAME} -n 50"),
)
APP_KINDS = ("exposed", "pending_restart")
"""Kinds of advice whose check is named ``app``."""
WARNING_KINDS = frozenset({"backup", "balancer", "certificate", "hole", "node", "processor"})
"""Kinds of problems that don't stop apps from working."""


def check_problems(facts: MachineFacts) -> Iterator[CheckResult]:
    """Yield a failure or warning for each finding on the service's list."""
    unusable = {
        certificate["name"]
        for certificate in facts.certificates
        if certificate["state"] in {"failed", "expired"}
    }
    for problem in facts.problems:
        grave = problem["kind"] not in WARNING_KINDS or (
            problem["kind"] == "certificate" and problem["subject"] in unusable
        )
        level, text = FAIL if grave else WARN, cause_of(problem)
        if problem["silencedUntil"]:
            level, text = WARN, f"{text} (silenced)"
        yield CheckResult(level, problem["kind"], text, remedies_in(problem), problem["command"])
    for text, note in facts.findings.notes():
        check = "app" if note["kind"] in APP_KINDS else note["kind"]
        yield CheckResult(WARN, check, text, remedies_in(note), note["command"])


def check_service(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that the service responds and runs the installed version."""
    if not facts.service_version:
        level = WARN if facts.forbidden else FAIL
        yield CheckResult(level, "service", facts.service_fault, _install(facts) or _start(facts))
    elif facts.service_version != facts.version:
        text = f"ood {facts.service_version} is running, but {facts.version} is installed"
        yield CheckResult(WARN, "service", text, _restart(facts))
    else:
        yield CheckResult(
            OK, "service", f"ood {facts.version} is running (state directory: {facts.home})"
        )


def check_redis(facts: MachineFacts) -> Iterator[CheckResult]:
    """Warn about a Redis that has kept running since before ood used the append-only file."""
    if facts.has_old_redis:
        text = "until Redis restarts, a power failure can lose 5 minutes of its changes"
        yield CheckResult(WARN, "database", text, _restart(facts))


def _install(facts: MachineFacts) -> Hint:
    """Return ``sudo ood install`` for a disabled unit; unlike systemctl, it checks the ports."""
    unit = facts.unit
    is_off = unit is not None and unit.enabled == "disabled" and unit.active != "active"
    return INSTALL if is_off and facts.home == str(SYSTEM_HOME) else ""


def _start(facts: MachineFacts) -> Hint:
    if facts.unit is not None and facts.unit.installed and not facts.forbidden:
        return START
    return facts.service_fix


def _restart(facts: MachineFacts) -> Hint:
    if facts.unit is not None and facts.unit.installed:
        return Remedy("", f"systemctl restart {UNIT_NAME}")
    return "restart the service"


def check_unit(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that systemd starts the service at boot."""
    unit = facts.unit
    if unit is None:
        return
    if not unit.installed:
        text = "ood is not installed as a service: it won't start at boot"
        yield CheckResult(WARN, "systemd", text, INSTALL)
    elif unit.enabled not in {"enabled", "enabled-runtime"}:
        text = f"{UNIT_NAME} is {unit.enabled or 'not enabled'}: it won't start at boot"
        yield CheckResult(
            WARN,
            "systemd",
            text,
            _install(facts) or Remedy("", f"systemctl enable {UNIT_NAME}"),
            code="not_enabled",
        )
    elif unit.active != "active":
        yield CheckResult(FAIL, "systemd", f"{UNIT_NAME} is {unit.active}", START)
    else:
        yield CheckResult(OK, "systemd", f"{UNIT_NAME} is active and starts at boot")


def check_document(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that config.json is readable and valid."""
    if facts.document is not None:
        names = ", ".join(facts.document.apps) or "none yet"
        yield CheckResult(
            OK, "config", f"the configuration in {facts.home} is valid; apps: {names}"
        )
        return
    level = FAIL if facts.root else WARN
    restore = f"restore an earlier version from {facts.home}/versions"
    fix = restore if facts.root else (Remedy("", "sudo ood doctor"), f"or {restore}")
    yield CheckResult(level, "config", facts.document_fault, fix, code="config_unusable")


def check_permissions(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that other users can't read secrets or modify trusted files."""
    for name, owned in facts.owned.items():
        path = f"{facts.home}/{name}".rstrip("/.")
        others = 0o077 if name in {TOKEN_FILE, DOCUMENT_FILE} else 0o022
        if not owned.ours and owned.owner != "root":
            text = f"{path} belongs to {owned.owner}"
            yield CheckResult(
                WARN, "rights", text, Remedy("", f"chown {quote(facts.user)} {quote(path)}")
            )
        elif owned.mode & others:
            what = "read" if others & 0o044 else "change"
            text = f"other users can {what} {path} (mode {owned.mode:o})"
            yield CheckResult(
                FAIL,
                "rights",
                text,
                Remedy("", f"chmod go-rwx {quote(path)}"),
                code="permissions",
                subject=path,
            )
        else:
            yield CheckResult(
                OK, "rights", f"{path} is protected ({owned.owner}, mode {owned.mode:o})"
            )


def check_ports(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that the service holds its ports, or can bind them."""
    for key, port in facts.ports.items():
        holder = facts.listeners.get(port)
        free = _free_fix(facts, key, port)
        if holder is not None and not _is_service(facts, holder):
            text = f"port {port} ({key}) is in use by {holder}"
            yield CheckResult(FAIL, "ports", text, ("stop that program", free))
        elif holder is not None:
            who = "ood" if facts.service_version else "systemd, for ood,"
            yield CheckResult(OK, "ports", f"{who} listens on port {port} ({key})")
        elif port < facts.first_free_port and not facts.root and not facts.service_version:
            text = f"{facts.user} is not allowed to listen on port {port} ({key})"
            yield CheckResult(FAIL, "ports", text, (INSTALL, free))
        elif facts.service_version:
            text = f"nothing listens on port {port} ({key})"
            yield CheckResult(WARN if key == "httpPort" else OK, "ports", text, _restart(facts))
        else:
            yield CheckResult(OK, "ports", f"port {port} ({key}) is free")


def _free_fix(facts: MachineFacts, key: str, port: int) -> Remedy:
    other = {80: 8080, 443: 8443}.get(port, port + 1)
    taken = {
        *facts.listeners,
        *facts.ports.values(),
        *(app.port for app in facts.configured.values()),
    }
    while other in taken:
        other += 1
    return Remedy("or use another port", f"ood config --set {quote(key)} {other:d}")


def _is_service(facts: MachineFacts, holder: ListeningPort) -> bool:
    """Whether the service has the port; the kernel may not tell the owner."""
    if holder.pid is None:
        return bool(facts.service_version)
    unit = facts.unit
    if unit is not None and unit.holds_sockets and holder.pid in (SYSTEMD_PID, unit.pid):
        return True  # it is restarting, and visitors wait for that
    return holder.pid in facts.service_pids


def check_privileges(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that ood can run each app as its configured user, and warn of apps run as root."""
    if facts.root:
        yield CheckResult(OK, "user", "the service runs as root, so each app can have its own user")
        users = {one["name"]: one["user"] for one in facts.statuses}
        for name, app in facts.configured.items():
            if app.is_program and users.get(name, app.user) in {None, "root", "0"}:
                text = f"{name} runs as root: a vulnerability in it would expose the whole server"
                fix = Remedy("", f"ood config -a {quote(name)} --unset user")
                yield CheckResult(WARN, "user", text, fix)
        return
    other = [name for name, app in facts.configured.items() if app.user not in {None, facts.user}]
    if other:
        text = f"only root can run {', '.join(other)} as another user"
        command = " && ".join(f"ood config -a {quote(name)} --unset user" for name in other)
        yield CheckResult(FAIL, "user", text, (INSTALL, Remedy("or", command)))
    else:
        yield CheckResult(OK, "user", f"ood and all apps run as {facts.user}")


def check_certificates(facts: MachineFacts) -> Iterator[CheckResult]:
    """Report each certificate's state, unless it is already listed as a problem."""
    listed = facts.problem_subjects("certificate")
    for one in facts.certificates:
        is_noted = (
            one["state"] == "pending"
            and one.get("trouble")
            and is_reported(one["trouble"], facts.advice)
        )
        if one["name"] in listed or is_noted:
            continue
        end = one.get("notAfter")
        level, text = _certificate(one, facts.days_until(end) if end else None)
        fix = Remedy("", f"ood cert show {quote(one['name'])}") if level != OK else ""
        yield CheckResult(level, "certificate", text, fix)


def _certificate(one: responses.CertificateStatus, days: int | None) -> tuple[str, str]:
    name, state = one["name"], one["state"]
    problem = f": {one['trouble']}" if one.get("trouble") else ""
    # a CA's certificates are renewed in time, so few remaining days don't matter
    auto_renewed = one.get("source") == "acme" and state == "valid"
    if one.get("source") == "acme" and not one.get("apps"):
        remove = f"ood cert remove {quote(name)}"
        return OK, f"no app uses the certificate of {name}; to remove it: {remove}"
    if state in {"failed", "expired"}:
        return FAIL, f"the certificate of {name} is {state}{problem}"
    if days is None:
        return WARN, f"{name} has no certificate yet{problem}"
    if days < EXPIRY_WARNING_DAYS and not auto_renewed:
        text = f"the certificate of {name} expires in {days} days{problem}"
        return WARN if days >= 1 else FAIL, text
    return WARN if problem else OK, f"the certificate of {name} is valid for {days} days{problem}"


def check_app_states(facts: MachineFacts) -> Iterator[CheckResult]:
    """Report unhealthy apps that no listed problem covers; certificates have their own check."""
    findings = facts.findings
    for status in facts.statuses:
        if findings.fails_unlisted({**status, "certificate": None, "findings": []}):
            name, faults = status["name"], "; ".join(findings.unlisted(status))
            text = f"{name} is {status['state']}{f': {faults}' if faults else ''}"
            why = Remedy("", f"ood why {quote(name)}") if status["type"] in PROGRAMS else ""
            yield CheckResult(FAIL, "app", text, (Remedy("", f"ood status {quote(name)}"), why))


def check_notify(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that somebody is notified of problems, and that notification programs can be run."""
    if facts.document is not None and facts.document.apps:
        yield from _check_audience(facts.document)
    for program, obstacle in facts.notify_programs.items():
        if obstacle:
            text = f"{program} {obstacle}, so it gets no notifications"
            fix = Remedy("install it, or correct the setting", "ood config -g notify")
            yield CheckResult(
                FAIL if facts.root else WARN,
                "notify",
                text,
                fix,
                code="notify_program",
                subject=program,
            )
        else:
            yield CheckResult(OK, "notify", f"{program} can be run")


def _check_audience(document: Document) -> Iterator[CheckResult]:
    told = [target for target in document.settings.notify if target.hears_problems]
    fix = Remedy("", "ood notify add you@example.org")
    if not told:
        yield CheckResult(WARN, "notify", "nobody is notified of problems", fix)
    elif all(target.apps for target in told):
        others = sorted(document.apps.keys() - {app for target in told for app in target.apps})
        text = "nobody is notified of problems with the server"
        yield CheckResult(
            WARN, "notify", f"{text} or with {', '.join(others)}" if others else text, fix
        )
    else:
        names = ", ".join(target.shown for target in told)
        yield CheckResult(OK, "notify", f"alerts are sent to {names}")


def check_database_connections(facts: MachineFacts) -> Iterator[CheckResult]:
    """Warn about apps that are close to their limit of database connections."""
    for usage in facts.connections:
        if usage["used"] >= usage["limit"] * CONNECTIONS_SHARE:
            text = (
                f"{usage['app']} uses {usage['used']} of its {usage['limit']} connections "
                f"to {usage['title']}"
            )
            yield CheckResult(
                WARN,
                "database",
                text,
                Remedy("use fewer workers or a smaller connection pool; see", "ood help postgres"),
                code="connections",
                subject=f"{usage['app']} in {usage['title']}",
            )


def check_backups(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that backups work, and contain everything that the apps need."""
    if facts.backups and facts.backups["state"] in {"good", "waiting"}:
        yield CheckResult(OK, "backup", backup_sentence(facts.backups, facts.now))
    elif facts.backups and backups_failing(facts.backups, facts.problems):
        yield CheckResult(
            WARN, "backup", backup_sentence(facts.backups, facts.now), Remedy("", "sudo ood backup")
        )
    if facts.backups_fault:
        text = f"can't check whether the backups are complete: {facts.backups_fault}"
        yield CheckResult(WARN, "backup", text, Remedy("try again", "sudo ood doctor"))
    for gap in facts.gaps:
        yield CheckResult(WARN, "backup", gap_text(gap), gap["hint"])
