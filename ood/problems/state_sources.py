"""Problem sources that read existing state: backups, certificates, the balancer and others."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

from twisted.internet.interfaces import IReactorTime

from ood import actions
from ood.actions import Steps
from ood.certs.report import ACCEPT_TERMS, NO_TERMS
from ood.common.clock import wall_time
from ood.errors import Remedy
from ood.interfaces import IStore
from ood.model.data.backups import LATE, TROUBLES, BackupStatus
from ood.model.document import App
from ood.model.monitoring.findings import Finding
from ood.model.monitoring.problems import (
    RENEWABLE,
    Problem,
    Trouble,
    TroubleRelation,
    merge_faults,
    with_full_stop,
)
from ood.model.status import CertificateStatus
from ood.model.timezones import unknown_zones

EXPIRY_WARNING = timedelta(days=14)
"""Time to replace a certificate that ood doesn't renew."""
UNSAVED_SECONDS = 60.0
"""Time in which a full disk is found, which is the usual cause."""
RESTART_SECONDS = 600.0
"""Time for an administrator to restart ood after changing a setting."""
DATABASE_SECONDS = 60.0
"""Time in which a database server that is down becomes a problem."""
UNASKED_BACKUP_SECONDS = 5 * 3600.0
"""Backups that ood makes unasked are a problem once all of a night's attempts have failed."""
CERTIFICATES_PER_SECOND = 8
"""Many certificates are read less often, so that the cost doesn't grow with their number."""


def unsaved_config_troubles(store: IStore, lasting: Iterable[Problem]) -> Iterator[Trouble]:
    """Report that the configuration can't be saved, unless a problem with a disk explains it."""
    if store.unsaved and not any(problem.kind == "disk" for problem in lasting):
        yield Trouble(
            kind="unsaved",
            subject="the configuration",
            cause="ood can't save which apps are stopped, and will start them after a restart.",
            remedies=(Remedy("to find the cause", "ood doctor"),),
            after_seconds=UNSAVED_SECONDS,
        )


def data_troubles(
    apps: Iterable[str], faults: Callable[[str], Sequence[Finding]]
) -> Iterator[Trouble]:
    """Report apps whose data is half replaced, even stopped ones."""
    for name in filter(faults, apps):
        for fault in merge_faults(faults(name)):
            yield Trouble(
                kind="data",
                code=fault.code,
                topic=fault.identity,
                subject=name,
                apps=(name,),
                cause=with_full_stop(f"{name}: {fault.cause}"),
                remedies=fault.remedies,
                relation=TroubleRelation.CAUSE,
            )


def time_zone_troubles(
    apps: Mapping[str, App], is_mine: Callable[[str], bool]
) -> Iterator[Trouble]:
    """Report apps' time zones that this machine doesn't know, as after a system upgrade."""
    for name, app in apps.items():
        if not ((app.timezone or app.cron_jobs) and is_mine(name)):
            continue
        for key, zone in unknown_zones(app).items():
            job = key.partition(".")[2]
            command: Steps = actions.configure(name, {"timezone": "ZONE"})
            if job:  # its command may have a secret
                command = actions.add_task(
                    name, job, "COMMAND", app.cron_jobs[job].schedule, "ZONE"
                )
            yield Trouble(
                kind="setting",
                subject=f"{key} of {name}",
                apps=(name,),
                cause=f"{name}: this server doesn't know the time zone {zone} in the setting "
                f"{key}. Until you choose another zone, ood uses UTC.",
                remedies=(Remedy("choose a zone such as Europe/Berlin", command),),
            )


def setting_troubles(faults: Mapping[str, str]) -> Iterator[Trouble]:
    """Report settings that the service couldn't apply when it started.

    :param faults: by key, why the service has started without a setting's feature, if so.
    """
    for key, fault in faults.items():
        if fault:
            yield Trouble(
                kind="setting",
                subject=key,
                cause=with_full_stop(f"The setting {key} is unusable: {fault}"),
                remedies=(Remedy("correct that, then restart ood", "sudo systemctl restart ood"),),
            )


def open_port_troubles(bound: str, wanted: str) -> Iterator[Trouble]:
    """Report that ``listen`` has become ``loopback`` since the ports were bound."""
    if bound != wanted == "loopback":
        yield Trouble(
            kind="setting",
            subject="listen",
            cause="The setting listen is loopback, but ood still listens on all addresses.",
            remedies=(Remedy("to close the public ports", "sudo systemctl restart ood"),),
            after_seconds=RESTART_SECONDS,
            is_listed_early=True,
        )


def service_troubles(faults: Sequence[Finding]) -> Iterator[Trouble]:
    """Report faults of the ood service itself, which affect all apps.

    :param faults: what every app's status repeats, such as proxy processes that keep exiting.
    """
    for fault in merge_faults(faults):
        cause = with_full_stop(f"All apps: {fault.cause}")
        yield Trouble(
            kind="service",
            subject="ood",
            code=fault.code,
            topic=fault.identity,
            cause=cause,
            remedies=fault.remedies or (Remedy("to find the cause", "ood doctor"),),
        )


def backup_troubles(
    status: BackupStatus, has_database: Callable[[str], bool] = lambda _: False
) -> Iterator[Trouble]:
    """Report backups that fail or are late. A database server that is down may be the cause."""
    if status.state not in TROUBLES:
        return
    what = "are overdue" if status.state == LATE else f"have failed: {status.error}"
    cause = f"{with_full_stop(f'Backups {what}')} {_last_good(status)}"
    is_test = status.state != LATE and status.good and status.good == status.tried
    # A failure of the whole backup, as of its repository, is every app's error too.
    apps = tuple(name for name, app in status.apps.items() if app.error not in {"", status.error})
    behind = apps if not is_test and all(map(has_database, apps)) else ()
    seconds = DATABASE_SECONDS if behind else 0.0
    yield Trouble(
        kind="backup",
        subject="backups",
        cause=cause,
        remedies=_backup_remedies(status.remedies, is_test=bool(is_test)),
        behind=behind,
        after_seconds=seconds if status.wanted else UNASKED_BACKUP_SECONDS,
    )


def _backup_remedies(own: Sequence[Remedy], *, is_test: bool) -> tuple[Remedy, ...]:
    """Complete an error's remedies with a new backup, because only that ends the problem."""
    # A backup with gaps exits with 3, but still needs its test.
    again: Steps = (
        "sudo ood backup; sudo ood backup check" if is_test else actions.back_up(sudo=True)
    )
    completed = (
        replace(remedy, command=f"{remedy.command} && {again}")
        if remedy.command.startswith("sudo ")  # it changes the system, not ood
        else remedy
        for remedy in own
    )
    return *completed, Remedy("to try again", again)


def _last_good(status: BackupStatus) -> str:
    """Say how old the last good backup is; by app, unless all have the same."""

    def time(good: str | None) -> str:
        return f"{good[:10]} {good[11:16]} UTC" if good else "none"

    apps = status.apps
    affected = [f"{name}: {time(app.good)}" for name, app in apps.items() if app.state in TROUBLES]
    if affected and any(app.good != status.good for app in apps.values()):
        return f"Last good backup of {'; of '.join(affected)}."
    if status.good:
        return f"The last good backup is from {time(status.good)}."
    return "No backup has succeeded yet."


def balancer_troubles(down: Iterable[tuple[str, str, str]]) -> Iterator[Trouble]:
    """Report the load balancer's backend servers that are down.

    :param down: service, server and reason for each server that fails its checks.
    """
    for service, server, reason in down:
        yield Trouble(
            kind="balancer",
            subject=f"{server} of {service}",
            cause=with_full_stop(
                f"Server {server} of load balancer service {service} is down: {reason}"
            ),
            remedies=(Remedy("start that server, then check it", actions.show_balancer(service)),),
        )


def _renewal(status: CertificateStatus) -> Remedy:
    if status.needs_terms:
        return ACCEPT_TERMS
    command = actions.renew(status.name)
    if status.files:
        return Remedy(f"replace {status.files[0]} with a new certificate, then load it", command)
    return Remedy("once that is corrected, try again", command)


class CertificateSource:
    """Reports certificates that are missing, can't be renewed, or expire soon.

    :param is_mine: whether an app is started, and this machine reports for it.
    """

    def __init__(
        self,
        clock: IReactorTime,
        statuses: Callable[[], Sequence[CertificateStatus]],
        is_mine: Callable[[str], bool],
        now: Callable[[], datetime] = wall_time,
        *,
        web_domain: Callable[[], str | None] = lambda: None,
    ) -> None:
        self._web_domain = web_domain
        self._clock = clock
        self._statuses = statuses
        self._is_mine = is_mine
        self._now = now
        self._faults: list[tuple[CertificateStatus, str]] = []
        self._next_read = clock.seconds()

    def __call__(self) -> Iterator[Trouble]:
        if self._clock.seconds() >= self._next_read:
            statuses = self._statuses()
            self._next_read = self._clock.seconds() + len(statuses) // CERTIFICATES_PER_SECOND
            faults = ((status, self._fault(status)) for status in statuses)
            self._faults = [(status, fault) for status, fault in faults if fault]
        for status, fault in self._faults:
            apps = tuple(filter(self._is_mine, status.apps))
            if apps or self._web_domain() in status.apps:
                yield Trouble(
                    kind="certificate",
                    subject=status.name,
                    apps=apps,
                    cause=with_full_stop(f"The certificate for {status.name} {fault}"),
                    remedies=(
                        _renewal(status),
                        Remedy("for details", actions.show_certificate(status.name)),
                    ),
                    codes=(RENEWABLE,) if status.source == "acme" else (),
                )

    def _fault(self, status: CertificateStatus) -> str:
        trouble = NO_TERMS if status.needs_terms else status.trouble
        reason = f": {trouble}" if trouble else ""
        if status.state == "failed":
            return f"can't be obtained{reason}"
        if status.not_after is None or status.source == "self-signed":
            return ""
        if status.state == "expired":
            return f"has expired{reason}"
        expires = f"expires on {status.not_after[:10]}"
        if status.source == "acme":
            return f"{expires} and can't be renewed{reason}" if reason else ""
        end = datetime.fromisoformat(status.not_after.replace("Z", "+00:00"))
        return f"{expires}{reason}" if end - self._now() < EXPIRY_WARNING else ""
