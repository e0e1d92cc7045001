"""Parses the command line of Node."""

from __future__ import annotations

WITH_VALUE = frozenset(
    {"-r", "--require", "--import", "--loader", "--experimental-loader", "--env-file"}
    | {"--env-file-if-exists", "-C", "--conditions", "--title"}
)
"""Node's options whose value is the next word."""
WITHOUT_VALUE = frozenset(
    {"--permission", "--experimental-permission", "--enable-source-maps", "--expose-gc"}
    | {"--no-warnings", "--no-deprecation", "--trace-warnings", "--preserve-symlinks"}
    | {"--experimental-strip-types", "--experimental-transform-types", "--use-openssl-ca"}
    | {"--allow-child-process", "--allow-worker", "--allow-addons", "--allow-net", "--allow-wasi"}
    | {"--experimental-modules", "--experimental-json-modules", "--experimental-sqlite"}
    | {"--use-system-ca", "--experimental-vm-modules", "--experimental-wasm-modules"}
)
"""Node's options without a value."""


def parse_node_call(words: list[str]) -> tuple[tuple[str, ...], str, tuple[str, ...]] | None:
    """Return options, file and arguments of ``node WORDS``; None if they are ambiguous."""
    position = 0
    while position < len(words) and words[position].startswith("-"):
        word = words[position]
        if word in WITH_VALUE:
            position += 1
        elif "=" not in word and word not in WITHOUT_VALUE:
            return None  # it may or may not take the next word as its value
        position += 1
    if position >= len(words):
        return None
    return tuple(words[:position]), words[position], tuple(words[position + 1 :])
