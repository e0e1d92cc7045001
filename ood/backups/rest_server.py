"""Finds the credentials for restic's REST server, and tests whether it is append-only."""

from __future__ import annotations

import base64
import netrc
import re
from http import HTTPStatus
from pathlib import Path
from urllib.parse import quote, urlsplit

from ood.backups.errors import BackupError

REST = "rest:"
"""Prefix of a repository on a REST server."""
NETRC_HINT = 'put "machine HOST login USER password PASSWORD" into ~/.netrc of ood\'s user'
PROBE_SECONDS = 30.0
"""Timeout for one request without a body."""
NO_SNAPSHOT = "0" * 64
"""An ID that no snapshot has, because IDs are SHA-256 hashes."""


def with_credentials(repository: str, home: Path) -> str:
    """Return a repository's address for restic; 0.14 takes a REST password in no other way."""
    if not repository.startswith(REST) or not (credentials := _credentials(repository, home)):
        return repository
    login = ":".join(quote(part, safe="") for part in credentials)
    return repository.replace("://", f"://{login}@", 1)


def netrc_entry(repository: str, home: Path) -> str:
    """Return a ``.netrc`` with only this server's login; empty if there is none."""
    if not (credentials := _credentials(repository, home)):
        return ""
    user, password = (re.sub(r'([\s"\\])', r"\\\1", part) for part in credentials)
    host = urlsplit(repository.removeprefix(REST)).hostname
    return f"machine {host} login {user} password {password}\n"


def refuses_deletions(repository: str, home: Path) -> bool:
    """Whether a REST server refuses to delete a snapshot that doesn't exist; blocks.

    Trying a real command would do harm: restic uploads repacked data before it deletes any.

    :raises BackupError: the server gives no clear answer.
    """
    import http.client  # noqa: PLC0415 - most services never need it
    import urllib.error  # noqa: PLC0415
    import urllib.request  # noqa: PLC0415

    url = f"{repository.removeprefix(REST).rstrip('/')}/snapshots/{NO_SNAPSHOT}"
    request = urllib.request.Request(url, method="DELETE")  # noqa: S310 - checked by REPOSITORY
    if credentials := _credentials(repository, home):
        token = base64.b64encode(":".join(credentials).encode()).decode()
        request.add_unredirected_header("Authorization", f"Basic {token}")
    try:
        urllib.request.urlopen(request, timeout=PROBE_SECONDS).close()  # noqa: S310
    except urllib.error.HTTPError as error:
        error.close()
        if error.code in {HTTPStatus.FORBIDDEN, HTTPStatus.METHOD_NOT_ALLOWED}:
            return True
        if error.code != HTTPStatus.NOT_FOUND:
            raise BackupError(f"{repository} returned HTTP {error.code}") from None
    except (OSError, http.client.HTTPException) as error:
        raise BackupError(f"can't reach {repository}: {error}") from None
    return False


def _credentials(repository: str, home: Path) -> tuple[str, str] | None:
    """Return the user and password for exactly this host; a ``default`` entry doesn't count."""
    file = home / ".netrc"
    try:
        hosts = {name.lower(): entry for name, entry in netrc.netrc(file).hosts.items()}
    except FileNotFoundError:
        return None
    except OSError as error:
        raise BackupError(f"can't read {file}: {error.strerror}") from None
    except (netrc.NetrcParseError, UnicodeError):  # their messages quote the file
        raise BackupError(f"{file} has a syntax error", NETRC_HINT) from None
    entry = hosts.get(urlsplit(repository.removeprefix(REST)).hostname or "")
    return (entry[0], entry[2] or "") if entry else None
