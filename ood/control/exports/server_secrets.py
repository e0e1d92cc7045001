"""Lists the secrets of the server and of other apps, as one app's export has to avoid them."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from ood.backups.credentials import extract_credentials
from ood.common import paths
from ood.control.exports.secret_search import REGISTRY, Secret, spellings, url_passwords
from ood.control.exports.workspace import ExportContext
from ood.deploy.releases.deploykeys import KEYS_DIRECTORY
from ood.errors import OodError
from ood.model.apps.variables import is_build_time_variable, is_credential
from ood.model.document import App, Settings
from ood.model.secrecy.values import RANDOM

_PRIVATE_KEY = re.compile(r"PRIVATE KEY-----\n([\w+/=\n]+)-----END")
_HASH = re.compile(r'"([\w$+/=.:-]{40,})"')
_BACKUP_LOGIN = re.compile(r"(?i)(?:secret\w*|pass\w*|token|\bkey)[ =]+(\S+)")
_REGISTRY_VARIABLE = re.compile(
    r"(?i)(?:p?npm|yarn|bun|corepack|node_auth)_(?:\w*_)?(?:(?:auth_?)?token|auth|password)"
)
MAIL = "the mail server's password"


def app_secrets(context: ExportContext, name: str, own: Mapping[str, str]) -> set[Secret]:
    """Return the secrets that ood keeps for each app.

    :param own: the variables of the app ``name``, which may share a value with another app.
    """
    document, found = context.deps.store.document, set[Secret]()
    for other in {*document.apps, *context.databases.names()}:
        app, is_own = document.apps.get(other, App()), other == name
        kept: dict[str, Iterable[str | None]] = {
            "database password": [login.password for login in context.databases.of(other)],
            "mail password": [app.smtp.password] if app.smtp else [],
            "git token": [app.forge_token, *_source_tokens(app.source or "")],
            "webhook secret": [context.deps.security.secrets.webhook_secret(other).secret],
            "private link": [app.link_key],
        }
        for label, values in kept.items():
            found |= spellings(f"the {label} of {other}", values, is_given=is_own)
        if name not in {other, app.clone_of} and document.app(name).clone_of != other:
            for variable, value in app.env.items():
                if _is_key(variable, value) and not any(value in text for text in own.values()):
                    found |= spellings(f"the variable {variable} of {other}", [value])
    tokens = (value for variable, value in own.items() if _REGISTRY_VARIABLE.fullmatch(variable))
    registries = (value for variable, value in own.items() if "registry" in variable.lower())
    return found | spellings(
        REGISTRY, (*tokens, *url_passwords(" ".join(registries))), is_given=True
    )


def _is_key(variable: str, value: str) -> bool:
    is_public = is_build_time_variable(variable) or "PUBLI" in variable.upper()
    return is_credential(variable) and not is_public and bool(RANDOM.search(value))


def _source_tokens(source: str) -> Iterator[str]:
    yield from url_passwords(source)
    if source.startswith("http"):
        yield from (value for key, value in parse_qsl(urlsplit(source).query) if is_credential(key))


def server_secrets(home: Path, settings: Settings, own_keys: Iterable[bytes]) -> set[Secret]:
    """Return the server's own secrets; blocks.

    :param own_keys: the certificates, with their keys, that only the exported app uses.
    """
    channels = settings.notify
    urls = [url for one in channels for url in (one.webhook, one.apprise, one.heartbeat)]
    repository = settings.backup_to or str(paths.default_backup_location(home))
    recovery_keys = (
        paths.recovery_key_path(home, str(paths.default_backup_location(home))),
        *(home / paths.BACKUPS_DIRECTORY / "keys").glob("*"),
    )
    key_files = (*(home / KEYS_DIRECTORY).rglob("*"), *(home / paths.CERTS_DIRECTORY).rglob("*"))
    own = {*_key_lines(pem.decode(errors="replace") for pem in own_keys)}
    addresses = (repository, settings.node_mirror or "", *os.environ.values())
    accounts = "".join(_texts((home / paths.USERS_FILE, home / paths.TOKENS_FILE)))
    found = spellings(MAIL, [settings.smtp.password] if settings.smtp else [], is_given=True)
    for label, values in {
        MAIL: [one.smtp.password for one in channels if one.smtp],
        "the address of a notification channel": [*urls, *url_passwords(" ".join(urls))],
        "a recovery key": [*_texts(recovery_keys)],
        "the login of the backup repository": _backup_logins(repository),
        "ood's API token": [*_texts([home / paths.TOKEN_FILE])],
        "the hash of a user's password or token": _HASH.findall(accounts),
        "a deploy key or a certificate's key": [*{*_key_lines(_texts(key_files))} - own],
        "the DNS provider's login": [*filter(RANDOM.search, settings.acme_dns_options.values())],
        "a password of this server": [*url_passwords(" ".join(addresses))],
    }.items():
        found |= spellings(label, values)
    return found


def _backup_logins(repository: str) -> list[str]:
    with suppress(OodError):  # then backups don't use it either
        return _BACKUP_LOGIN.findall("".join(extract_credentials(repository, Path.home()).values()))
    return []


def _texts(files: Iterable[Path]) -> Iterator[str]:
    return (file.read_text("utf-8", "replace").strip() for file in files if file.is_file())


def _key_lines(texts: Iterable[str]) -> Iterator[str]:
    """Yield the middle line of each private key: others are the same in all keys of a type."""
    for text in texts:
        for lines in map(str.split, _PRIVATE_KEY.findall(text)):
            yield lines[len(lines) // 2]
