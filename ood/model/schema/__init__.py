"""Validates and changes settings, as :mod:`ood.model.settings` declares them."""

from __future__ import annotations

from ood.model.schema.changes import changed_app, changed_settings, check_settable, scaled_instances
from ood.model.schema.checks import check_app, check_document, check_settings, parse_document
from ood.model.schema.key import APP_KEYS, SETTINGS_KEYS, parse_value
from ood.model.schema.settings import AT_START, MACHINE_SETTINGS
from ood.model.settings.key import Key

__all__ = (
    "APP_KEYS",
    "AT_START",
    "MACHINE_SETTINGS",
    "SETTINGS_KEYS",
    "Key",
    "changed_app",
    "changed_settings",
    "check_app",
    "check_document",
    "check_settable",
    "check_settings",
    "parse_document",
    "parse_value",
    "scaled_instances",
)
