"""Runs modules of ood as separate programs, without the service's privileges."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import ood
from ood.system.accounts import SystemUser, find
from ood.system.command import ResolvedCommand

_START = (
    "import gc, sys, importlib; sys.path.insert(0, sys.argv.pop(1)); gc.disable(); "
    "program = importlib.import_module(sys.argv.pop(1)); gc.freeze(); gc.enable(); "
    "sys.exit(program.main(*sys.argv[1:]))"
)
"""Imports leave no garbage, and a short program would spend much of its time looking for some."""


def separate(module: str, account: SystemUser, *arguments: str) -> ResolvedCommand:
    """Return the command that runs a module of ood as ``account``.

    Its ``main`` gets the arguments, followed by the user as ``UID:GID:GROUP,GROUP`` or an empty
    string, and must change to that user itself.
    """
    become = account.other and os.getuid() == 0
    user = f"{account.uid}:{account.gid}:{','.join(map(str, account.groups))}" if become else ""
    package = str(Path(ood.__file__).parents[1])
    program = (sys.executable, "-I", "-X", "utf8", "-c", _START, package, module)
    return ResolvedCommand(
        (*program, *arguments, user), "/", find(None, None) if become else account
    )
