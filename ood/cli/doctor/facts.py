"""The input of the checks: plain values, so that tests can describe any machine."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from datetime import datetime
from typing import TypedDict

from ood.cli.connection import responses
from ood.cli.console.text import local_time
from ood.cli.status.problems import Findings
from ood.common.clock import wall_time
from ood.errors import Hint, remedies_of
from ood.model.document import App, Document
from ood.model.remedies import advice_text
from ood.model.security.sandbox import SandboxStatus
from ood.system.firewall.closed_ports import Firewalls

OK, WARN, FAIL = "ok", "warn", "fail"


@dataclass(frozen=True)
class CheckResult:
    """One finding of an ``ood doctor`` check, with its severity and suggested fix.

    :ivar level: :data:`OK`, :data:`WARN` or :data:`FAIL`.
    :ivar check: what was checked, in a word.
    :ivar text: one sentence.
    :ivar hint: what to do about it.
    :ivar command: for a finding of the service, its own field of that name.
    :ivar code: identifies a fault that the service also looks for, together with ``subject``.
    """

    level: str
    check: str
    text: str
    hint: Hint = ""
    command: str = ""
    code: str = ""
    subject: str = ""

    @property
    def fix(self) -> str:
        """What to do, in one line."""
        return self.command or advice_text(remedies_of(self.hint))

    def json_fields(self) -> dict[str, object]:
        fields = {name: getattr(self, name) for name in ("level", "check", "text", "fix")}
        return {**fields, "remedies": [*map(asdict, remedies_of(self.hint))]}


@dataclass(frozen=True)
class ListeningPort:
    """The process that listens on a port.

    :ivar pid: None if the current user isn't allowed to see the process.
    :ivar name: the program's name.
    """

    pid: int | None = None
    name: str = ""
    user: str = ""

    def __str__(self) -> str:
        if self.pid is None:
            return "another program"
        user = f", user {self.user}" if self.user else ""
        return f"{self.name} (process {self.pid}{user})"


@dataclass(frozen=True)
class DiskSpace:
    """The free and total bytes and inodes of a file system."""

    free_bytes: int
    total_bytes: int
    free_files: int
    total_files: int


@dataclass(frozen=True)
class Ownership:
    """Owner and mode of a file or directory.

    :ivar ours: whether the current user is the owner.
    """

    mode: int
    owner: str
    ours: bool


@dataclass(frozen=True)
class AppFacts:
    """Facts about an app for ``ood doctor``: its dependencies, and whether it can start.

    :ivar obstacle: why the app can't start as configured; empty if it can.
    :ivar fix: what to do about that.
    :ivar packages: the names of the dependencies in its package.json.
    """

    obstacle: str = ""
    fix: Hint = ""
    packages: frozenset[str] = frozenset()


@dataclass(frozen=True)
class UnitState:
    """The state of ood's systemd unit.

    :ivar installed: whether it exists.
    :ivar active: its state, such as ``active`` or ``failed``.
    :ivar enabled: systemd's ``UnitFileState``; ``enabled`` if the unit starts at boot.
    :ivar pid: its main process, which may not answer yet; 0 if there is none.
    :ivar holds_sockets: whether systemd keeps the service's listening sockets across restarts.
    """

    installed: bool
    active: str = ""
    enabled: str = ""
    pid: int = 0
    holds_sockets: bool = False


class ServiceAnswers(TypedDict, total=False):
    """The service's responses to ``ood doctor``; a key is absent if its request has failed.

    :ivar gaps: the data that backups omit.
    :ivar backups_fault: why the service hasn't said that.
    :ivar connections: the apps' use of database connections.
    :ivar confinement: the state of the sandbox.
    :ivar addresses: the cluster's floating IPs.
    """

    version: str
    settings: responses.Settings
    problems: list[responses.Problem]
    advice: list[responses.Problem]
    apps: list[responses.AppStatus]
    certificates: list[responses.CertificateStatus]
    backups: responses.BackupStatus
    gaps: list[responses.DataGap]
    backups_fault: str
    ssh_faults: list[responses.SshFault]
    connections: list[responses.ConnectionUsage]
    confinement: responses.SandboxStatus
    cluster: responses.MachineList
    risks: list[responses.LossRisk]
    addresses: list[responses.AddressStatus]


@dataclass(frozen=True)
class MachineFacts:
    """The facts about this server and its ood service that ``ood doctor`` checks.

    :ivar home: the state directory.
    :ivar root: whether the command runs as root.
    :ivar version: the installed version of ood.
    :ivar document: the configuration; None if it couldn't be read.
    :ivar document_fault: why the configuration couldn't be read.
    :ivar service_version: the running service's version; empty if none answers.
    :ivar service_fault: why the service doesn't answer.
    :ivar service_fix: what to do about that.
    :ivar forbidden: whether this user is denied access to the service, which may be running.
    :ivar service_pids: the service's processes, itself first.
    :ivar statuses: the apps' states, from the service.
    :ivar problems: the unresolved problems, from the service, like ``advice``.
    :ivar cluster: the cluster's members, from the service; None on a standalone server.
    :ivar risks: what the loss of each member would cost, from the service.
    :ivar floating: the cluster's floating IPs, from the service.
    :ivar certificates: the certificates, from the service.
    :ivar backups: the state of the backups, from the service; may be empty.
    :ivar gaps: the data that the backups omit.
    :ivar backups_fault: why those are unknown, if they are.
    :ivar connections: the apps' connections to shared database servers.
    :ivar has_old_redis: whether a Redis that an earlier ood started has no append-only file.
    :ivar sandbox: the active sandbox protections, from the service.
    :ivar forwarder: the mail server that obeys ``.forward`` in users' homes; may be empty.
    :ivar ssh_faults: what about sshd concerns the SSH keys, from the service.
    :ivar ssh_users: the users whose accounts allow logins, if there is an SSH server.
    :ivar notify_programs: why each notification program can't be run; empty if it can.
    :ivar node: the path of node, and its version.
    :ivar npm: the path of npm; empty if there is none.
    :ivar ports: the service's ports, by their setting.
    :ivar listeners: the process that listens on each TCP port.
    :ivar first_free_port: the lowest port that needs no privileges.
    :ivar addresses: this server's IP addresses.
    :ivar names: the addresses of each public name; None if DNS didn't answer.
    :ivar disks: disk space by purpose, such as ``logs``.
    :ivar open_files: limit of open files of the service, or of this shell.
    :ivar owned: the owner and mode of the state directory's private files, by name.
    :ivar ktls: whether the kernel supports TLS.
    :ivar ip_vs: whether the kernel supports IPVS.
    :ivar synchronised: whether the clock is synchronized; None if unknown.
    :ivar unit: the service's unit; None if systemd doesn't run.
    """

    home: str = "/var/lib/ood"
    root: bool = False
    user: str = "root"
    version: str = ""
    document: Document | None = field(default_factory=Document)
    document_fault: str = ""
    service_version: str = ""
    service_fault: str = ""
    service_fix: Hint = ""
    forbidden: bool = False
    service_pids: tuple[int, ...] = ()
    statuses: tuple[responses.AppStatus, ...] = ()
    problems: tuple[responses.Problem, ...] = ()
    advice: tuple[responses.Problem, ...] = ()
    cluster: responses.MachineList | None = None
    risks: tuple[responses.LossRisk, ...] = ()
    floating: tuple[responses.AddressStatus, ...] = ()
    certificates: tuple[responses.CertificateStatus, ...] = ()
    backups: responses.BackupStatus | None = None
    gaps: tuple[responses.DataGap, ...] = ()
    backups_fault: str = ""
    connections: tuple[responses.ConnectionUsage, ...] = ()
    has_old_redis: bool = False
    sandbox: SandboxStatus | None = None
    forwarder: str = ""
    ssh_faults: tuple[responses.SshFault, ...] = ()
    ssh_users: frozenset[str] = frozenset()
    notify_programs: Mapping[str, str] = field(default_factory=dict)
    node: tuple[str, str] | None = None
    npm: str = ""
    ports: Mapping[str, int] = field(default_factory=dict)
    listeners: Mapping[int, ListeningPort] = field(default_factory=dict)
    firewalls: Firewalls = field(default_factory=Firewalls)
    first_free_port: int = 1024
    apps: Mapping[str, AppFacts] = field(default_factory=dict)
    addresses: frozenset[str] = frozenset()
    names: Mapping[str, Collection[str] | None] = field(default_factory=dict)
    disks: Mapping[str, DiskSpace] = field(default_factory=dict)
    open_files: int = 0
    owned: Mapping[str, Ownership] = field(default_factory=dict)
    ktls: bool = False
    ip_vs: bool = False
    synchronised: bool | None = None
    unit: UnitState | None = None
    now: datetime = field(default_factory=wall_time)

    @property
    def configured(self) -> Mapping[str, App]:
        """The apps in the document; none if it couldn't be read."""
        return self.document.apps if self.document else {}

    @property
    def members(self) -> Sequence[responses.MachineListMachine]:
        """The cluster's members; none on a standalone server."""
        return self.cluster["machines"] if self.cluster else ()

    @property
    def findings(self) -> Findings:
        return Findings(self.problems, self.advice).about()

    def problem_subjects(self, kind: str) -> set[str]:
        """Return the subjects of one kind of problems, which other checks needn't repeat."""
        return {problem["subject"] for problem in self.problems if problem["kind"] == kind}

    def days_until(self, stamp: str) -> int:
        return (local_time(stamp) - self.now).days
