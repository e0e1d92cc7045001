"""Recognizes the commands of development servers."""

from __future__ import annotations

import re
from collections.abc import Mapping

_DEVELOPMENT: Mapping[str, frozenset[str]] = {
    "vite": frozenset({"", "dev", "serve"}),
    "next": frozenset({"", "dev"}),
    "nuxt": frozenset({"", "dev"}),
    "nuxi": frozenset({"", "dev"}),
    "astro": frozenset({"", "dev", "start"}),
    "ng": frozenset({"serve", "s"}),
    "nest": frozenset({"start"}),
    "gatsby": frozenset({"develop", "start"}),
    "docusaurus": frozenset({"start"}),
    "react-scripts": frozenset({"start"}),
    "react-router": frozenset({"dev"}),
    "remix": frozenset({"dev", "vite:dev"}),
    "vue-cli-service": frozenset({"serve"}),
    "vitepress": frozenset({"", "dev"}),
    "vuepress": frozenset({"dev"}),
    "strapi": frozenset({"develop", "dev"}),
    "keystone": frozenset({"", "dev"}),
    "hexo": frozenset({"server", "s"}),
    "webpack": frozenset({"serve", "--watch"}),
    "rsbuild": frozenset({"", "dev"}),
    "rspack": frozenset({"", "dev", "serve"}),
    "ember": frozenset({"serve", "server", "s"}),
    "quasar": frozenset({"dev"}),
    "ionic": frozenset({"serve"}),
    "stencil": frozenset({"--dev", "--watch", "--serve"}),
    "preact": frozenset({"watch"}),
    "snowpack": frozenset({"dev"}),
    "vinxi": frozenset({"dev"}),
    "vike": frozenset({"", "dev"}),
    "waku": frozenset({"dev"}),
    "umi": frozenset({"dev"}),
    "max": frozenset({"dev"}),
    "slidev": frozenset({""}),
    "expo": frozenset({"start"}),
    "parcel": frozenset({"", "serve", "watch"}),
    "tsx": frozenset({"watch"}),
    "eleventy": frozenset({"--serve", "--watch"}),
    "@11ty/eleventy": frozenset({"--serve", "--watch"}),
}
"""Programs with the subcommands that start development servers."""
_ALWAYS_DEVELOPMENT = frozenset(
    {"ts-node-dev", "tsnd", "webpack-dev-server", "live-server", "concurrently", "browser-sync"}
    | {"turbo", "nx", "lerna", "npm-run-all", "run-p", "run-s", "storybook", "echo", "jest"}
)
_PREVIEWS = frozenset({"vite", "astro", "gatsby", "docusaurus", "vitepress"})
"""Programs that serve their build output with ``preview`` or ``serve``."""


def is_development(program: str, rest: list[str]) -> bool:
    """Whether ``program`` with the arguments ``rest`` is a development server or tool."""
    if program in _ALWAYS_DEVELOPMENT:
        return True
    if program in _PREVIEWS and rest[:1] in (["preview"], ["serve"]):
        return True
    words = _DEVELOPMENT.get(program, frozenset())
    first = rest[0] if rest and not rest[0].startswith("-") else ""
    return first in words or not words.isdisjoint(rest)


def mentions_development(line: str) -> bool:
    """Whether any part of a shell command may be for development, however it is wrapped."""
    for command in re.split(r"[&|;()]+", line):
        words = [word.strip("\"'").rpartition("/")[2] for word in command.split()]
        if words[:1] != ["echo"] and any(
            word in {"nodemon", "--watch"} or is_development(word, words[position + 1 :])
            for position, word in enumerate(words)
        ):
            return True
    return False
