"""Connects a server-rendered front end to its API, which is another app of the same site.

Browsers reach the API by the site's own address, and the front end's server by the API's port.
"""

from __future__ import annotations

import re
from collections.abc import Container, Mapping
from dataclasses import dataclass

from ood.deploy.releases.steps import Steps
from ood.detect.building.frontends import api_variables
from ood.detect.core.project import Project
from ood.errors import SiteWithApi
from ood.model.placeholders import URL

API = "api"
"""Key of the answer that holds an :class:`ApiAddress`."""
REWRITE_SECONDS_MAX = 300.0
REWRITE = r"""
const fs = require("fs"), path = require("path"), zlib = require("zlib");
const [pattern, server, browser] = process.argv.slice(1);
const address = new RegExp(pattern, "g");
const compressors = { ".gz": zlib.gzipSync, ".br": zlib.brotliCompressSync };
const ofBrowsers =
  /^(\.next\/static|(build|dist)\/client|dist\/browser)\/|\/server\/.*\.(html|rsc)$/;

// Nitro has the sizes of its files written down; browsers drop "/." and a leading "/..".
const sameLength = (found) => {
  const missing = found.length - browser.length;
  return (missing % 2 ? "/.." : "") + "/.".repeat((missing - 3 * (missing % 2)) / 2) + browser;
};

function rewrite(name) {
  const before = fs.readFileSync(name, "utf8");
  const after = before.replace(address, (found) =>
    name.startsWith(".output/public/") ? sameLength(found)
    : ofBrowsers.test(name) ? browser : server);
  if (after === before) return;
  fs.writeFileSync(name, after);
  for (const [ending, compress] of Object.entries(compressors))
    if (fs.existsSync(name + ending)) fs.writeFileSync(name + ending, compress(after));
}

function walk(directory) {
  if (!fs.existsSync(directory)) return;
  for (const entry of fs.readdirSync(directory, { withFileTypes: true })) {
    const name = path.join(directory, entry.name);
    if (entry.isDirectory() && !["cache", "node_modules"].includes(entry.name)) walk(name);
    if (entry.isFile() && /\.(?:[cm]?js|html|json|rsc|body)$/.test(name)) rewrite(name);
  }
}
[".next", ".output", "build", "dist"].forEach(walk);
"""
"""Script that replaces the API's address in build output, for both servers and browsers."""
NUXT_ROUTE = "server/routes/api/[...].ts"
"""The Nuxt server route that handles paths under ``/api``."""
_PUBLIC = re.compile(r"\bpublic\s*:\s*\{([^{}]*)")
_CAPITAL = re.compile(r"(?<=[a-z0-9])(?=[A-Z])")


@dataclass(frozen=True)
class ApiAddress:
    """:ivar developers: the API's port on its developer's machine; 0: unknown.
    :ivar port: its port on this machine.
    :ivar path: suffix that turns the site's address into the API's.
    """

    developers: int
    port: int
    path: str

    @classmethod
    def of(cls, site: SiteWithApi, port: int) -> ApiAddress:
        return cls(site.port, port, site.paths[0] if site.strip else "")

    @classmethod
    def read(cls, answer: str) -> ApiAddress:
        developers, port, *path = answer.split()
        return cls(int(developers), int(port), "".join(path))

    def __str__(self) -> str:
        return f"{self.developers} {self.port} {self.path}".rstrip()

    @property
    def _url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    @property
    def arguments(self) -> tuple[str, str, str]:
        """The arguments of :data:`REWRITE`."""
        return self._pattern, self._url, self.path

    @property
    def _pattern(self) -> str:
        ports = f"{self.developers or self.port}|{self.port}"
        return rf"https?://(localhost|127\.0\.0\.1):({ports})(?!\d)"

    def variables(self, project: Project, defined: Container[str]) -> dict[str, str]:
        """Return the variables that give a front end's build the API's address."""
        examples = api_variables(project, defined)
        return {name: re.sub(self._pattern, self._url, text) for name, text in examples.items()}

    def variables_of_workers(self, project: Project, defined: Container[str]) -> Mapping[str, str]:
        """Return the API variables for the front end's server, which passes some to browsers."""
        site = self.path if project.uses("nuxt") else f"{URL}{self.path}"
        public = {
            name: text.replace(self._url, site) if "PUBLIC_" in name else text
            for name, text in self.variables(project, defined).items()
        }
        for block in _PUBLIC.findall(project.configuration("nuxt.config")):
            for found in re.finditer(rf"(\w+)\s*:[^\n]*{self._pattern}([^\"'`\s,]*)", block):
                name = f"NUXT_PUBLIC_{_CAPITAL.sub('_', found[1]).upper()}"
                if name not in defined:
                    public[name] = f"{site}{found[4]}"
        return public

    def files(self, project: Project) -> Mapping[str, str]:
        """Return files to add to the sources.

        Nuxt uses the same address in browsers and on its server, which handles the site's own paths
        internally.
        """
        if not project.uses("nuxt"):
            return {}
        path = f'event.path.slice("{self.path}".length)'
        code = f"defineEventHandler((event) => proxyRequest(event, {self._url!r} + {path}))"
        return {NUXT_ROUTE: f"export default {code}\n"}

    async def rewrite(self, steps: Steps, directory: str) -> None:
        """Replace the developer's address in the build output."""
        steps.begin("connecting the front end to its API")
        command = ("node", "-e", REWRITE, *self.arguments)
        await steps.run(command, REWRITE_SECONDS_MAX, directory=directory)
