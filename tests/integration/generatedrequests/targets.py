"""Request targets from a grammar of URL syntax, and mutations of them.

Each target is derived from a path, so that some parser may still read it as that path::

    target    = [authority] 1*(slash [detour] segment) [ending] ["?" text] ["#" text]
    authority = 2*slash [(*escape / text) "@"] host [":" port]
    detour    = name slash dots slash / dot slash
    segment   = name in any case, with escapes [";" text]
"""

from __future__ import annotations

import random
from collections.abc import Sequence

DELIMITERS = b"/\\?#@:;.%"
OTHERS = b"&=+,!$'()*[]{}|^`\"<>~-_a0"
UNPRINTABLE = b"\x00\t\n\r \x7f\xa0\xff"
"""Only used escaped: a request line can't contain most of them."""
HOSTS = (b"x", b"localhost", b"127.0.0.1", b"[::1]", b"")
EXTENSIONS = (b"html", b"htm", b"json", b"rsc", b"gz", b"br")


class Targets:
    """:param chance: the only source of randomness.
    :param names: further segments that mean something to the site.
    """

    def __init__(self, chance: random.Random, names: Sequence[bytes] = ()) -> None:
        self._chance = chance
        self._names = (b"x", *names)
        self._odds = 0.0

    def near(self, path: bytes) -> bytes:
        """Return a target that is derived from ``path``. It begins with a slash."""
        chance = self._chance
        self._odds = chance.choice((0.03, 0.1, 0.3))  # most bypasses need one oddity, not five
        target = self._authority() if chance.random() < 0.3 else b""
        for name in path.split(b"/")[1:]:
            target += self._slash() + self._detour() + self._segment(name)
        target += self._ending()
        for delimiter in (b"?", b"#"):
            if chance.random() < (0.5 if target.startswith(b"//") else self._odds):
                target += delimiter + self._text()
        while self._odd():
            target = self._mutated(target)
        return target if target.startswith(b"/") else b"/" + target

    def _odd(self) -> bool:
        return self._chance.random() < self._odds

    def _escaped(self, character: int) -> bytes:
        forms = (b"%%%02x", b"%%%02X") * 4 + (b"%%25%02x", b"%%u00%02x", b"%%c0%%%02x")
        return self._chance.choice(forms) % character

    def _spelled(self, text: bytes) -> bytes:
        if not text or not self._odd():
            return text
        at = self._chance.randrange(len(text))
        return text[:at] + self._escaped(text[at]) + text[at + 1 :]

    def _slash(self) -> bytes:
        if not self._odd():
            return b"/"
        count = self._chance.randint(1, 2)
        return b"".join(self._spelled(self._chance.choice((b"/", b"\\"))) for _ in range(count))

    def _token(self) -> bytes:
        chance = self._chance
        return chance.choice(
            (
                chance.choice(self._names),
                bytes([chance.choice(DELIMITERS + OTHERS)]),
                bytes([chance.choice(DELIMITERS)]),
                self._escaped(chance.choice(DELIMITERS + UNPRINTABLE)),
                self._escaped(chance.choice(b"/\\")),
                self._slash() + self._spelled(b".."),
            )
        )

    def _text(self) -> bytes:
        return b"".join(self._token() for _ in range(self._chance.randrange(4)))

    def _authority(self) -> bytes:
        chance = self._chance
        escapes = [self._escaped(chance.choice(DELIMITERS)) for _ in range(chance.randrange(4))]
        user = chance.choice((b"", self._text() + b"@", *[b"".join(escapes) + b"@"] * 2))
        port = b":" + chance.choice((b"80", b"", self._text())) if self._odd() else b""
        return b"/" + self._slash() + user + chance.choice(HOSTS) + port

    def _detour(self) -> bytes:
        if not self._odd():
            return b""
        if self._chance.random() < 0.3:
            return self._segment(b".") + self._slash()
        name = self._chance.choice(self._names)
        return name + self._slash() + self._segment(b"..") + self._slash()

    def _segment(self, name: bytes) -> bytes:
        if self._odd():
            name = self._chance.choice((name.upper(), name.capitalize()))
        return self._spelled(name) + (b";" + self._text() if self._odd() else b"")

    def _ending(self) -> bytes:
        if not self._odd():
            return b""
        chance = self._chance
        extension = b"." + chance.choice(EXTENSIONS)
        return chance.choice((self._slash(), extension, b"/index" + extension, self._text()))

    def _mutated(self, target: bytes) -> bytes:
        """Insert before, replace, delete or repeat a short run of bytes."""
        chance = self._chance
        start = chance.randrange(len(target) + 1)
        end = start + chance.randint(1, 3)
        run = target[start:end]
        new = chance.choice((self._token() + run, self._token(), b"", run * 2))
        return target[:start] + new + target[end:]
