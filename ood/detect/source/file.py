"""One source file, which is parsed when a query first finds one of its words in the text."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache, cached_property, lru_cache
from typing import NamedTuple

import tree_sitter
import tree_sitter_javascript
import tree_sitter_typescript

from ood.detect.source.syntax import STRINGS, Node

CHARACTERS_MAX = 1_000_000
"""Longer files are bundles or data, and may not have been read to their end."""
MATCHES_MAX = 2_000
"""Occurrences of a word to examine in one file."""
TREES_MAX = 4_096
"""Syntax trees to keep for the indexes of other packages, which may have the same files."""

_GRAMMARS = {"ts": tree_sitter_typescript.language_typescript}
_GRAMMARS |= dict.fromkeys(("mts", "cts"), tree_sitter_typescript.language_typescript)
_GRAMMARS |= {"tsx": tree_sitter_typescript.language_tsx}
_WORD_BYTES = frozenset(b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_$")
_IMPORT_WORDS = [re.compile(rf"{word}\s*[(\"'/].*") for word in ("import", "from", "require")]
"""Lines that may end an import. One pattern for all three would be slower."""


class Import(NamedTuple):
    """One import of a module in JavaScript code.

    :ivar specifier: the module's name or path; empty if it is computed.
    :ivar node: the statement, or the call of ``require`` or ``import``.
    """

    specifier: str
    node: Node

    @property
    def package(self) -> str:
        return package_of(self.specifier)


def package_of(specifier: str) -> str:
    """Return the package that an import specifier names; empty for a path or an alias."""
    if specifier.startswith((".", "/", "#", "@/", "~", "$")):
        return ""
    return "/".join(specifier.split("/")[: 2 if specifier.startswith("@") else 1])


class SourceFile:
    """A JavaScript, TypeScript or JSON file that is parsed on demand for syntax queries.

    Queries never match comments.

    :ivar path: relative to the project.
    :ivar place: relative to the root of the sources.
    :ivar is_left_out: whether it is too long to be read, and so appears empty.
    """

    def __init__(self, path: str, text: str, place: str = "") -> None:
        self.path, self.place = path, place or path
        self.is_left_out = len(text) > CHARACTERS_MAX
        self.text = "" if self.is_left_out else text

    def __repr__(self) -> str:
        return f"<SourceFile {self.path}>"

    def mentions(self, *words: str) -> bool:
        """Whether the text has one of the words anywhere, which takes no parsing."""
        return any(map(self.text.__contains__, words))

    @cached_property
    def _code(self) -> bytes:
        prefix = "module.exports = " if self.path.endswith(".json") else ""
        return (prefix + self.text).encode(errors="replace")

    @cached_property
    def root(self) -> Node:
        return Node(_parse(self._code, self.path.rpartition(".")[2]).root_node, self)

    def _at(self, start: int, end: int) -> Node:
        raw = self.root.raw.named_descendant_for_byte_range(start, end)
        node = Node(raw, self) if raw else self.root
        return (node.parent or node) if node.type == "string_fragment" else node

    def _spans(self, word: str) -> Iterator[tuple[int, int]]:
        code, wanted, end = self._code, word.encode(errors="replace"), 0
        for _ in range(MATCHES_MAX):
            if (start := code.find(wanted, end)) < 0:
                return
            end = start + len(wanted)
            if _WORD_BYTES.isdisjoint(code[start - 1 : start] + code[end : end + 1]):
                yield start, end

    def words(self, *words: str) -> Iterator[Node]:
        """Yield the identifiers, property names and strings that are exactly one of the words."""
        present = (word for word in words if word and word in self.text)
        for start, end in sorted({span for word in present for span in self._spans(word)}):
            node = self._at(start, end)
            length = node.raw.end_byte - node.raw.start_byte - 2 * (node.type in STRINGS)
            if length == end - start and node.type not in {"jsx_text", "regex_pattern"}:
                yield node

    def references(self, *names: str) -> Iterator[Node]:
        """Yield the expressions that end with a name, such as ``env`` or ``process.env``."""
        possible = [name for name in names if all(map(self.mentions, name.split(".")))]
        endings = tuple(f".{name}" for name in possible)
        for word in self.words(*{name.rpartition(".")[2] for name in possible}):
            parent = word.parent
            is_key = (
                parent and parent.field("index" if word.type in STRINGS else "property") == word
            )
            node = parent if parent and is_key else word
            if node.type != "property_identifier" and f".{node.dotted}".endswith(endings):
                yield node

    def calls(self, *names: str) -> Iterator[Node]:
        """Yield the calls, with or without ``new``, whose callee ends with one of the names."""
        for node in self.references(*names):
            if (call := node.parent) and call.callee == node:
                yield call

    def _entries(self, keys: tuple[str, ...]) -> Iterator[Node]:
        for word in self.words(*keys):
            if word.type == "shorthand_property_identifier":
                yield word
            elif (pair := word.parent) and pair.type == "pair" and pair.field("key") == word:
                yield pair

    def properties(self, *keys: str) -> Iterator[Node]:
        """Yield the values that object literals have for one of the keys."""
        return (entry.field("value") or entry for entry in self._entries(keys))

    def objects(self, *keys: str) -> Iterator[Node]:
        """Yield the object literals that have one of the keys."""
        return filter(None, dict.fromkeys(entry.parent for entry in self._entries(keys)))

    def strings(self, pattern: str | re.Pattern[str]) -> Iterator[Node]:
        """Yield the strings and templates in which a match begins.

        :param pattern: is searched in the file's text, so it can't be anchored.
        """
        seen, characters, offset = set[Node](), 0, -1
        for match, _ in zip(re.finditer(pattern, self.text), range(MATCHES_MAX), strict=False):
            if offset < 0:
                offset = len(self._code) - len(self.text.encode(errors="replace"))
            offset += len(self.text[characters : match.start()].encode(errors="replace"))
            characters = match.start()
            node = self._at(offset, offset + 1)
            if node.type in STRINGS and node not in seen:
                seen.add(node)
                yield node

    @cached_property
    def imports(self) -> tuple[Import, ...]:
        """Static and dynamic imports, ``require`` and re-exports; not those of types."""
        found = []
        for statement in self.root.children if self.mentions("import", "from") else ():
            if statement.type in {"import_statement", "export_statement"}:
                is_type = any(child.type == "type" for child in statement.raw.children)
                if not is_type and (specifier := specifier_of(statement)):
                    found.append(Import(specifier, statement))
        calls = (call for call in self.calls("require", "import") if call.receiver is None)
        found += (Import(name.string or "", call) for call in calls for name in call.arguments[:1])
        return tuple(found)

    @cached_property
    def specifiers(self) -> tuple[str, ...]:
        """The imported modules' names. Imports are usually at the top, so the rest isn't parsed."""
        ends = (match.end() for word in _IMPORT_WORDS for match in word.finditer(self.text))
        head = SourceFile(self.path, self.text[: max(ends, default=0)])
        is_enough = len(head.text) < len(self.text) / 2 and not head.root.raw.has_error
        return tuple(found.specifier for found in (head if is_enough else self).imports)


def specifier_of(statement: Node) -> str:
    """Return the module that an ``import`` or ``export`` statement names; may be empty."""
    sources = (node.field("source") for node in (statement, *statement.children[:1]))
    return next((source.name for source in sources if source), "")


@cache
def _parser(extension: str) -> tree_sitter.Parser:
    grammar = _GRAMMARS.get(extension, tree_sitter_javascript.language)
    return tree_sitter.Parser(tree_sitter.Language(grammar()))


@lru_cache(TREES_MAX)
def _parse(code: bytes, extension: str) -> tree_sitter.Tree:
    return _parser(extension).parse(code)
