"""Operations on the SSH keys that may log in as apps."""

from __future__ import annotations

import msgspec

from ood.api.access.grants import AppGrants
from ood.api.access.tokens import NAME
from ood.api.commands.ssh_keys import KeyStore, parse_public_key
from ood.api.commands.ssh_service import SshService
from ood.api.commands.sshd import SshFault, UnconfinedError, ssh_host
from ood.api.jsonschema import string_schema
from ood.api.operation import ActionTemplate, OperationGroup, RunsOn, operation, require_subsystem
from ood.api.requests import ANY_TEXT, RequestBody
from ood.api.responses import WebRequest
from ood.common.clock import to_rfc3339
from ood.errors import ConflictError, Fault, InvalidError, Remedy
from ood.model.values.kinds import ValueType
from ood.model.values.names import APPS

KEY_LENGTH_MAX = 16_384
"""More than the longest RSA key takes."""


def _public_key(value: object) -> str:
    if len(text := ANY_TEXT.parse(value)) > KEY_LENGTH_MAX:
        raise ValueError("is too long for a public key")
    return parse_public_key(text)


_PUBLIC_KEY = ValueType(
    _public_key,
    "the content of a file such as ~/.ssh/id_ed25519.pub",
    string_schema("In the format of OpenSSH or RFC 4716."),
)
NEW_KEY = RequestBody("NewSshKey", {"publicKey": _PUBLIC_KEY, "apps": APPS}, ("publicKey", "apps"))


class SshKey(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An SSH key that may log in as some apps.

    :ivar apps: the apps that it was given access to, and that still exist.
    :ivar fingerprint: as ``ssh-keygen -l`` prints it.
    :ivar created: RFC 3339 in UTC.
    """

    name: str
    apps: tuple[str, ...]
    fingerprint: str
    created: str


class SshAccess(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A key that has been added, and how it logs in.

    :ivar user: the system account.
    :ivar host: one of the server's names.
    :ivar obstacles: sentences on what about sshd keeps the key from working.
    :ivar remedies: what to do about them.
    """

    key: SshKey
    user: str
    host: str
    port: int
    obstacles: tuple[str, ...]
    remedies: tuple[Remedy, ...]


class SshKeyHandlers(OperationGroup):
    """API handlers that list, add and remove SSH keys.

    :ivar service: lets them log in.
    """

    def __init__(self, keys: KeyStore, grants: AppGrants) -> None:
        super().__init__()
        self._keys, self._grants = keys, grants
        self.service: SshService | None = None

    def _shown(self, name: str) -> SshKey:
        stored = self._keys.stored[name]
        return SshKey(
            name=name,
            apps=self._grants.app_names(stored.grants),
            fingerprint=stored.ssh_fingerprint,
            created=to_rfc3339(stored.created),
        )

    @operation("GET /ssh-keys", "SshKeyList", place=RunsOn.THIS)
    async def list_ssh_keys(self, _request: WebRequest) -> object:
        """The SSH keys of this server or cluster."""
        return {"keys": [self._shown(name) for name in sorted(self._keys.stored)]}

    @operation("GET /sshd/faults", "SshFaultList", place=RunsOn.THIS)
    async def list_ssh_faults(self, _request: WebRequest) -> object:
        """What about this server's sshd concerns the SSH keys; nothing if there are none."""
        if self.service is None or not self._keys.stored:
            return {"faults": []}
        several = any(len(self._shown(name).apps) > 1 for name in self._keys.stored)
        try:
            _, faults = await self.service.check_sshd(has_several_apps=several)
        except ConflictError as error:
            is_unsafe = isinstance(error, UnconfinedError)
            faults = [SshFault(text=error.message, remedies=error.remedies, is_unsafe=is_unsafe)]
        return {"faults": faults}

    @operation(
        "PUT /ssh-keys/{key}",
        "SshAccess",
        body=NEW_KEY,
        errors=(409,),
        place=RunsOn.THIS,
        propagates=False,
        action=ActionTemplate("Add the SSH key {key}"),
    )
    async def put_ssh_key(self, request: WebRequest, key: str) -> object:
        """Let a public key log in as some sandboxed apps; repeat it to change the apps."""
        values = NEW_KEY.read(request)
        if not NAME.fullmatch(key):
            raise InvalidError([Fault("name", "is not valid", "up to 64 letters, digits and ._@-")])
        if not (apps := values["apps"]):
            raise InvalidError([Fault("apps", "is empty", APPS.allowed)])
        for app in apps:
            if not self._grants.store.document.app(app).is_program:
                raise ConflictError(f"{app} runs no program, so it has no shell")
        service = require_subsystem(self.service, "has no SSH access")
        grants = await self._grants.issue(apps, read_only=False)
        sshd, faults = await service.check_sshd(has_several_apps=len({*apps}) > 1)
        await service.install()
        await self._keys.peers.sync()
        self._keys.put(key, values["publicKey"], grants)
        shown = self._shown(key)
        await service.install()
        await self._keys.peers.sync()
        return SshAccess(
            key=shown,
            user=sshd.user,
            host=ssh_host(apps),
            port=sshd.port,
            obstacles=tuple(fault.text for fault in faults),
            remedies=tuple(dict.fromkeys(fix for fault in faults for fix in fault.remedies)),
        )

    @operation(
        "DELETE /ssh-keys/{key}",
        status=204,
        place=RunsOn.THIS,
        action=ActionTemplate("Remove the SSH key {key}"),
    )
    async def remove_ssh_key(self, _request: WebRequest, key: str) -> None:
        """Remove an SSH key, and end its sessions."""
        await self._keys.peers.sync()
        self._keys.remove(key)
        await self._keys.peers.sync()
