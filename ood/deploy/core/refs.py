"""Resolves a ref with the listing of a git repository or the npm registry."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime
from difflib import get_close_matches
from typing import NamedTuple

from ood.deploy.core.releases import may_be_short_commit, remote_url
from ood.errors import ReleaseError
from ood.model.deployment.pushes import BRANCH
from ood.model.deployment.source_errors import UnknownRefError
from ood.model.values import semver, tags
from ood.model.values.revisions import Candidate, ResolvedRef

COMMIT = re.compile(r"[0-9a-f]{40}(?:[0-9a-f]{24})?")
_LISTED = re.compile(rf"({COMMIT.pattern})\s+(\S+)")
_DEFAULT_BRANCH = re.compile(rf"ref: {BRANCH}(\S+)\s+HEAD")
_PEELED = "^{}"
"""Marks the commit of an annotated tag."""
TYPO_SIMILARITY = 0.75
"""That of four letters with two of them swapped."""
CANDIDATES_MAX = 100
"""Releases to remember for a minimum age: three months of daily ones."""


def listing_command(url: str, ref: str | None) -> tuple[str, ...]:
    """Return the command whose output :func:`resolve_git` reads."""
    name = ref or "HEAD"
    # A forge also has a ref for each pull request, which only these options keep it from sending.
    is_usual = name != "HEAD" and (name.startswith((BRANCH, tags.TAGS)) or "/" not in name)
    options = ("--heads", "--tags") if is_usual else ("--symref",)
    return ("git", "ls-remote", *options, "--", remote_url(url), name, f"{tags.TAGS}*")


def all_refs_command(url: str) -> tuple[str, ...]:
    """Return the command whose output :func:`nearest_ref` reads."""
    patterns = ("HEAD", f"{BRANCH}*", f"{tags.TAGS}*")
    return ("git", "ls-remote", "--symref", "--", remote_url(url), *patterns)


def nearest_ref(ref: str, listing: list[str]) -> str:
    """Return the branch or tag with a similar name, or else the default branch; may be empty."""
    listed = (found[2] for found in map(_LISTED.fullmatch, listing) if found)
    names = [name.split("/", 2)[-1].removesuffix(_PEELED) for name in listed if name != "HEAD"]
    default = (found[1] for found in map(_DEFAULT_BRANCH.fullmatch, listing) if found)
    similar = get_close_matches(ref, names, 1, TYPO_SIMILARITY)
    return next((name for name in (*similar, *default, "main", "master") if name in names), "")


def resolve_git(ref: str | None, listing: Iterable[str]) -> ResolvedRef:
    """Resolve a ref; the result has no commit if the repository doesn't list it.

    :raises ReleaseError: it is a pattern that selects no tag.
    """
    commits, default = {}, ""
    for line in listing:
        if found := _LISTED.fullmatch(line):
            commits[found[2].removesuffix(_PEELED)] = found[1]  # it follows the tag's own line
        elif found := _DEFAULT_BRANCH.fullmatch(line):
            default = found[1]
    tagged = {
        name.removeprefix(tags.TAGS): commit
        for name, commit in commits.items()
        if name.startswith(tags.TAGS)
    }
    if ref is None:
        commit = commits.get("HEAD", "")
        return ResolvedRef(ref=default, commit=commit, latest=tags.latest_release(tagged))
    if tags.is_pattern(ref):
        if not (selected := tags.selected(ref, tagged)[:CANDIDATES_MAX]):
            raise _no_match(ref, tags.nearest_release(ref, tagged))
        tag = selected[0]
        candidates = tuple(Candidate(version=name, commit=tagged[name]) for name in selected)
        return ResolvedRef(
            ref=ref, version=tag, commit=tagged[tag], latest=tag, candidates=candidates
        )
    if (tag := ref.removeprefix(tags.TAGS)) in tagged and tags.is_release(tag):
        latest = tags.highest(tags.pattern_for(tag), tagged)
        latest = tag if tagged.get(latest) == tagged[tag] else latest  # v2 may be a name for v2.5.4
        return ResolvedRef(ref=ref, version=tag, commit=tagged[tag], pinned=True, latest=latest)
    names = (ref, f"refs/{ref}", tags.TAGS + ref, BRANCH + ref)  # in git's order
    commit = next((commits[name] for name in names if name in commits), "")
    return ResolvedRef(ref=ref, commit=commit, pinned=not commit and may_be_short_commit(ref))


def _no_match(pattern: str, nearest: str) -> ReleaseError:
    cause = f"the repository has no stable release tag that matches {pattern}"
    error = UnknownRefError(cause, tags.pattern_for(nearest)) if nearest else ReleaseError(cause)
    return error.with_details("* stands for a version or date; write out words, as in 'v*-rc.*'")


class PackageListing(NamedTuple):
    """What a registry says about a package.

    :ivar versions: with their times of publication, if it tells them.
    """

    versions: Mapping[str, datetime | None]
    dist_tags: Mapping[str, str]
    deprecated: Collection[str] = ()


def resolve_npm(
    wanted: str, listing: PackageListing, channel: str | None = None, deployed: str = ""
) -> ResolvedRef:
    """Resolve a version, range or tag as npm does, but within the app's ``updateChannel``.

    :param deployed: the version of this package that the app runs, if any.
    :raises ReleaseError: nothing matches.
    """
    named = {tag: each for tag, each in listing.dist_tags.items() if semver.is_version(each)}
    ref, latest = wanted or channel or "latest", named.get(channel or "latest", "")
    if semver.is_version(ref):
        latest = latest if latest and semver.is_stable(latest) else ""
        return ResolvedRef(ref=ref, version=ref.removeprefix("v"), pinned=True, latest=latest)
    if channel and not latest:
        raise ReleaseError(
            f"the package has no dist-tag {channel}", "set updateChannel to one that it has"
        ).with_details(f"its dist-tags: {', '.join(named)}")
    versions = sorted(filter(semver.is_version, listing.versions), key=semver.sort_key)[::-1]
    if top := named.get(ref, latest if channel else ""):
        lower = (each for each in versions if tags.is_higher(top, each))
        versions = [top, *(each for each in lower if _suffix(each) in {"", _suffix(top)})]
    if ref not in named:
        versions = [each for each in versions if semver.selects(ref, each)]
    elif channel and deployed and not wanted:
        line = semver.release_line(deployed)
        versions = [each for each in versions if semver.release_line(each) == line] or [deployed]
    if not versions:
        raise ReleaseError(f"the package has no stable version that matches {ref}")
    usable = [each for each in versions if each not in listing.deprecated] or versions
    version = latest if ref not in named and latest in usable else usable[0]
    version = top if versions[0] == named.get(ref) else version  # even if it is deprecated
    usable = [each for each in usable if not tags.is_higher(each, version)]
    usable = (_without_betas(usable, deployed) if channel else usable)[:CANDIDATES_MAX]
    is_left = channel and semver.release_line(latest) != semver.release_line(version)
    return ResolvedRef(
        ref=ref,
        version=version,
        latest=version,
        candidates=tuple(
            Candidate(version=each, since=listing.versions.get(each)) for each in usable
        ),
        major=latest if is_left and tags.is_higher(latest, version) else "",
    )


def _suffix(version: str) -> str:
    """Return the kind of a pre-release, such as ``-beta``; empty for a stable version."""
    found = re.match(r"[^-+]*(-[A-Za-z]*)", version)
    return found[1] if found else ""


def _without_betas(versions: Sequence[str], deployed: str) -> list[str]:
    """Keep each minor version's highest patch, and all of the deployed minor version.

    The registry has no history of a dist-tag, and a project such as n8n moves it to a minor version
    only after some patches.
    """
    minors = {each: semver.sort_key(each)[0][:2] for each in filter(None, (*versions, deployed))}
    last = {minors[each]: each for each in reversed(versions)}
    return [
        each
        for each in versions
        if last[minors[each]] == each or minors[each] == minors.get(deployed)
    ]
