"""All operations of the API, each declared on its handler."""

from __future__ import annotations

from ood.api.operations.account import AccountHandlers
from ood.api.operations.apps import AppHandlers
from ood.api.operations.backups import BackupHandlers, MoveHandlers
from ood.api.operations.catalog import CatalogHandlers
from ood.api.operations.certificates import CertificateHandlers
from ood.api.operations.clones import CloneHandlers
from ood.api.operations.cluster import ClusterHandlers, FloatingIpHandlers
from ood.api.operations.commands import CommandHandlers
from ood.api.operations.databases import DatabaseHandlers
from ood.api.operations.diagnostics import DiagnosticsHandlers
from ood.api.operations.erasure import ErasureHandlers
from ood.api.operations.exports import ExportHandlers
from ood.api.operations.files import FileHandlers
from ood.api.operations.incidents import IncidentHandlers
from ood.api.operations.mail import MailHandlers
from ood.api.operations.monitoring import MonitoringHandlers
from ood.api.operations.owners import OwnerHandlers
from ood.api.operations.plans import PlanHandlers
from ood.api.operations.privacy import PrivacyHandlers
from ood.api.operations.problems import ProblemHandlers
from ood.api.operations.profiles import ProfileHandlers
from ood.api.operations.releases import BuildHandlers, ReleaseHandlers
from ood.api.operations.renames import RenameHandlers
from ood.api.operations.server_file import ServerFileHandlers
from ood.api.operations.service import ServiceHandlers
from ood.api.operations.settings_history import SettingsHistoryHandlers
from ood.api.operations.snapshots import SnapshotHandlers
from ood.api.operations.ssh_keys import SshKeyHandlers
from ood.api.operations.standbys import StandbyHandlers
from ood.api.operations.tokens import TokenHandlers
from ood.api.operations.usage import UsageHandlers
from ood.api.operations.variables import VariableHandlers
from ood.api.operations.web_interface import WebInterfaceHandlers

GROUPS = (
    MonitoringHandlers,
    UsageHandlers,
    ProblemHandlers,
    DiagnosticsHandlers,
    AppHandlers,
    ReleaseHandlers,
    SnapshotHandlers,
    BuildHandlers,
    PlanHandlers,
    VariableHandlers,
    CatalogHandlers,
    CloneHandlers,
    ExportHandlers,
    ProfileHandlers,
    PrivacyHandlers,
    RenameHandlers,
    MailHandlers,
    OwnerHandlers,
    ServiceHandlers,
    SettingsHistoryHandlers,
    ServerFileHandlers,
    WebInterfaceHandlers,
    AccountHandlers,
    TokenHandlers,
    SshKeyHandlers,
    CommandHandlers,
    FileHandlers,
    CertificateHandlers,
    DatabaseHandlers,
    IncidentHandlers,
    ClusterHandlers,
    FloatingIpHandlers,
    StandbyHandlers,
    BackupHandlers,
    ErasureHandlers,
    MoveHandlers,
)

OPERATIONS = tuple(one for group in GROUPS for one in group.operations())
