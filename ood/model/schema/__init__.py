"""All keys that a user may set: type, description and validation.

The tables of keys are the source for validation, ``ood config``, the OpenAPI document and
``docs/settings.md``.
"""

from __future__ import annotations

from ood.model.schema.app import APP_KEYS, USER_SIGNAL
from ood.model.schema.changes import changed_app, changed_settings, check_settable, scaled
from ood.model.schema.checks import check_app, check_document, check_settings, parse_document
from ood.model.schema.key import Key, parse_value
from ood.model.schema.settings import AT_START, MACHINE_SETTINGS, SETTINGS_KEYS

__all__ = (
    "APP_KEYS",
    "AT_START",
    "MACHINE_SETTINGS",
    "SETTINGS_KEYS",
    "USER_SIGNAL",
    "Key",
    "changed_app",
    "changed_settings",
    "check_app",
    "check_document",
    "check_settable",
    "check_settings",
    "parse_document",
    "parse_value",
    "scaled",
)
