"""Translates what people call crawlers into the names under which ood recognises them."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from difflib import get_close_matches
from functools import cache

import msgspec

from ood.errors import Fault, InvalidError
from ood.model.http.rules import AI_CRAWLERS
from ood.model.values.kinds import LIST_LENGTH_MAX
from ood.traffic.routes.clients import crawler_list_path, crawler_name

KEY = "blockCrawlers"
PREFIX_LENGTH_MIN = 4
"""Characters of a name's beginning that stand for it: "bing" names a vendor, but "bot" doesn't."""
_PRODUCT = re.compile(r"(?:^|compatible; ?)([A-Za-z][\w-]+)")


class _Entry(msgspec.Struct):
    pattern: str
    instances: tuple[str, ...] = ()


def resolve_crawlers(spellings: Iterable[str], stored: Collection[str] = ()) -> tuple[str, ...]:
    """Return the value of ``blockCrawlers`` that blocks the crawlers which ``spellings`` mean.

    :param stored: entries that may stay even if they are unknown.
    :raises InvalidError: an entry would block nothing.
    """
    names: list[str] = []
    for spelling in spellings:
        if whole := _meanings(spelling):
            names += whole
        elif spelling in stored:
            names.append(spelling)
        else:
            for word in spelling.split() or [spelling]:
                if not (found := _meanings(word)):
                    raise _unknown(word)
                names += found
    if len({*names}) > LIST_LENGTH_MAX:
        raise InvalidError([Fault(KEY, f"stands for more than {LIST_LENGTH_MAX} crawlers")])
    return tuple(dict.fromkeys(names))


def _meanings(spelling: str) -> list[str]:
    wanted = spelling.lower()
    if wanted and wanted in (AI_CRAWLERS, crawler_name(spelling).lower()):
        return [spelling]
    names, products = _known()
    if wanted in names:
        return [spelling]
    if len(wanted) < PREFIX_LENGTH_MIN:
        return []
    longer = [names[name] for name in sorted(names) if name.startswith(wanted)]
    return longer or ([products[wanted]] if wanted in products else [])


def _unknown(word: str) -> InvalidError:
    names, _ = _known()
    near = " or ".join(names[name] for name in get_close_matches(word.lower(), names, cutoff=0.8))
    problem = f"{word} is not a known crawler" + (f"; did you mean {near}?" if near else "")
    allowed = "" if near else f"{AI_CRAWLERS}, or a name such as GPTBot or Ahrefs"
    return InvalidError([Fault(KEY, problem, allowed)])


@cache
def _known() -> tuple[dict[str, str], dict[str, str]]:
    """Return the names by their lower case, and by the product that only their agents claim."""
    entries = msgspec.json.decode(crawler_list_path().read_bytes(), type=list[_Entry])  # noqa: TID251 - a dependency's file
    names: dict[str, str] = {}
    claims: dict[str, set[str]] = {}
    for entry in entries:
        for agent in (*entry.instances, entry.pattern.replace("\\", "")):
            name = crawler_name(agent)
            if name:
                names.setdefault(name.lower(), name)
            for product in _PRODUCT.findall(agent):
                claims.setdefault(product.lower(), set()).add(name)
    return names, {word: min(own) for word, own in claims.items() if len(own) == 1 and all(own)}
