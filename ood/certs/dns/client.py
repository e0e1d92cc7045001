"""The helper program that changes TXT records with dns-lexicon."""

from __future__ import annotations

import os
import re
import ssl
from argparse import ArgumentParser
from collections.abc import Iterable, Iterator
from http.client import responses
from typing import Any
from urllib.parse import quote, quote_plus

import requests
from lexicon._private.discovery import find_providers, load_provider_module
from lexicon.client import Client
from lexicon.config import ConfigResolver

from ood.certs.dns.lookup import locate
from ood.certs.dns.programs import MISSING_PACKAGE, UNTOUCHED, ProviderRequest
from ood.certs.errors import DETAIL_CHARACTERS
from ood.model.values.kinds import BOOLEAN
from ood.system.programs.protocol import FAILED, HelperProgramError

UNSUPPORTED = frozenset({"auto", "localzone"})
"""The first runs a program to guess the provider, and the second edits a local file."""
SHARED_ZONE = frozenset({"duckdns"})
"""Providers that keep all customers in one zone, and must be given the customer's own name."""
ZONES_CHECKED_MAX = 10
"""Zones to try new credentials on; many failed logins could lock the account."""
SECRET_CHARACTERS_MIN = 4
"""Shorter values are no secrets, and masking them would garble a message."""
_TOKEN_LIKE = re.compile(r"https?://\S+|\?\S+|[\w+/=%-]{24,}")
"""URLs, queries and long words, which may have a credential in any encoding."""


def add(request: ProviderRequest) -> None:
    _change(request, _options(request), "create", *locate(*request.names))


def remove(request: ProviderRequest) -> None:
    _change(request, _options(request), "delete", *locate(*request.names))


def check(request: ProviderRequest) -> None:
    """Check the options, and that a record can be created and deleted for one of the names."""
    options = _options(request)
    zones: set[str] = set()
    refusals: list[str] = []
    unresolved: list[str] = []
    for alias in request.names:
        try:
            name, zone = locate(alias)
        except HelperProgramError as error:
            unresolved.append(error.message)
            continue
        if zone not in zones and len(zones) < ZONES_CHECKED_MAX:
            zones.add(zone)
            try:
                _change(request, options, "create", name, zone)
                return _change(request, options, "delete", name, zone)
            except HelperProgramError as error:
                refusals.append(error.message)
    if request.names:
        raise HelperProgramError(
            "; ".join(refusals or unresolved[:1]),
            f"check the options ({', '.join(options)}), and that an app has a domain in one of "
            "the provider's zones",
        )
    return None


def _options(request: ProviderRequest) -> dict[str, Any]:
    """Return the provider's options with the defaults and types of dns-lexicon's command line."""
    provider, installed = request.provider, find_providers()
    if provider not in (known := installed.keys() - UNSUPPORTED):
        hint = f"choose one of: {', '.join(sorted(known))}"
        raise HelperProgramError(f"there is no DNS provider {provider}", hint, UNTOUCHED)
    if not installed[provider]:
        raise HelperProgramError(f"{provider} needs another Python package", code=MISSING_PACKAGE)
    parser = ArgumentParser()
    load_provider_module(provider).Provider.configure_parser(parser)
    options = vars(parser.parse_args([]))
    if request.options.keys() - options.keys():  # not named: it may be a misplaced token
        reason = f"{provider} has only these options: {', '.join(options)}"
        raise HelperProgramError(reason, code=UNTOUCHED)
    choices = {action.dest: action.choices for action in parser._actions}
    for name, text in request.options.items():
        if (allowed := choices.get(name)) and text not in allowed:
            raise HelperProgramError(f"{name} must be one of: {', '.join(allowed)}", code=UNTOUCHED)
        try:
            if isinstance(options[name], bool):
                options[name] = BOOLEAN.parse(text)
            else:
                options[name] = float(text) if isinstance(options[name], int | float) else text
        except ValueError:
            raise HelperProgramError(f"the value of {name} is invalid", code=UNTOUCHED) from None
    return options


def _change(
    request: ProviderRequest, options: dict[str, Any], verb: str, name: str, zone: str
) -> None:
    if roots := ssl.get_default_verify_paths().cafile:
        os.environ["REQUESTS_CA_BUNDLE"] = roots  # the system's, which may include a private CA
    config = {
        "provider_name": request.provider,
        "domain": zone,
        "resolve_zone_name": True,
        "delegated": name if request.provider in SHARED_ZONE else None,
        request.provider: {**options, "domain": zone},  # where ddns looks for it
    }
    code, reason = UNTOUCHED, "the change was refused"
    try:
        with Client(ConfigResolver().with_dict(config)) as records:  # type: ignore[no-untyped-call]
            code = FAILED
            change = records.create_record if verb == "create" else records.delete_record
            if change(rtype="TXT", name=name, content=request.value) is not False:
                return
    except Exception as error:
        reason = describe_failure(error, request.options.values())
    message = f"{request.provider} can't {verb} a record in the zone {zone}: {reason}"
    raise HelperProgramError(message, code=code)


def describe_failure(error: Exception, secrets: Iterable[str]) -> str:
    """Describe a provider's exception, whose text may quote the request with its credentials."""
    for cause in (error, error.__context__):  # some providers replace it with a guess
        if isinstance(cause, requests.HTTPError) and cause.response is not None:
            status = cause.response.status_code
            summary = f"its API returned HTTP {status} {responses.get(status, '')}".strip()
            reason = _masked(_reason_in(cause.response), secrets)
            return summary if reason in summary else f"{summary}: {reason}"
    if isinstance(error, requests.exceptions.SSLError):
        return "its API has no trusted certificate"
    if isinstance(error, requests.ConnectionError):
        return "its API can't be reached"
    if isinstance(error, OSError) and error.filename:
        return "a file in its options can't be read; give base64:: and the encoded content instead"
    return _masked(str(error) or type(error).__name__, secrets)


def _reason_in(response: requests.Response) -> str:
    """Return the strings in a JSON body, or a body of plain text; nothing for HTML or XML."""
    try:
        return ", ".join(_strings(response.json()))
    except ValueError:
        return "" if response.text.lstrip().startswith("<") else response.text


def _strings(value: object) -> Iterator[str]:
    if isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _strings(item)
    elif isinstance(value, str) and value:
        yield value


def _masked(text: str, secrets: Iterable[str]) -> str:
    """Return ``text`` as a short line of ASCII, without anything that may be a credential."""
    spellings = {
        spelling
        for secret in secrets
        for part in (secret, *secret.split(":"))
        if len(part) >= SECRET_CHARACTERS_MIN
        for spelling in (part, quote(part), quote_plus(part), repr(part)[1:-1])
    }
    for spelling in sorted(spellings, key=len, reverse=True):
        text = text.replace(spelling, "***")
    return " ".join(re.findall(r"[!-~]+", _TOKEN_LIKE.sub("***", text)))[:DETAIL_CHARACTERS]
