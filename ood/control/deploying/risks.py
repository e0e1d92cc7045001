"""The stages that may change an app's data."""

from enum import Enum, auto

BUILD, MIGRATION, START = "the build", "the release command", "its start"
"""The stages that run the app's code, for messages."""


class DataRisk(Enum):
    """What may change an app's data during a deployment: nothing, its start, or a migration."""

    NONE = auto()
    START = auto()
    """The app's start can alter or empty tables: the snapshot must be complete first."""
    MIGRATION = auto()
    """A migration is pending: the same, and the update may have to stop if the snapshot fails."""
