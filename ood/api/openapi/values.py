"""Schemas generated from types."""

from __future__ import annotations

import re

import msgspec

from ood.api.commands.sshd import SshFault
from ood.api.jsonschema import Schema, reference
from ood.api.operations.account import Account, RecoveryCodes
from ood.api.operations.ssh_keys import SshAccess
from ood.api.operations.tokens import Token
from ood.api.public.accounts import User
from ood.api.sessions import Caller
from ood.events.bus import KINDS, Event
from ood.model.access.privacy import PrivateLink
from ood.model.app_mail import MailResult, MailStatus
from ood.model.apps.recipes import CatalogApp
from ood.model.apps.run_protocol import CommandOutput
from ood.model.cluster.addresses import AddressStatus
from ood.model.cluster.members import (
    ClusterBackup,
    ClusterStatus,
    Invitation,
    JoiningMachine,
    NewCluster,
    NewMember,
)
from ood.model.cluster.recovery import MergedFiles, RecoveryPlan
from ood.model.cluster.risks import LossRiskList
from ood.model.data.app_archive import ArchiveResult
from ood.model.data.app_files import FileList, TextFile
from ood.model.data.backups import (
    BACKUP_STATES,
    BackupRepository,
    BackupSet,
    BackupStatus,
    RestoreOrder,
    RestorePlan,
    RestoreResult,
)
from ood.model.data.erasure import Erasure
from ood.model.data.moves import MemberMoveOrder, MemberMoveResult, MoveOrder, MoveState, MoveStep
from ood.model.data.persistent_files import ChangedOwners
from ood.model.data.snapshots import DataGap, ReplacementResult, Snapshot
from ood.model.data.storage import AppStorage, LastBackup
from ood.model.death import DeathList
from ood.model.deployment.clones import CloneOrder, CloneResult, RehearsalResult
from ood.model.deployment.release import BUILD_STATES, Build, DeployOrder, Release, Step
from ood.model.deployment.renames import RenameResult
from ood.model.logins import ClientProgram, ConnectionUsage, Database
from ood.model.monitoring.actions import CHANNELS, OUTCOMES, Action
from ood.model.monitoring.diagnostics import AppDiagnostics
from ood.model.monitoring.notify import TargetStatus
from ood.model.monitoring.problems import ProblemList
from ood.model.monitoring.profiles import LatestProfile, RecordedProfile
from ood.model.monitoring.resources import MachineUsage
from ood.model.monitoring.routes import RouteTraffic
from ood.model.monitoring.traffic import AppTraffic
from ood.model.monitoring.usage import UsageReport
from ood.model.security.incidents import DismissedAlerts, RotationResult
from ood.model.security.sandbox import SandboxStatus
from ood.model.security.vulnerabilities import AuditReport
from ood.model.server_file import ServerExport, ServerPlan
from ood.model.settings_history import SettingsChange, UndoneChange
from ood.model.status import (
    APP_CERTIFICATE_STATES,
    CERTIFICATE_STATES,
    WORKER_STATES,
    AppStatus,
    CertificateStatus,
    LogLine,
    StatsHistory,
)
from ood.model.values.node_versions import NodeUpdate, NodeUse
from ood.model.variable_table import ResolvedVariables, VariableTable


def struct_schemas() -> Schema:
    """Return the OpenAPI schemas generated from the model's structs, by name."""
    _, models = msgspec.json.schema_components(
        [
            Action,
            AddressStatus,
            AppDiagnostics,
            AppStatus,
            AppStorage,
            LastBackup,
            AuditReport,
            ClusterBackup,
            BackupRepository,
            BackupSet,
            BackupStatus,
            ArchiveResult,
            Build,
            CertificateStatus,
            ClientProgram,
            CloneResult,
            CloneOrder,
            ClusterStatus,
            SandboxStatus,
            ConnectionUsage,
            Database,
            DeathList,
            DismissedAlerts,
            Event,
            DataGap,
            StatsHistory,
            Snapshot,
            Invitation,
            LogLine,
            LossRiskList,
            MemberMoveOrder,
            MemberMoveResult,
            MoveOrder,
            MoveState,
            MoveStep,
            NewCluster,
            NewMember,
            RecoveryPlan,
            MergedFiles,
            NodeUpdate,
            NodeUse,
            CatalogApp,
            ChangedOwners,
            MailResult,
            MailStatus,
            DeployOrder,
            JoiningMachine,
            MachineUsage,
            ProblemList,
            LatestProfile,
            PrivateLink,
            RecordedProfile,
            RehearsalResult,
            Release,
            RenameResult,
            RotationResult,
            ReplacementResult,
            TargetStatus,
            RestoreResult,
            Erasure,
            RestoreOrder,
            RestorePlan,
            AppTraffic,
            RouteTraffic,
            UsageReport,
            ServerExport,
            ServerPlan,
            SettingsChange,
            Step,
            UndoneChange,
            ResolvedVariables,
            VariableTable,
            Token,
            SshAccess,
            SshFault,
            CommandOutput,
            FileList,
            TextFile,
            Caller,
            User,
            Account,
            RecoveryCodes,
        ],
        ref_template="#/components/schemas/{name}",
    )
    found = {name: _tidy(schema) for name, schema in models.items()}
    found["WorkerStatus"]["properties"]["state"]["enum"] = list(WORKER_STATES)
    found["Action"]["properties"]["outcome"]["enum"] = list(OUTCOMES)
    found["Actor"]["properties"]["via"]["enum"] = list(CHANNELS)
    found["Event"]["properties"]["kind"]["enum"] = list(KINDS)
    found["AppCertificate"]["properties"]["state"]["enum"] = list(APP_CERTIFICATE_STATES)
    found["CertificateStatus"]["properties"]["state"]["enum"] = list(CERTIFICATE_STATES)
    found["BackupStatus"]["properties"]["state"]["enum"] = list(BACKUP_STATES)
    found["Build"]["properties"]["state"]["enum"] = list(BUILD_STATES)
    order = _order(found["DeployOrder"])
    config = {**reference("AppChanges"), "description": "The settings that the user specifies."}
    start = {"type": "boolean", "description": "Whether to start it, too."}
    recipe = {"type": "object", "description": "A new app's own recipe, for the source app:NAME."}
    planned = {**order["properties"], "config": config, "recipe": recipe}
    first = {**planned, "start": start}
    return {
        **found,
        "User": {**found["User"], "required": ["name"]},
        "DeployOrder": order,
        "PlanOrder": {**order, "properties": planned},
        "FirstOrder": {**order, "properties": first, "required": ["source"]},
    }


def _tidy(schema: Schema) -> Schema:
    """Move the descriptions of fields from the docstring to the fields."""
    text = schema.pop("description", "")
    summary, *_ = text.partition(":ivar")[0].split("\n\n")
    if summary:
        schema["description"] = " ".join(summary.split())
    for name, meaning in re.findall(r":ivar (\w+): (.*?)(?=\n\s*:ivar|\Z)", text, re.DOTALL):
        camel = re.sub(r"_(\w)", lambda match: match[1].upper(), name)
        plain = re.sub(r":\w+:`~?([^`]*)`", r"\1", meaning).replace("``", "")
        schema["properties"][camel]["description"] = " ".join(plain.split())
    return schema


def _order(schema: Schema) -> Schema:
    """Return the schema of a deployment's parameters, disallowing empty strings."""
    properties = dict(schema["properties"])
    for name in ("source", "ref", "script"):
        properties[name] = {**properties[name], "minLength": 1}
    return {**schema, "properties": properties, "additionalProperties": False}
