"""Commit statuses for GitHub, GitLab, Gitea and Forgejo."""

from __future__ import annotations

import re
from hashlib import sha256
from urllib.parse import quote

from msgspec.structs import replace

from ood.model.deployment.pushes import GITEA, GITHUB, GITLAB
from ood.model.document import App, Document

PENDING, SUCCESS, FAILURE = "pending", "success", "failure"
OVER_LIMIT, INTERRUPTED = "over limit", "interrupted"
_GITLAB_STATES = {SUCCESS: "success", FAILURE: "failed"}
"""GitLab gets only a deployment's result. There a status is a job of the branch's pipeline, so one
that is left running, or fails through no fault of the commit, would block merging.
"""
_DESCRIPTIONS = {
    PENDING: "The preview is being deployed",
    SUCCESS: "The preview is ready",
    FAILURE: "The preview failed; see the app's log in ood",
    INTERRUPTED: "The preview was interrupted; push again to deploy it",
    OVER_LIMIT: "The preview would exceed a limit; see the app's log in ood",
}
"""Descriptions of commit statuses. They never quote an error, because a repository may be public.
"""
TOKENS_KEPT = 50
"""Tokens whose server is remembered: as many as the history of settings can bring back."""
_COMMIT = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")
_WEB = re.compile(r"(https?://)(?:[^/]*@)?([^/]+)/(.+)")
_OTHER = re.compile(r"(?:ssh|git)://(?:[^/]*@)?([^/:]+)(?::\d+)?/(.+)")
_SCP = re.compile(r"[^/@:]+@([^/:]+):/?(.+)")


def _location(source: str) -> tuple[str, str]:
    """Return the URL of a repository's server, and its path there; empty for a local one."""
    source = source.removeprefix("git+").rstrip("/").removesuffix(".git")
    if found := _WEB.fullmatch(source):
        return found[1] + found[2], found[3]
    found = _OTHER.fullmatch(source) or _SCP.fullmatch(source)
    return (f"https://{found[1]}", found[2]) if found else ("", "")


def is_repository(source: str, repository: str) -> bool:
    """Whether a git URL may refer to the repository ``OWNER/NAME``, rather than a fork."""
    _, path = _location(source)
    return not (path and repository) or f"/{path}".lower().endswith(f"/{repository}".lower())


def forge_server(app: App) -> str:
    """Return the base URL of the server that gets an app's ``forgeToken``."""
    return (app.forge_url or _location(app.source or "")[0]).rstrip("/")


def token_server(app: App) -> str:
    """Return the only server that may get ``forgeToken``: ``forgeUrl``, or the token's first."""
    first = None if app.forge_url else app.forge_token_servers.get(_token_id(app))
    return first or forge_server(app)


def with_token_servers(before: Document, after: Document) -> Document:
    """Record the server of each token that a change sets, unsets or would send elsewhere."""
    for name, new in after.apps.items():
        old = before.apps.get(name) or App()
        if old is new or not (old.forge_token or new.forge_token or old.forge_token_servers):
            continue
        servers = {**new.forge_token_servers, **old.forge_token_servers}
        if (old.forge_token, forge_server(old)) != (new.forge_token, forge_server(new)):
            for app in (old, new):
                if app.forge_token and forge_server(app):
                    servers[_token_id(app)] = servers.pop(_token_id(app), forge_server(app))
        if servers != new.forge_token_servers:
            kept = dict([*servers.items()][-TOKENS_KEPT:])
            after = after.with_app(name, replace(new, forge_token_servers=kept))
    return after


def _token_id(app: App) -> str:
    return sha256(str(app.forge_token).encode()).hexdigest()[:8]


def status_url(app: App, forge: str, commit: str) -> str:
    """Return the git server's API URL for posting a commit's status; empty if unknown.

    Server and repository come from the settings, so that no message can redirect the token.
    """
    _, path = _location(app.source or "")
    if not path or not _COMMIT.fullmatch(commit):
        return ""
    home = forge_server(app)
    path = path.removeprefix(f"{_location(home)[1]}/")  # a forge in a subdirectory
    github = "https://api.github.com" if home == "https://github.com" else f"{home}/api/v3"
    repository = {
        GITHUB: f"{github}/repos/{path}",
        GITLAB: f"{home}/api/v4/projects/{quote(path, safe='')}",
        GITEA: f"{home}/api/v1/repos/{path}",
    }.get(forge)
    return f"{repository}/statuses/{commit}" if repository else ""


def status_body(forge: str, name: str, branch: str, state: str, link: str) -> dict[str, str]:
    """Return the JSON body of the commit status for a preview's state; empty if none is posted."""
    if forge == GITLAB and state not in _GITLAB_STATES:
        return {}
    posted = "error" if state in {OVER_LIMIT, INTERRUPTED} else state
    body = {"state": posted, "context": f"ood/{name}", "description": _DESCRIPTIONS[state]}
    if link:
        body["target_url"] = link
    if forge == GITLAB:
        body |= {"state": _GITLAB_STATES[state], "ref": branch}
    return body
