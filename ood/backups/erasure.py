"""Erases deleted apps from all repositories that this server has a key for, and then looks."""

from __future__ import annotations

from collections.abc import Sequence
from shlex import join, quote

from ood.backups.context import BackupContext, StepReporter
from ood.backups.core.erasure import AppTraces, find_traces
from ood.backups.failures import translate_disk_errors
from ood.backups.restic import ALL_UNUSED, Restic
from ood.common.paths import default_backup_location, recovery_key_path
from ood.errors import LossyRemedy, OodError, Remedy
from ood.model.data.erasure import Erasure, Remnant

ID_DIGITS = 12
"""Length of a snapshot's ID in a command: unique among a million."""


class BackupEraser:
    """One erasure. A repository's failure becomes part of the result, and stops no other.

    :param names: a deleted app, and then its components as far as they are known.
    """

    def __init__(self, context: BackupContext, progress: StepReporter, names: Sequence[str]):
        self._context, self._progress, self._name = context, progress, names[0]
        self._apps = dict.fromkeys(names)
        self._erased = 0
        self._clean: list[str] = []
        self._remnants: list[Remnant] = []
        self._repeat = Remedy("then repeat", f"ood delete {quote(names[0])} --erase-backups")

    async def run(self) -> Erasure:
        context = self._context
        known, other_keys = context.repositories.known(
            context.repository, context.record.record.place
        )
        for repository in known:
            try:
                with translate_disk_errors():
                    await self._erase_from(repository)
            except OodError as error:
                self._note_failure(repository, error)
        for key in other_keys:
            self._note(
                f"a repository that this server used earlier may have backups of {self._name}; "
                "ood has kept its key, but not its address",
                Remedy("name it", "ood backup list --from REPOSITORY"),
                self._repeat,
                LossyRemedy("if it no longer exists, remove its key", f"rm {quote(str(key))}"),
            )
        return Erasure(
            apps=tuple(self._apps),
            backups=self._erased,
            repositories=tuple(self._clean),
            remnants=tuple(self._remnants),
        )

    async def _erase_from(self, repository: str) -> None:
        repositories = self._context.repositories
        self._progress(f"looking for backups in {repository}")
        restic = await repositories.open(repository)
        found = left = await self._find(restic, repository)
        is_append_only = await repositories.is_append_only(repository)
        if not is_append_only:
            self._progress(f"erasing the backups in {repository}")
            await restic.forget(found.own)
            # Also without any: an earlier attempt, or retention, may have left unused data.
            await repositories.disk_space(repository).watch(restic.prune_all)
            await restic.unlist(found.listings, found.apps)
            left = await self._find(restic, repository)
        self._progress(f"checking {repository}")
        self._erased += len({*found.backups} - {*left.backups})
        if left.own or await restic.has_unused_data():
            self._note_left(repository, left, is_append_only=is_append_only)
        else:
            self._clean.append(repository)
        for server, ids in left.foreign.items():
            self._note(
                f"{repository} has backups by the server {server} of an app with this name, which "
                "may be another app",
                LossyRemedy("if it is the same, erase them", _restic_command(repository, ids)),
            )

    async def _find(self, restic: Restic, repository: str) -> AppTraces:
        context, contents = self._context, await restic.contents()
        if not contents.is_complete:
            raise OodError(
                "some of its snapshots can't be read",
                Remedy("see", f"sudo restic -r {quote(repository)} check"),
            )
        traces = find_traces(
            contents,
            self._apps,
            here=context.origin,
            present=context.apps,
            renames=context.repositories.renames(),
            is_of_cluster=context.is_interchangeable,
        )
        self._apps |= dict.fromkeys(sorted(traces.apps))
        return traces

    def _note_left(self, repository: str, left: AppTraces, *, is_append_only: bool) -> None:
        what = f"data of removed backups, perhaps of {self._name}"
        if left.own:
            count = {0: "part of a backup", 1: "1 backup"}.get(len(left.backups))
            what = f"{count or f'{len(left.backups)} backups'} of {', '.join(sorted(left.apps))}"
        if is_append_only:
            command = _restic_command("DIRECTORY", left.own, "-u", "OWNER")
            self._note(
                f"{repository} is append-only, and keeps {what}",
                Remedy("on its server, run this as the owner of its directory", command),
                self._repeat,
            )
        else:
            hint = Remedy("check that this server may delete files there")
            self._note(f"{repository} still has {what}", hint, self._repeat)

    def _note_failure(self, repository: str, error: OodError) -> None:
        context = self._context
        lossless = (remedy for remedy in error.remedies if not isinstance(remedy, LossyRemedy))
        remedies = [*lossless, self._repeat]
        if repository not in {context.repository, str(default_backup_location(context.home))}:
            key = quote(str(recovery_key_path(context.home, repository)))
            remedies.append(LossyRemedy("if it no longer exists, remove its key", f"rm {key}"))
        text = f"{repository} may still have backups of {self._name}: {error.message}"
        self._note(text, *remedies)

    def _note(self, text: str, *remedies: Remedy) -> None:
        self._remnants.append(Remnant(text=text, remedies=remedies))


def _restic_command(repository: str, ids: Sequence[str], *sudo_options: str) -> str:
    action = ("forget", "--prune") if ids else ("prune",)
    short = (name[:ID_DIGITS] for name in ids)
    return join(("sudo", *sudo_options, "restic", "-r", repository, *action, ALL_UNUSED, *short))
