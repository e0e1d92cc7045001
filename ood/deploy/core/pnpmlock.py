"""Reads the packages in pnpm-lock.yaml. A large one takes seconds, so use a thread."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import groupby, islice

from ood.text.yamltext import YamlScalar, yaml_scalars

PNPM = "pnpm-lock.yaml"
VALUES_MAX = 500_000
"""Values to read, which bounds time and memory; each package has about ten."""

_KEY = re.compile(r"/?((?:@[^/@]+/)?[^/@]+)[@/]([^(_]*)")
"""``/name/1.0.0_peer`` in format 5, ``/name@1.0.0(peer)`` in 6, ``name@1.0.0`` in 9."""
_LOCATIONS = ("tarball", "registry")


@dataclass
class PnpmPackage:
    """One package version in pnpm-lock.yaml.

    :ivar node: the range of Node versions that it requires.
    """

    name: str
    version: str
    node: str = ""
    resolution: dict[str, YamlScalar] = field(default_factory=dict)

    @property
    def checked_url(self) -> str:
        """The URL of its tarball, if the lock file has both that and a checksum."""
        tarball = self.resolution.get("tarball")
        return tarball.value if tarball and "integrity" in self.resolution else ""


def all_packages(text: str) -> list[PnpmPackage]:
    """Return every package in a pnpm-lock.yaml, including pnpm's own."""
    return list(_packages(islice(yaml_scalars(text), VALUES_MAX)))


def project_packages(text: str) -> list[PnpmPackage]:
    """Return the project's packages in a pnpm-lock.yaml, without pnpm's own.

    Newer versions of pnpm lock their own packages in a YAML document before the last.
    """
    last: list[PnpmPackage] = []
    for _, document in groupby(
        islice(yaml_scalars(text), VALUES_MAX), lambda value: value.document
    ):
        last = list(_packages(document))
    return last


def _packages(values: Iterable[YamlScalar]) -> Iterator[PnpmPackage]:
    for (section, *keys), fields in groupby(values, lambda value: value.path[:2]):
        if section == "packages" and keys and (key := _KEY.match(keys[0])):
            package = PnpmPackage(key[1], key[2])
            for scalar in fields:
                if scalar.path[2:] == ("engines", "node"):
                    package.node = scalar.value
                elif scalar.path[2:-1] == ("resolution",):
                    package.resolution.setdefault(scalar.path[-1], scalar)
            yield package


def without_locations(text: str, packages: Iterable[PnpmPackage]) -> str:
    """Return a pnpm-lock.yaml without the tarball and registry URLs of ``packages``.

    Those packages must have a checksum. The rest of the text stays as it is.
    """
    pieces, position = [], 0
    for package in packages:
        entries = list(package.resolution.values())
        kept = [at for at, entry in enumerate(entries) if entry.path[-1] not in _LOCATIONS]
        pieces.append(text[position : entries[0].start])
        for at in kept:  # each but the last with the separator that follows it
            end = entries[at].end if at == kept[-1] else entries[at + 1].start
            pieces.append(text[entries[at].start : end])
        position = entries[-1].end
    return "".join((*pieces, text[position:]))
