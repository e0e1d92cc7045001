"""The login shell of the SSH account, which passes each session on to the service.

sshd runs it as ``SHELL -c COMMAND``, where the command that ``authorized_keys`` forces is the
key's secret. So nothing that a client or sshd's configuration names ever runs as the account.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

from ood.cli.apps.run_client import connect, has_terminal, run_relayed, terminal_variables
from ood.model.apps.run_protocol import APP_VARIABLE, SSH_PORT, RunResult, SshLogin


def main(socket_path: str, *arguments: str) -> int:
    """Run what the SSH client has asked for; return its exit status."""
    connection = os.environ.get("SSH_CONNECTION", "").split()
    try:
        login = SshLogin(
            secret=arguments[-1] if arguments else "",
            command=os.environb.get(b"SSH_ORIGINAL_COMMAND", b""),
            app=os.environ.get(APP_VARIABLE, ""),
            address=connection[0] if connection else "",
            port=int(connection[-1]) if connection else SSH_PORT,
            env=terminal_variables(),
            terminal=has_terminal(),
        )
        result = run_relayed(connect(Path(socket_path)), login)
    except (ConnectionRefusedError, FileNotFoundError):
        result = RunResult(error="ood isn't running", hint="try again in a moment")
    except (OSError, UnicodeError) as error:
        result = RunResult(error=str(error))
    result = result or RunResult(error="the session has ended because ood has stopped")
    if result.error:
        sys.stderr.write(f"ood: {'; '.join(filter(None, (result.error, result.hint)))}\n")
    return result.status or int(bool(result.error))
