"""Authenticates and parses push webhooks from git forges."""

from __future__ import annotations

import hashlib
import hmac
import re
from urllib.parse import parse_qs

import msgspec

ADDRESS = "/.well-known/ood-push/"
"""Prefix of the webhook's path on the app's hosts."""
BODY_BYTES_MAX = 5 << 20
"""Maximum body size, 5 MiB; GitHub's largest payload, with 2048 commits, is about 2 MiB."""
_BRANCH = "refs/heads/"


class Push(msgspec.Struct, frozen=True):
    """A webhook message.

    :ivar branch: the pushed branch; empty for other events.
    :ivar default: the repository's default branch; empty if unknown.
    """

    branch: str = ""
    default: str = ""


class PushHook(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Configuration for the forge.

    :ivar url: the webhook's URL.
    :ivar secret: the key for its signature.
    :ivar branch: the branch that is deployed; empty: the default branch.
    """

    url: str
    secret: str
    branch: str = ""


class PushSecret(msgspec.Struct, frozen=True):
    """:ivar address: the webhook's path, which can't be guessed.
    :ivar secret: the key for its signature.
    """

    address: str
    secret: str


def derived_secret(key: bytes, app: str) -> PushSecret:
    """Return the secrets of an app's webhook on the machine with this key."""
    return PushSecret(ADDRESS + _derived(key, "address", app), _derived(key, "secret", app))


def _derived(key: bytes, purpose: str, app: str) -> str:
    return hmac.new(key, f"{purpose} {app}".encode(), hashlib.sha256).hexdigest()[:40]


def is_signed(secret: str, fields: bytes, body: bytes) -> bool:
    """Whether the sender of a message knows ``secret``.

    GitHub and Gitea sign the body; GitLab sends the secret itself.

    :param fields: the request's header fields, each with its line terminator.
    """
    signature = hmac.new(secret.encode(), body, hashlib.sha256).hexdigest()
    for name, wanted in (
        ("x-hub-signature-256", f"sha256={signature}"),
        ("x-gitea-signature", signature),
        ("x-gitlab-token", secret),
    ):
        sent = _field(fields, name)
        if sent is not None:
            return hmac.compare_digest(sent, wanted.encode())
    return False


def read_push(body: bytes) -> Push:
    """Parse a message, in JSON or as a form; other events have no branch."""
    if body.startswith(b"payload="):
        body = parse_qs(body.decode("utf-8", "replace")).get("payload", [""])[0].encode()
    try:
        plain = msgspec.json.decode(body)  # noqa: TID251 - a forge's message
    except msgspec.DecodeError:
        return Push()
    if not isinstance(plain, dict):
        return Push()
    ref = plain.get("ref")
    branch = ref.removeprefix(_BRANCH) if isinstance(ref, str) and ref.startswith(_BRANCH) else ""
    repositories = (plain.get("repository"), plain.get("project"))
    named = (one.get("default_branch") for one in repositories if isinstance(one, dict))
    return Push(branch, next((one for one in named if isinstance(one, str)), ""))


def _field(fields: bytes, name: str) -> bytes | None:
    pattern = rb"\n(?i:" + re.escape(name.encode()) + rb"):[ \t]*([^\r]*)"
    found = re.search(pattern, b"\n" + fields)
    return None if found is None else found[1].strip()


def may_be_git(source: str, ref: str | None) -> bool:
    """Whether a source may be a git repository, rather than a package or local files."""
    return ref is not None or source.endswith(".git") or not source.startswith(("/", "npm:"))
