"""The stages that may change an app's data."""

from enum import Enum, auto

BUILD, MIGRATION, START = "the build", "the release command", "its start"
"""The stages that run the app's code, for messages."""


class DataRisk(Enum):
    """What a stage is expected to do to the app's data."""

    NONE = auto()
    START = auto()
    """Its start can alter or empty tables: the snapshot must be complete first."""
    MIGRATION = auto()
    """A migration is pending: the same, and the update may have to stop if the snapshot fails."""
