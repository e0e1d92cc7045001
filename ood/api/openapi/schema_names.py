"""Maps class names to the released schema names, on which generated clients depend."""

from __future__ import annotations

from typing import Any

from ood.api.jsonschema import Schema, reference

SCHEMA_NAMES = {
    "AddressFault": "Trouble",
    "AppSandboxStatus": "AppConfinement",
    "AppToRestore": "PlannedSite",
    "AppTraffic": "SiteTraffic",
    "BackedUpApp": "SavedSite",
    "BackupRepository": "BackupPlace",
    "Caller": "Who",
    "CloneResult": "Cloned",
    "ClusterBackup": "Backup",
    "ConnectionUsage": "Connections",
    "DataGap": "Gap",
    "DeployOrder": "Order",
    "DismissedAlerts": "Dismissed",
    "Finding": "AppFinding",
    "HistoryPoint": "Point",
    "JoiningMachine": "Newcomer",
    "PackageFix": "Fix",
    "PlanEntry": "Entry",
    "RehearsalResult": "Rehearsal",
    "RenameResult": "Renamed",
    "ReplacementResult": "Replaced",
    "RequestTotals": "Tally",
    "RestoreResult": "Restored",
    "RotationResult": "Renewal",
    "SandboxDenial": "Refusal",
    "SandboxStatus": "ConfinementStatus",
    "ScalingEvent": "Resizing",
    "SchemaSetup": "Tables",
    "SecurityFinding": "Finding",
    "Snapshot": "KeptCopy",
    "StatsHistory": "History",
    "Vulnerability": "Hole",
}


def with_released_names(schemas: Schema) -> Schema:
    """Rename OpenAPI schemas, and references to them, from class names to released names."""
    renamed = {SCHEMA_NAMES.get(name, name): schema for name, schema in schemas.items()}
    return {name: {**_rename_references(schema), "title": name} for name, schema in renamed.items()}


def _rename_references(value: Any) -> Any:
    if isinstance(value, list):
        return [_rename_references(item) for item in value]
    if not isinstance(value, dict):
        return value
    if "$ref" in value:
        name = value["$ref"].rpartition("/")[2]
        return {**value, **reference(SCHEMA_NAMES.get(name, name))}
    return {key: _rename_references(item) for key, item in value.items()}
