"""Authenticates and parses push webhooks from git forges."""

from __future__ import annotations

import hashlib
import hmac
import re
from collections.abc import Iterator
from typing import Any
from urllib.parse import parse_qs

import msgspec

from ood.model.values import tags

ADDRESS = "/.well-known/ood-push/"
"""Prefix of the webhook's path on the app's hosts."""
BODY_BYTES_MAX = 5 << 20
"""Maximum body size, 5 MiB; GitHub's largest payload, with 2048 commits, is about 2 MiB."""
BRANCH, _TAG = "refs/heads/", tags.TAGS
GITHUB, GITLAB, GITEA = "github", "gitlab", "gitea"
_FORGES = {
    "x-forgejo-event": GITEA,
    "x-gitea-event": GITEA,
    "x-gitlab-event": GITLAB,
    "x-github-event": GITHUB,  # last, because Gitea and Forgejo send it too
}
_SKIP = re.compile(r"\[(?:(?:skip|no)[ _-](?:ci|cd|deploy)|(?:ci|cd|deploy)[ _-]skip)\]", re.I)


class PushedRef(msgspec.Struct, frozen=True):
    """A branch or tag that a push has created or moved.

    :ivar name: its full name, such as ``refs/heads/main``.
    :ivar commit: its new commit; empty if unknown.
    :ivar message: that commit's message; empty if unknown.
    """

    name: str
    commit: str = ""
    message: str = ""

    @property
    def is_skipped(self) -> bool:
        """Whether its commit asks not to be deployed. Moving a tag there overrules that."""
        return self.name.startswith(BRANCH) and _SKIP.search(self.message) is not None


class Push(msgspec.Struct, frozen=True):
    """A parsed push webhook message from a git server.

    :ivar refs: empty for deletions and other events.
    :ivar default: the repository's default branch; empty if unknown.
    :ivar deleted: the full names of deleted refs.
    :ivar repository: ``OWNER/NAME``; empty if unknown.
    :ivar forge: the kind of the sender's API; empty if unknown.
    """

    refs: tuple[PushedRef, ...] = ()
    default: str = ""
    deleted: tuple[str, ...] = ()
    repository: str = ""
    forge: str = ""

    def followed_refs(self, ref: str | None) -> list[PushedRef]:
        """Return the pushed refs that an app with the setting ``ref`` may follow."""
        if ref and tags.is_pattern(ref):
            pushed_tags = (pushed for pushed in self.refs if pushed.name.startswith(_TAG))
            return [tag for tag in pushed_tags if tags.matches(ref, tag.name.removeprefix(_TAG))]
        if ref and ref != "HEAD":  # as git completes it
            names = {ref, f"refs/{ref}", _TAG + ref, BRANCH + ref}
        elif self.default:
            names = {BRANCH + self.default}
        else:
            return [pushed for pushed in self.refs if pushed.name.startswith(BRANCH)]
        return [pushed for pushed in self.refs if pushed.name in names]


class PushHook(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The values to enter at a git server to set up an app's push webhook.

    :ivar url: the webhook's URL.
    :ivar secret: the key for its signature.
    :ivar branch: the branch or tag that is deployed; empty: the default branch.
    """

    url: str
    secret: str
    branch: str = ""


class PushSecret(msgspec.Struct, frozen=True):
    """The secret path and signing key of an app's push webhook.

    :ivar address: the webhook's path, which can't be guessed.
    :ivar secret: the key for its signature.
    """

    address: str
    secret: str


def derive_push_secret(key: bytes, app: str) -> PushSecret:
    """Return the secrets of an app's webhook on the machine with this key."""
    return PushSecret(ADDRESS + _derived(key, "address", app), _derived(key, "secret", app))


def _derived(key: bytes, purpose: str, app: str) -> str:
    return hmac.new(key, f"{purpose} {app}".encode(), hashlib.sha256).hexdigest()[:40]


def is_signed(secret: str, fields: bytes, body: bytes) -> bool:
    """Whether a webhook message is authenticated with ``secret``.

    Most forges sign the body; GitLab sends the secret itself.

    :param fields: the request's header fields, each with its line terminator.
    """
    signature = hmac.new(secret.encode(), body, hashlib.sha256).hexdigest()
    for name, wanted in (
        ("x-hub-signature-256", f"sha256={signature}"),
        ("x-gitea-signature", signature),
        ("x-forgejo-signature", signature),
        ("x-gogs-signature", signature),
        ("x-hub-signature", f"sha256={signature}"),  # Bitbucket; GitHub puts SHA-1 here
        ("x-gitlab-token", secret),
    ):
        sent = _field(fields, name)
        if sent is not None:
            return hmac.compare_digest(sent, wanted.encode())
    return False


def read_push(body: bytes, fields: bytes = b"") -> Push:
    """Parse a git webhook message, as JSON or a form; events other than pushes have no refs."""
    if body.startswith(b"payload="):
        body = parse_qs(body.decode("utf-8", "replace")).get("payload", [""])[0].encode()
    try:
        plain = msgspec.json.decode(body)  # noqa: TID251 - a forge's message
    except msgspec.DecodeError:
        return Push()
    default = (
        _text(plain, "repository", "default_branch")
        or _text(plain, "project", "default_branch")
        or _text(plain, "repository", "mainbranch", "name")
    )
    refs = (*_of_github(plain), *_of_bitbucket_cloud(plain), *_of_bitbucket_server(plain))
    header = next((name for name in _FORGES if _field(fields, name)), "")
    return Push(
        tuple(ref for ref in refs if ref.name.startswith((BRANCH, _TAG))),
        default,
        tuple(_deleted(plain, _field(fields, header))),
        _text(plain, "repository", "full_name") or _text(plain, "project", "path_with_namespace"),
        _FORGES.get(header, ""),
    )


def _deleted(message: Any, event: bytes | None) -> Iterator[str]:
    if event == b"delete" and _text(message, "ref_type") == "branch":
        yield BRANCH + _text(message, "ref").removeprefix(BRANCH)  # Forgejo sends the full name
    elif _is_deletion(message):
        yield _text(message, "ref")
    for change in _list(message, "push", "changes"):
        if not _at(change, "new") and _text(change, "old", "type") == "branch":
            yield BRANCH + _text(change, "old", "name")
    for change in _list(message, "changes"):
        if _text(change, "type") == "DELETE":
            yield _text(change, "ref", "id") or _text(change, "refId")


def _is_deletion(message: Any) -> bool:
    return set(_text(message, "after")) == {"0"} or _at(message, "deleted") is True


def _of_github(message: Any) -> Iterator[PushedRef]:
    """Read GitHub's format, which GitLab, Gitea, Forgejo and Gogs follow."""
    after = _text(message, "after")
    if _is_deletion(message) or _at(message, "ref_type"):  # only create and delete events have it
        return
    commit = _text(message, "head_commit", "id") or _text(message, "checkout_sha") or after
    listed = (entry for entry in _list(message, "commits") if _text(entry, "id") == commit)
    head = _at(message, "head_commit") or next(listed, None)
    yield PushedRef(_text(message, "ref"), commit, _text(head, "message"))


def _of_bitbucket_cloud(message: Any) -> Iterator[PushedRef]:
    for change in _list(message, "push", "changes"):
        if name := _text(change, "new", "name"):
            prefix = _TAG if _text(change, "new", "type").endswith("tag") else BRANCH
            head = _at(change, "new", "target")
            yield PushedRef(prefix + name, _text(head, "hash"), _text(head, "message"))


def _of_bitbucket_server(message: Any) -> Iterator[PushedRef]:
    for change in _list(message, "changes"):
        if _text(change, "type") != "DELETE":
            commit, head = _text(change, "toHash"), _at(message, "toCommit")
            text = _text(head, "message") if _text(head, "id") == commit else ""
            yield PushedRef(_text(change, "ref", "id") or _text(change, "refId"), commit, text)


def _at(value: Any, *keys: str) -> Any:
    for key in keys:
        value = value.get(key) if isinstance(value, dict) else None
    return value


def _text(value: Any, *keys: str) -> str:
    found = _at(value, *keys)
    return found if isinstance(found, str) else ""


def _list(value: Any, *keys: str) -> list[Any]:
    found = _at(value, *keys)
    return found if isinstance(found, list) else []


def _field(fields: bytes, name: str) -> bytes | None:
    pattern = rb"\n(?i:" + re.escape(name.encode()) + rb"):[ \t]*([^\r]*)"
    found = re.search(pattern, b"\n" + fields)
    return None if found is None else found[1].strip()


def may_be_git(source: str, ref: str | None) -> bool:
    """Whether a source may be a git repository, rather than a package or local files."""
    return ref is not None or source.endswith(".git") or not source.startswith(("/", "npm:"))
