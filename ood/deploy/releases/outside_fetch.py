"""Fetches a source as a temporary user, so that the app's code never sees the token in the URL.

Whoever pushes to an app's branch controls that app's user, variables and git settings, and could
read the token from any command that has one of these.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace
from pathlib import Path

from ood.common.system import SYSTEM_PATH
from ood.deploy.archives.unpack import downloader_environment
from ood.deploy.core.releases import build_environment
from ood.deploy.releases.files import remove_tree
from ood.deploy.releases.steps import BuildContext, StepRunner
from ood.errors import ReleaseError
from ood.model.document import BY_HAND, App
from ood.system.accounts import temporary_user
from ood.system.sandbox.sandboxer import KERNEL_FILES

DIRECTORY = "fetch"
"""In the app's directory. What a crash leaves there goes with the next fetch."""


def network_variables(inherited: Mapping[str, str], app: App) -> dict[str, str]:
    """Return the variables for reaching an app's git server that only an administrator can set.

    A proxy or a certificate from its project or its developers could intercept the token.

    :param inherited: the service's environment.
    """
    own = (name for name in app.env if app.origins.get(f"env.{name}", BY_HAND) == BY_HAND)
    env = {**inherited, **{name: app.env[name] for name in own if not app.access_id}}
    tls = {name: value for name, value in env.items() if name.startswith("GIT_SSL_")}
    return {**downloader_environment(env), **tls, "PATH": inherited.get("PATH", SYSTEM_PATH)}


@asynccontextmanager
async def outside_of_app(steps: StepRunner, env: Mapping[str, str]) -> AsyncIterator[None]:
    """Run steps as a temporary user within the block, with ``env`` and in an empty directory.

    :raises ReleaseError: the directory can't be created or removed.
    """
    own = steps.context
    scratch = Path(own.cache).with_name(DIRECTORY)
    await remove_tree(steps.runner, scratch)
    try:
        steps.context = _context_in(scratch, own, env)
        uid = steps.context.account.uid
        with own.sandbox.restrict_user(uid) if own.sandbox else nullcontext():
            yield
    finally:
        steps.context = own
        await remove_tree(steps.runner, scratch)


def _context_in(scratch: Path, own: BuildContext, env: Mapping[str, str]) -> BuildContext:
    home, target = str(scratch), scratch / "source"
    try:
        scratch.mkdir(mode=0o700)
        target.mkdir()
        account = temporary_user(target, scratch)
    except OSError as error:
        reason = f"can't create {scratch}: {error.strerror}"
        raise ReleaseError(reason, "is the disk full or read-only?") from None
    stages = own.sandbox
    if stages is not None:
        sandbox = replace(stages.fetching, write=(*KERNEL_FILES, home), run=(), create=(), env={})
        stages = replace(stages, fetching=sandbox)
    places = {"HOME": home, "TMPDIR": home, "OOD_APP": own.env["OOD_APP"]}
    return replace(
        own,
        target=str(target),
        account=account,
        env=build_environment({**env, **places}, home),
        cache=home,
        sandbox=stages,
        outside_env=None,
    )
