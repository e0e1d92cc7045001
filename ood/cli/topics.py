"""Finds the manual's pages by topic."""

from __future__ import annotations

import sysconfig
from pathlib import Path

GUIDES, REFERENCE = "guides", "reference"
FOLDERS = (GUIDES, REFERENCE, "internals")
"""In the order in which they are searched."""
INSTALLED = "share/doc/ood"
"""Directory of the pages in an installation (``setup.cfg``)."""
ALIASES = {"cloudflare": "behind-cloudflare", "jobs": "cron"}
"""Other words under which users look for a page."""


def _root() -> Path:
    checkout = Path(__file__).parents[2] / "docs"
    is_checkout = (checkout / GUIDES).is_dir()
    return checkout if is_checkout else Path(sysconfig.get_path("data"), INSTALLED)


def topics(folder: str) -> list[str]:
    """Return the sorted names of the manual's pages in a folder, such as ``guides``."""
    return sorted(path.stem for path in (_root() / folder).glob("*.md"))


def find_page(topic: str) -> Path | None:
    """Return the page for a topic such as ``https``, ``reference/https`` or ``docs/https.md``."""
    wanted, _, name = topic.removeprefix("docs/").removesuffix(".md").rpartition("/")
    name = ALIASES.get(name, name)
    for folder in FOLDERS:
        if wanted in ("", folder) and name in topics(folder):
            return _root() / folder / f"{name}.md"
    return None
