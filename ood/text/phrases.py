"""Phrases in the output of apps' programs."""

UNSET_VARIABLE = (
    r"\b(?!ERR_)([A-Z][A-Z0-9]*_[A-Z0-9_]+)[\"'`]? (?:is |was |must be |has to be |needs to be )?"
    r"(?:not |un)?(?:required|set|defined|missing|provided|specified|empty)\b"
    r"|[Mm]issing (?:required )?(?:env(?:ironment)? var(?:iable)?s?:? [\"'`]?)?"
    r"(?!ERR_)([A-Z][A-Z0-9]*_[A-Z0-9_]+)"
)
"""Phrases with which programs report an unset environment variable."""
NO_DATABASE_TLS = r"The server does not support SSL|Server does not support secure connection"
SELF_SIGNED = r"(?i:self[- ]signed certificate)(?! in)"
"""Node's error for a server's own certificate, as opposed to one in its chain."""
KNEX_LOCKED = r"MigrationLocked|[Mm]igration table is already locked"
