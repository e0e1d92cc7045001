"""Files that outlive a release. Not in ``release``, which cores can't import."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Written:
    """Files in a release that have to outlive it.

    :ivar shared: paths to move to the app's data directory.
    :ivar along: files to copy into the next release.
    """

    shared: tuple[str, ...] = ()
    along: tuple[str, ...] = ()
