"""Retargets sites that are configured for a cloud platform, so that they build for Node."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from ood.detect.core.plan import Build, PackageManager
from ood.detect.core.project import CONFIGURATION_ENDINGS, Project

ADD = {"npm": ("install",), "pnpm": ("add", "--ignore-workspace-root-check", "--prod=false")}
"""Arguments that add a package, for managers that don't use a plain ``add``.

In production, pnpm would remove the development dependencies that the build needs.
"""
FILE = "ood-adapter.mjs"
"""Module that a framework's configuration imports instead of the original adapter."""
_PRESET = re.compile(
    r"""(\bpreset["']?\s*:\s*["'])(?:vercel|netlify|cloudflare|firebase|aws|azure|deno)[\w-]*(?=["'])"""
)
"""Nitro's target, in the settings of Nuxt and other frameworks."""
ANY_HOST = "allowedDomains: [{}]"
"""Lets Astro accept the hosts that ood routes to it, which may change after the build."""
_SECURITY = re.compile(r"\bsecurity\s*:\s*\{")
_CONFIGURATION = re.compile(r"(?:\bdefineConfig\(|\bexport default)\s*\{")
_PRESET_FILES = ("nuxt.config", "app.config", "nitro.config")


@dataclass(frozen=True)
class Adapter:
    """:ivar file: the framework's configuration file, without extension.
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
    Adapter(
        "svelte.config",
        re.compile(r"@sveltejs/adapter-(?:vercel|netlify|cloudflare(?:-workers)?)(?=[\"'])"),
        "@sveltejs/adapter-node",
        "adapter()",
        "@sveltejs/kit",
        {"1": "1", "2": "5"},
    ),
    Adapter(  # before 3.2, it can't be told to build for Node
        "svelte.config",
        re.compile(r"@sveltejs/adapter-auto(?=[\"'])"),
        "@sveltejs/adapter-node",
        "adapter()",
        "@sveltejs/adapter-auto",
        {"1": "1", "2": "1", "3": "5"},
    ),
    Adapter(
        "astro.config",
        re.compile(r"@astrojs/(?:vercel|netlify|cloudflare)(?:/\w+)?(?=[\"'])"),
        "@astrojs/node",
        "adapter({ mode: 'standalone' })",
        "astro",
        {"2": "5", "3": "6", "4": "8", "5": "9", "6": "10"},
    ),
)


@dataclass(frozen=True)
class Adapted:
    """:ivar files: new content of files, by name.
    :ivar builds: commands before the build.
    """

    files: Mapping[str, str] = field(default_factory=dict)
    builds: tuple[Build, ...] = ()


def adapted(project: Project, manager: PackageManager) -> Adapted:
    """Return the changes that make a site build for Node behind ood."""
    found = _for_node(project, manager)
    name, text = _settings(project, "astro.config")
    text = found.files.get(name, text)
    if "allowedDomains" in text or not ("@astrojs/node" in text or name in found.files):
        return found
    # Astro takes every other host for localhost, and then refuses the site's own forms.
    trusting, count = _SECURITY.subn(rf"\g<0> {ANY_HOST},", text, count=1)
    if not count:
        trusting = _CONFIGURATION.sub(rf"\g<0> security: {{ {ANY_HOST} }},", text, count=1)
    return Adapted({**found.files, name: trusting}, found.builds)


def _for_node(project: Project, manager: PackageManager) -> Adapted:
    """Return the changes that make a site build for Node instead of a cloud platform."""
    for adapter in ADAPTERS:
        name, text = _settings(project, adapter.file)
        wanted = {**project.development, **project.dependencies}.get(adapter.framework, "")
        major = re.search(r"\d+", wanted)
        version = adapter.versions.get(major[0]) if major else None
        if version and adapter.others.search(text) and adapter.package not in text:
            code = f"import adapter from '{adapter.package}'\nexport default () => {adapter.call}\n"
            files = {name: adapter.others.sub(f"./{FILE}", text), FILE: code}
            add = ADD.get(manager.name, ("add",))
            command = (*add, f"{adapter.package}@{version}")
            return Adapted(files, (Build(command, project.directory),))
    for stem in _PRESET_FILES:
        name, text = _settings(project, stem)
        if _PRESET.search(text):
            return Adapted({name: _PRESET.sub(r"\1node-server", text)})
    return Adapted()


def _settings(project: Project, stem: str) -> tuple[str, str]:
    """Return the name and text of a configuration file; empty if there is none."""
    names = (stem + end for end in CONFIGURATION_ENDINGS)
    found = next((name for name in names if project.has(name)), "")
    return found, project.text(found) if found else ""
