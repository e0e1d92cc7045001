"""Removes visitors' data from error messages, and compares messages."""

from __future__ import annotations

import re
from functools import lru_cache
from itertools import zip_longest

from ood.diagnostics.errors.core.stacks import CAUSED_BY
from ood.model.secrecy.values import HIDDEN
from ood.notify.core.secrets import QUERY_STRING
from ood.text.personal_data import mask_digit_groups
from ood.text.truncation import truncate
from ood.traffic.routes.segments import without_tokens

MESSAGE_LENGTH_MAX = 300
"""Longer messages are cut, and so is a cause."""
PATTERNS_CACHED = 256
"""Enough for the messages and files of one app's groups, with which each error is compared."""
COMMON_WORDS_MIN = 3
"""Words, including the type, that two messages must share if one other word is to be an id."""

_QUOTED = re.compile(r"""(?<!\w)(['"`])(.*?)(?:\1(?![\w'"])|$)""")
_NAME = re.compile(r"[\w$@./()\[\]-]{1,200}")
_BEFORE_NAME = re.compile(
    r"(?:\b(?:reading|setting|property|relation|column|table|constraint|for key|database|module"
    r"|package|view|argument|field|path|open|mkdir|scandir|stat|from|into|update|join|access) "
    r"""|' of |["`]\.)$""",
    re.IGNORECASE,
)
"""Words after which quoted text is a name in the code or schema, rather than a value."""
_CALL = re.compile(r"[\w$.]+\(\)")
_DATA = re.compile(
    rf"{QUERY_STRING.pattern}"
    r"|\{.*\}|\{.+|(?<=\)=\().*(?=\))"  # an object; the values of a key in PostgreSQL
    r"|(?<=\w=)[^\s'\",;)]+"
    r"|(?<=Unexpected token ).*(?= is not valid JSON)"
    r"|(?<![\w.+-])[\w.+-]+(?:@|%40)[\w-]+\.[A-Za-z][\w.]*"
    r"|(?<![\w%+-])(?=[\w%+-]*\d)[\w%+-]{16,}"  # a token
    r"|(?<![\d.])(?!127\.)(?:(?<![A-Z]{4} )|(?![\d.]+:\d))"  # but a server's: ETIMEDOUT host:port
    r"\d{1,3}(?:\.\d{1,3}){3}\b"  # an address
    r"|\b[0-9a-f]{4}:(?:[0-9a-f]{0,4}:){2,6}[0-9a-f]{1,4}\b"
)
_PATH = re.compile(r"(?<!/)/(?!/)[\w/%~-]+")
_STATEMENT = re.compile(r"(?i)\b(?:select|insert into|update \S+ set|delete from) .*")
_NUMBER = re.compile(r"(?<![\w$])\d[\d.]*")
_ID = re.compile(r"(?<![\w-])[\w-]*\d[\w-]*|\*\*\*|:id\b")
_PLAIN_WORD = re.compile(r"[\w#/.-]*[a-z#][\w#/.-]*[,:]?")


def scrub_message(message: str) -> str:
    """Return a message as one short line, without values that may have come from a visitor."""
    return CAUSED_BY.join(map(_scrub, message.split(CAUSED_BY, 1)))


def as_logged(message: str) -> str:
    """Return a message as one line, with room for an error and its cause."""
    return truncate(_one_line(message), 2 * MESSAGE_LENGTH_MAX)


def _one_line(text: str) -> str:
    return " ".join("".join(letter if letter.isprintable() else " " for letter in text).split())


def _scrub(text: str) -> str:
    text = _QUOTED.sub(_unless_name, _DATA.sub(HIDDEN, _one_line(text)))
    text = _PATH.sub(lambda path: without_tokens(path[0]), text)
    text = _STATEMENT.sub(lambda statement: _NUMBER.sub(HIDDEN, statement[0]), text)
    return truncate(mask_digit_groups(text), MESSAGE_LENGTH_MAX)


def _unless_name(quoted: re.Match[str]) -> str:
    mark, text = quoted.groups()
    is_name = _NAME.fullmatch(text.replace(HIDDEN, "_")) and _BEFORE_NAME.search(
        quoted.string, max(quoted.start() - len("constraint  "), 0), quoted.start()
    )
    return quoted[0] if is_name or _CALL.fullmatch(text) else f"{mark}{HIDDEN}{mark}"


@lru_cache(PATTERNS_CACHED)
def without_ids(text: str) -> str:
    """Reduce a message or a bundle's name to what stays the same in all occurrences."""
    return _ID.sub("#", text.partition(CAUSED_BY)[0])


def without_differences(message: str, earlier: str) -> str:
    """Mask the words that differ from an earlier occurrence of the error: they are values."""
    own, mark, cause = message.partition(CAUSED_BY)
    pairs = zip_longest(own.split(), earlier.partition(CAUSED_BY)[0].split())
    return " ".join(new if new == old else HIDDEN for new, old in pairs if new) + mark + cause


def are_alike(first: str, second: str) -> bool:
    """Whether two messages differ only in ids and one word, which isn't a type, code or name."""
    ones, others = without_ids(first).split(), without_ids(second).split()
    if len(ones) != len(others) or len(ones) <= COMMON_WORDS_MIN or ones[0] != others[0]:
        return ones == others
    pairs = [pair for pair in zip(ones, others, strict=True) if pair[0] != pair[1]]
    return len(pairs) <= 1 and all(_PLAIN_WORD.fullmatch(word) for pair in pairs for word in pair)
