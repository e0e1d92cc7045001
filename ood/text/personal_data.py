"""Keeps visitors' data out of an app's text that leaves the server."""

from __future__ import annotations

import errno
import re

_DIGIT_GROUPS = re.compile(
    r"""(?<![A-Za-z\d])(?:
        (?P<technical>
            \d{1,3}(?:\.\d{1,3}){3}(?::\d{1,5})?(?![.-]?\d)  # an IP address
            | 20\d{6}-\d{6}(?:-\d{1,6})?(?!\d)  # the name of a release or snapshot
            | 20\d\d-\d\d-\d\d(?:T|[ ]|[ ]at[ ])\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?  # a timestamp
            | \d{7,8}(?![ ./()-]{0,2}\d)  # a process ID or a short commit hash
        )
        | (?:[A-Z]{1,4}|\+)?\d(?:[ ./()-]{0,2}\d){6,40}(?![a-f\d])
        | \d\d?[./]\d\d?[./]\d{4}
    )""",
    re.VERBOSE,
)
_TYPE = re.compile(r"(?:^|; caused by )(\w*(?:[Ee]rror|Exception))(?=:|;| at |$)")
_CODE = re.compile(r"(?:ERR|ER|EAI|UND_ERR|SQLITE)_[A-Z_]+|ENOTFOUND")


def mask_digit_groups(text: str) -> str:
    """Mask what may be a card, account or phone number, or a date of birth."""
    return _DIGIT_GROUPS.sub(lambda found: found["technical"] or "***", text)


def error_signature(message: str, code: str = "") -> str:
    """Reduce an error's message to its type and code, such as ``Error [ECONNREFUSED]``.

    :param code: the error's property of that name; by default, a well-known code in the message.
    """
    words = re.findall(r"\b[A-Z_]{3,60}\b", message)
    known = (word for word in words if word in errno.errorcode.values() or _CODE.fullmatch(word))
    code = code or next(known, "")
    types = ", caused by ".join(_TYPE.findall(message)) or "Error"
    return f"{types} [{code}]" if code else types
