"""Finds the variables on which an app's encrypted or hashed data depends."""

from __future__ import annotations

import re
from collections.abc import Iterator

from ood.detect.source.index import SourceIndex
from ood.detect.source.scopes import assignments, definition_of
from ood.detect.source.syntax import CALLS, MEMBERS, REFERENCES, Node
from ood.detect.source.tracing import DataFlow
from ood.detect.source.values import env_values, with_parts
from ood.detect.variables.usage import functions_called

EXPRESSIONS_MAX = 200
"""Expressions to follow from one call; a key's derivation has a few dozen."""

_FUNCTIONS = (
    *("createCipher", "createCipheriv", "createDecipher", "createDecipheriv", "secretbox"),
    *("encrypt", "decrypt", "Cryptr", "fieldEncryptionExtension", "EncryptionTransformer"),
    *("scrypt", "scryptSync", "pbkdf2", "pbkdf2Sync", "hkdf", "hkdfSync", "hash", "hashSync"),
)
_MAKES_TOKEN = re.compile(r"(?i)^sign|tokens?$|jwt$")
"""A stored token doesn't make the key that has signed it a part of the data."""
_STORED = re.compile(r"(?i)passw|\bpwd?\b|\bpin\b|api_?key|email")
"""What is hashed to be stored, rather than to be signed."""


def variables_protecting_data(index: SourceIndex) -> set[str]:
    """Return the variables that reach a cipher, a key derivation or a password's hash."""
    flow = DataFlow(index)
    return {name for inputs in _inputs(index) for name in _sources(flow, inputs)}


def _inputs(index: SourceIndex) -> Iterator[list[Node]]:
    yield from (call.arguments for call in index.calls(*_FUNCTIONS))
    yield from (call.arguments for call in index.calls("importKey") if "HMAC" not in call.text)
    yield from (call.arguments for call in index.calls("plugin") if "ncrypt" in call.text)
    for file in index.files("createHash", "createHmac"):
        for call in file.calls("update"):
            if ".createH" in f".{call.dotted}" and _STORED.search(call.text):
                yield [call]


def _sources(flow: DataFlow, inputs: list[Node]) -> Iterator[str]:
    """Yield the variables that some expressions are computed from, by whatever means."""
    waiting = [*inputs]
    for node in waiting:
        if node.type in CALLS and _MAKES_TOKEN.search(node.name):
            continue
        if node.type in REFERENCES | MEMBERS | CALLS:
            yield from (variable.name for variable in env_values(with_parts(flow.values(node))))
        if len(waiting) < EXPRESSIONS_MAX:
            waiting += [part for part in _parts(flow.index, node) if part and part not in waiting]


def _parts(index: SourceIndex, node: Node) -> Iterator[Node | None]:
    if node.type in REFERENCES:
        yield definition_of(node)
        yield from _digests(index, node.name) if definition_of(node) == node else ()
    elif node.type in MEMBERS:
        yield from assignments(node.receiver or node, node.name)
        yield from _digests(index, node.name)
    elif node.type in CALLS:
        yield from node.arguments
        if node.receiver and definition_of(node.receiver).type != "object":
            yield node.receiver
        if node.receiver is None or node.receiver.type == "this":
            yield from (value for each in functions_called(index, node) for value in each.results)
    else:
        yield from node.children


def _digests(index: SourceIndex, name: str) -> Iterator[Node]:
    """Yield the digests of that name in any file, through which tracing doesn't follow a key."""
    for file in index.files("createHash", "createHmac"):
        yield from (call for call in file.calls("digest") if call.keys[-1:] == (name,))
