"""Schemas generated from types."""

from __future__ import annotations

import re

import msgspec

from ood.api.jsonschema import Schema, reference
from ood.api.operations.tokens import Token
from ood.api.sessions import Who
from ood.events import KINDS, Event
from ood.model.cluster.addresses import AddressStatus
from ood.model.cluster.members import (
    Backup,
    ClusterStatus,
    Invitation,
    NewCluster,
    Newcomer,
    NewMember,
)
from ood.model.copies import Gap, KeptCopy, Replaced
from ood.model.data.backups import (
    BACKUP_STATES,
    BackupPlace,
    BackupSet,
    BackupStatus,
    Restored,
    RestoreOrder,
    RestorePlan,
)
from ood.model.data.moves import MoveOrder, MoveState, MoveStep
from ood.model.data.storage import AppStorage
from ood.model.death import DeathList
from ood.model.deployment.clones import Cloned, CloneOrder, Rehearsal
from ood.model.deployment.release import BUILD_STATES, Build, Order, Release, Step
from ood.model.deployment.renames import Renamed
from ood.model.logins import ClientProgram, Connections, Database
from ood.model.monitoring.actions import CHANNELS, OUTCOMES, Action
from ood.model.monitoring.notify import TargetStatus
from ood.model.monitoring.problems import ProblemList
from ood.model.monitoring.resources import MachineUsage
from ood.model.monitoring.traffic import SiteTraffic
from ood.model.security.incidents import Dismissed, Renewal
from ood.model.security.sandbox import ConfinementStatus
from ood.model.security.vulnerabilities import AuditReport
from ood.model.status import (
    APP_CERTIFICATE_STATES,
    CERTIFICATE_STATES,
    WORKER_STATES,
    AppStatus,
    CertificateStatus,
    History,
    LogLine,
)
from ood.model.values.node_versions import NodeUpdate, NodeUse


def values() -> Schema:
    _, models = msgspec.json.schema_components(
        [
            Action,
            AddressStatus,
            AppStatus,
            AppStorage,
            AuditReport,
            Backup,
            BackupPlace,
            BackupSet,
            BackupStatus,
            Build,
            CertificateStatus,
            ClientProgram,
            Cloned,
            CloneOrder,
            ClusterStatus,
            ConfinementStatus,
            Connections,
            Database,
            DeathList,
            Dismissed,
            Event,
            Gap,
            History,
            KeptCopy,
            Invitation,
            LogLine,
            MoveOrder,
            MoveState,
            MoveStep,
            NewCluster,
            NewMember,
            NodeUpdate,
            NodeUse,
            Order,
            Newcomer,
            MachineUsage,
            ProblemList,
            Rehearsal,
            Release,
            Renamed,
            Renewal,
            Replaced,
            TargetStatus,
            Restored,
            RestoreOrder,
            RestorePlan,
            SiteTraffic,
            Step,
            Token,
            Who,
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
    order = _order(found["Order"])
    config = {**reference("AppChanges"), "description": "The settings that the user specifies."}
    start = {"type": "boolean", "description": "Whether to start it, too."}
    first = {**order["properties"], "config": config, "start": start}
    return {
        **found,
        "User": {**found["Who"], "title": "User", "description": "A user.", "required": ["name"]},
        "Order": order,
        "PlanOrder": {**order, "properties": {**order["properties"], "config": config}},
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
