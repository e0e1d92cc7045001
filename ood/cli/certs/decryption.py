"""Decrypts certificates and keys with a password.

The service can't ask for a password when it starts, and stores none, so it uses an unencrypted
copy.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from pathlib import Path

from ood.certs.formats import PasswordError, read_certificates, read_key, without_password
from ood.cli.console.prompts import ask_secret
from ood.common import userfiles
from ood.common.atomic import replace_file
from ood.errors import Fault, InvalidError, NotFoundError

ATTEMPTS_MAX = 3
"""The customary number of password attempts."""
SUFFIX = ".ood.pem"
"""Suffix of the decrypted copy, which is stored next to the original."""


def decrypt_if_needed(certificate: str, key: str) -> tuple[str, str, tuple[str, ...]]:
    """Prompt for the password of encrypted certificate or key files, and decrypt them.

    The unencrypted copies are written next to the originals.

    :return: the paths of the certificate and key to use, and the paths of the new files.
    :raises InvalidError: the password is wrong.
    :raises NotFoundError: a copy can't be written.
    """
    wanted = ((key, read_key), (certificate, read_certificates))
    locked = dict.fromkeys(path for path, read in wanted if _is_encrypted(path, read))
    copies = {path: _write_decrypted(path) for path in locked}
    return copies.get(certificate, certificate), copies.get(key, key), tuple(copies.values())


def _is_encrypted(path: str, read: Callable[[bytes], object]) -> bool:
    """Whether ``read`` needs a password; false if only the service may read the file."""
    try:
        read(_content(path))
    except PasswordError:
        return True
    except (OSError, ValueError):
        pass
    return False


def _write_decrypted(path: str) -> str:
    """Write an unencrypted copy of a file; return its path."""
    content, copy = _decrypt(path, _content(path)), path + SUFFIX
    try:
        with userfiles.open_parent(path, follow=False, keys=True) as (directory, name):
            replace_file(Path(f"/proc/self/fd/{directory}/{name}{SUFFIX}"), content)
    except OSError as error:
        hint = "copy it to a directory that you can write to"
        raise NotFoundError(f"can't write {copy}: {error.strerror}", hint) from None
    return copy


def _content(path: str) -> bytes:
    with open(userfiles.open_file(path, keys=True), "rb") as file:
        return file.read()


def _decrypt(path: str, content: bytes) -> bytes:
    for attempt in range(ATTEMPTS_MAX):
        try:
            return without_password(content, _ask_password(path, again=attempt > 0).encode())
        except PasswordError:
            continue
    raise InvalidError([Fault("password", f"it is wrong for {path}")])


def _ask_password(locked: str, *, again: bool) -> str:
    """Ask for the password of a file.

    :param again: whether the previous attempt was wrong.
    :raises NotFoundError: there is no terminal.
    """
    if sys.stdin is None or not sys.stdin.isatty():
        hint = "specify a file that contains it: --password-file FILE"
        raise NotFoundError(f"{locked} is protected by a password", hint)
    return ask_secret(f"{'Wrong password. ' if again else ''}Password for {locked}: ")
