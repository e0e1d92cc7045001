"""Approximate durations for alerts."""

_UNITS = (("days", 86_400), ("hours", 3600), ("minutes", 60))


def brief_duration(seconds: float) -> str:
    """Format the time of a request or query, as in "250 ms" or "1.5 s"."""
    return f"{seconds:.1f} s" if seconds >= 1 else f"{seconds * 1000:.0f} ms"


def rough_duration(seconds: float) -> str:
    """Format a duration in the largest unit that fits at least twice, as in "90 minutes"."""
    for unit, size in _UNITS:
        if seconds >= 2 * size:
            return f"{round(seconds / size)} {unit}"
    return f"{max(round(seconds), 2)} seconds"
