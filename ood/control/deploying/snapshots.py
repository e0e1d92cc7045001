"""Lists the snapshots of an app and its components as one, and takes snapshots for commands."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from shlex import quote

from msgspec.structs import replace

from ood.common.reporting import reported
from ood.control.dependencies import Parts
from ood.data.core.snapshot_retention import before_last_update, fuller_retry
from ood.errors import NotFoundError
from ood.model.copies import KeptCopy, Occasion

NO_SNAPSHOT = "no snapshot has the previous data; a backup may have it: ood backup list"


def list_snapshots(parts: Parts, app: str) -> list[KeptCopy]:
    """Return the snapshots of an app and its components, newest first, marking the default."""
    document, by_name = parts.store.document, _by_name(parts, app)
    release = document.app(app).release or ""
    merged = [_merged(app, release, name, by_app) for name, by_app in by_name.items()]
    merged.sort(key=lambda snapshot: snapshot.order, reverse=True)

    def is_past(snapshot: KeptCopy) -> bool:
        by_app = by_name[snapshot.name].items()
        return all(kept.release <= (document.apps[owner].release or "") for owner, kept in by_app)

    default = before_last_update(merged, is_past)
    retries = (fuller_retry(merged, snapshot) for snapshot in merged)
    return [
        replace(snapshot, previous=snapshot is default, fuller=retry.name if retry else "")
        for snapshot, retry in zip(merged, retries, strict=True)
    ]


def apps_in_snapshot(parts: Parts, app: str, name: str) -> list[tuple[str, str]]:
    """Return the app and components that a snapshot covers, each with its own snapshot's name.

    :raises NotFoundError: there is no such snapshot.
    """
    by_app = _by_name(parts, app).get(name)
    if by_app is None:
        hint = f"to list its snapshots: ood snapshots {quote(app)}"
        raise NotFoundError(f"{app} has no snapshot {name}", hint)
    return [(owner, snapshot.name) for owner, snapshot in by_app.items()]


async def take_snapshot(
    parts: Parts, app: str, occasion: Occasion, note: Callable[[str], None], *, wait: bool = True
) -> None:
    """Take a snapshot, and say what it lacks; :func:`conclude_snapshot` must follow.

    :raises OodError: the snapshot failed.
    """
    snapshot = await parts.sites.keep(app, occasion, whole=False, wait=wait)
    for gap in snapshot.gaps:
        hint = f" ({gap.hint})" if gap.hint else ""
        note(f"not in the snapshot of {app}: {gap.text}{hint}")


async def conclude_snapshot(
    parts: Parts,
    app: str,
    occasion: Occasion,
    note: Callable[[str], None],
    *,
    is_needed: bool = True,
) -> None:
    """Give a snapshot its final label, or remove it if unneeded. A failure only causes a note."""
    with reported(f"can't clean up the snapshots of {app}", note):
        if is_needed:
            await parts.sites.conclude(app, occasion)
        else:
            await parts.sites.forget(app, occasion.name)


def _by_name(parts: Parts, app: str) -> dict[str, dict[str, KeptCopy]]:
    """Return the snapshots of an app and its components by name, and then by app."""
    found: dict[str, dict[str, KeptCopy]] = {}
    own = parts.sites.copies(app)
    for owner in (app, *parts.store.document.parts(app)):
        for snapshot in own if owner == app else parts.sites.copies(owner):
            found.setdefault(_shared_name(snapshot, own), {}).setdefault(owner, snapshot)
    return found


def _shared_name(copy: KeptCopy, of_site: Sequence[KeptCopy]) -> str:
    """Return the name of the site's copy that a part's belongs to.

    Copies without a reason are from when each had a name of its own; a part's was made first.
    """
    later = [other.name for other in of_site if not other.reason and other.name >= copy.name]
    return copy.name if copy.reason or not later else later[-1]


def _merged(site: str, release: str, name: str, by_app: dict[str, KeptCopy]) -> KeptCopy:
    """:param release: the site's current release, which stays if only parts were copied."""
    copies = list(by_app.values())
    return replace(
        copies[0],
        name=name,
        release=by_app[site].release if site in by_app else release,
        size=sum(copy.size for copy in copies),
        outside=tuple(path for copy in copies for path in copy.outside),
        apps=tuple(by_app),
        partial=all(copy.partial for copy in copies),
        gaps=tuple(gap for copy in copies for gap in copy.gaps),
        failures=tuple(gap for copy in copies for gap in copy.failures),
        excluded=tuple(dict.fromkeys(path for copy in copies for path in copy.excluded)),
        in_progress=any(copy.in_progress for copy in copies),
        has_losses=any(copy.has_losses for copy in copies),
        doubtful=any(copy.doubtful for copy in copies),
    )


def caveat(copy: KeptCopy) -> str:
    """Say why a snapshot may not bring all data back; empty if it is complete."""
    if copy.in_progress:
        return "that snapshot isn't complete yet: its database is still being dumped"
    if copy.failures:
        return f"that snapshot is incomplete: {copy.failures[0].text}"
    return f"that snapshot leaves out {', '.join(copy.excluded)}" if copy.excluded else ""
