"""What a site's process may send to the administrator's terminal."""

from __future__ import annotations

from unittest import TestCase

from hypothesis import given
from hypothesis import strategies as st

from ood.cli.apps.relay import ScreenFilter

DRAWING = (
    "\x1b[1;38:5:9mré\x1b[0m\r\n\t\x1b[2K\x1b[3;4H\x1b[?25l\x1b[?1049h\x1b(B\x1b7\a\b".encode()
)
QUESTIONS = (
    *(b"\x05", b"\x1bZ", b"\x1b[c", b"\x1b[>c", b"\x1b[6n", b"\x1b[?6n", b"\x1b[21t", b"\x1b[x"),
    *(b"\x1b[>q", b"\x1b[?u", b"\x1b[?1$p", b"\x1b[?1004h", b"\x1b[?25;1003h", b"\x1b[?4m"),
    *(b"\x1b]52;c;?\x07", b"\x1b]2;title\x1b\\", b"\x1bP$qm\x1b\\", b"\x1b_Ga=q\x1b\\"),
    "\x9b".encode(),
)


def filtered(data: bytes, size: int) -> bytes:
    screen = ScreenFilter()
    return b"".join(screen(data[at : at + size]) for at in range(0, len(data), size))


class ScreenFilterTests(TestCase):
    def test_drawing_passes_and_questions_are_dropped_however_they_are_split(self) -> None:
        for question in QUESTIONS:
            for size in (1, 3, 1000):
                self.assertEqual(filtered(DRAWING + question + b"end", size), DRAWING + b"end")

    @given(st.lists(st.sampled_from((*QUESTIONS, *(bytes([byte]) for byte in b"\x1b\0[]6nc\x9b")))))
    def test_dropping_never_joins_a_new_sequence(self, pieces: list[bytes]) -> None:
        self.assertNotRegex(filtered(b"".join(pieces), 2).decode(), "[\x1b\x9b]")
