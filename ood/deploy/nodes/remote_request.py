"""The declaration of the helper program that lists and downloads versions of Node.js."""

from __future__ import annotations

import msgspec

from ood.model.values.node_versions import Version
from ood.system.programs.protocol import HelperProgram


class NodeRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request to download Node.js ``version`` into ``target``; None lists all versions.

    :ivar mirror: the URL of nodejs.org or a mirror; if it fails, any npm ``registry`` is used.
    :ivar platform: such as ``linux-x64``.
    :ivar scratch: a directory for downloads.
    """

    mirror: str
    registry: str
    platform: str
    scratch: str
    target: str
    version: Version | None = None


PROGRAM = HelperProgram(
    "the download", "ood.deploy.nodes.remote", NodeRequest, list[tuple[Version, bool]]
)
