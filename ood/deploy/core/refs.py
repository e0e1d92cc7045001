"""Resolves a ref with the listing of a git repository or the npm registry."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from difflib import get_close_matches

from ood.deploy.core.releases import may_be_short_commit, remote_url
from ood.errors import ReleaseError
from ood.model.deployment.pushes import BRANCH
from ood.model.deployment.source_errors import UnknownRefError
from ood.model.values import semver, tags
from ood.model.values.revisions import ResolvedRef

COMMIT = re.compile(r"[0-9a-f]{40}(?:[0-9a-f]{24})?")
_LISTED = re.compile(rf"({COMMIT.pattern})\s+(\S+)")
_DEFAULT_BRANCH = re.compile(rf"ref: {BRANCH}(\S+)\s+HEAD")
_PEELED = "^{}"
"""Marks the commit of an annotated tag."""
TYPO_SIMILARITY = 0.75
"""That of four letters with two of them swapped."""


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
        if not (tag := tags.highest(ref, tagged)):
            raise _no_match(ref, tags.nearest_release(ref, tagged))
        return ResolvedRef(ref=ref, version=tag, commit=tagged[tag], latest=tag)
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


def resolve_npm(wanted: str, versions: Iterable[str], named: Mapping[str, str]) -> ResolvedRef:
    """Resolve a version, range or tag as npm does, which prefers ``latest`` within a range.

    :param named: the package's dist-tags.
    :raises ReleaseError: nothing matches.
    """
    stable = [one for one in versions if semver.is_version(one) and semver.is_stable(one)]
    ref, latest = wanted or "latest", named.get("latest", "")
    if semver.is_version(ref):
        latest = latest if latest in stable else ""
        return ResolvedRef(ref=ref, version=ref.removeprefix("v"), pinned=True, latest=latest)
    allowed = [version for version in stable if semver.allows(ref, version)]
    best = latest if latest in allowed else max(allowed, key=semver.sort_key, default="")
    if not semver.is_version(version := named.get(ref, best)):
        raise ReleaseError(f"the package has no stable version that matches {ref}")
    return ResolvedRef(ref=ref, version=version, latest=version)
