"""Retargets apps that are configured for a cloud platform, so that they build for Node."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from ood.detect.core.project import Project
from ood.detect.source.index import index_of
from ood.detect.source.scopes import definition_of, file_of
from ood.detect.source.syntax import Node

ADD = {"npm": ("install",), "pnpm": ("add", "--ignore-workspace-root-check", "--prod=false")}
"""Arguments that add a package, for managers that don't use a plain ``add``.

In production, pnpm would remove the development dependencies that the build needs.
"""
FILE = "ood-adapter.mjs"
"""Module that a framework's configuration imports instead of the original adapter."""
_PRESET = re.compile(r"vercel|netlify|cloudflare|firebase|aws|azure|deno")
"""Nitro's target, in the settings of Nuxt and other frameworks."""
ANY_HOST = "allowedDomains: [{}]"
"""Lets Astro accept the hosts that ood routes to it, which may change after the build."""
_PRESET_FILES = ("nuxt.config", "app.config", "nitro.config")


@dataclass(frozen=True)
class NodeAdapter:
    """A rule that replaces a framework's cloud adapter, such as Vercel's, with Node's.

    :ivar file: the framework's configuration file, without extension.
    :ivar others: matches the names of cloud adapters.
    :ivar package: the Node adapter's package.
    :ivar call: the expression that creates the Node adapter.
    :ivar framework: the package whose version decides, usually the framework's.
    :ivar versions: the adapter's major version for each major version of that package.
    """

    file: str
    others: re.Pattern[str]
    package: str
    call: str
    framework: str
    versions: Mapping[str, str]


ADAPTERS = (
    NodeAdapter(
        "svelte.config",
        re.compile(r"@sveltejs/adapter-(?:vercel|netlify|cloudflare(?:-workers)?)"),
        "@sveltejs/adapter-node",
        "adapter()",
        "@sveltejs/kit",
        {"1": "1", "2": "5"},
    ),
    NodeAdapter(  # before 3.2, it can't be told to build for Node
        "svelte.config",
        re.compile(r"@sveltejs/adapter-auto"),
        "@sveltejs/adapter-node",
        "adapter()",
        "@sveltejs/adapter-auto",
        {"1": "1", "2": "1", "3": "5"},
    ),
    NodeAdapter(
        "astro.config",
        re.compile(r"@astrojs/(?:vercel|netlify|cloudflare)(?:/\w+)?"),
        "@astrojs/node",
        "adapter({ mode: 'standalone' })",
        "astro",
        {"2": "5", "3": "6", "4": "8", "5": "9", "6": "10"},
    ),
)


def node_adapter_edits(project: Project) -> tuple[dict[str, str], str]:
    """Return edited files that retarget a cloud app at Node, and the package to add, if any."""
    index = index_of(project)
    for adapter in ADAPTERS:
        file = index.configuration(adapter.file)
        wanted = {**project.development, **project.dependencies}.get(adapter.framework, "")
        major = re.search(r"\d+", wanted)
        version = adapter.versions.get(major[0]) if major else None
        others = [*file.strings(adapter.others)]
        if version and others and not any(file.words(adapter.package)):
            code = f"import adapter from '{adapter.package}'\nexport default () => {adapter.call}\n"
            files = {file.place: _replaced(others, f"'./{FILE}'"), project.path(FILE): code}
            return files, f"{adapter.package}@{version}"
    for file in map(index.configuration, _PRESET_FILES):
        if presets := [
            node for node in file.properties("preset") if _PRESET.match(node.string or "")
        ]:
            return {file.place: _replaced(presets, "'node-server'")}, ""
    return {}, ""


def allowed_hosts_edits(project: Project) -> dict[str, str]:
    """Return an edited Astro configuration that accepts any host name, keyed by path.

    Astro takes every unlisted host for localhost, and then refuses the app's own forms.
    """
    file = index_of(project).configuration("astro.config")
    if any(file.words("allowedDomains")) or not any(file.words("@astrojs/node", f"./{FILE}")):
        return {}
    for settings in file.objects("adapter"):
        security = settings.get("security")
        table = definition_of(security) if security else settings
        entry = ANY_HOST if security else f"security: {{ {ANY_HOST} }}"
        if table.type == "object":
            return {file.place: _replaced([table], f"{{ {entry},{table.text[1:]}")}
    return {}


def _replaced(nodes: list[Node], text: str) -> str:
    """Return the text of a file with ``text`` in place of some of its nodes."""
    code = file_of(nodes[0]).text.encode(errors="replace")
    for node in reversed(nodes):
        code = code[: node.raw.start_byte] + text.encode() + code[node.raw.end_byte :]
    return code.decode()
