"""Formatting of values for display."""

from __future__ import annotations

import io
from types import MappingProxyType

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.cli.console.output import Output, plain_table
from ood.cli.console.text import (
    binary_size,
    escape_controls,
    format_duration,
    format_value,
    pluralize,
    with_sudo,
    wrap_sentence,
)


class VisibleTests(SynchronousTestCase):
    @given(st.text())
    def test_result_never_contains_control_characters(self, text: str) -> None:
        """The result never contains control characters, line breaks or bidi overrides."""
        shown = escape_controls(text)
        for character in shown:
            code = ord(character)
            self.assertFalse(code < 32 or 127 <= code < 160 or 0x202A <= code <= 0x202E, shown)

    @given(st.text(st.characters(min_codepoint=32, max_codepoint=126)))
    def test_plain_text_stays(self, text: str) -> None:
        """Printable ASCII is unchanged."""
        self.assertEqual(escape_controls(text), text)

    def test_colour_codes_are_removed_and_other_escapes_made_visible(self) -> None:
        """Colour codes are removed, and other escape sequences are made visible."""
        self.assertEqual(escape_controls("\x1b[1;31mred\x1b[0m\tx"), "red     x")
        self.assertEqual(escape_controls("\x1b[2J"), "\\x1b[2J")


class SudoTests(SynchronousTestCase):
    ENV = MappingProxyType({"SUDO_USER": "ada"})

    def test_suggested_commands_get_a_prefix_if_the_user_ran_sudo(self) -> None:
        """Suggested commands get a sudo prefix if the user ran sudo, but not for root itself."""
        for text, wanted in (
            ("ood config -a APP -s cwd PATH", "sudo ood config -a APP -s cwd PATH"),
            ("see: ood cert list", "see: sudo ood cert list"),
            (
                "It runs (ood status). Next: ood web",
                "It runs (sudo ood status). Next: sudo ood web",
            ),
            ("ood config -s a b && ood restart a", "sudo ood config -s a b && sudo ood restart a"),
            ("modprobe tls; see: ood web", "sudo modprobe tls; see: sudo ood web"),
            ("ood's log says how: ssh a ood status", "ood's log says how: ssh a ood status"),
        ):
            self.assertEqual(with_sudo(text, self.ENV, 0), wanted)
            self.assertEqual(with_sudo(wanted, {}, 0), text)

    def test_sentence_about_ood_gets_no_sudo(self) -> None:
        text = "ood is not running; ood restarts it. See: {}ood --home /srv/ood status"
        self.assertEqual(with_sudo(text.format(""), self.ENV, 0), text.format("sudo "))

    def test_commands_for_root(self) -> None:
        """For non-root users, system commands get a sudo prefix and ood commands don't."""
        for text, wanted in (
            ("install it (apt install npm)", "install it (sudo apt install npm)"),
            ("or: echo tls | tee /etc/x", "or: echo tls | sudo tee /etc/x"),
            ("sudo ood install, or: ood doctor", "sudo ood install, or: ood doctor"),
            ("start it there: ssh a sudo systemctl start ood", None),
        ):
            self.assertEqual(with_sudo(text, {}, 1000), wanted or text)


class FoldingTests(SynchronousTestCase):
    def test_lines_wrap_between_words_but_never_in_a_command(self) -> None:
        """Long lines wrap between words, and a command is never split."""
        command = "ood config --set acmeAgreeTos true"
        text = f"shop.example: nobody has accepted the terms yet: {command}"
        self.assertEqual(wrap_sentence(text, 90), [text])
        lines = wrap_sentence(text, 40)
        self.assertEqual(lines[-1], f"    {command}")
        self.assertEqual(" ".join(line.strip() for line in lines), text)
        self.assertLessEqual(max(map(len, lines)), 40)
        command = "cd /srv/shop/releases/20260102 && npm install moment && ood restart shop"
        self.assertEqual(
            wrap_sentence(f"until then: {command}", 40), ["until then:", f"    {command}"]
        )

    def test_command_of_a_remedy_is_not_wrapped_whatever_its_program(self) -> None:
        command = "ssh shop.example sudo systemctl start ood"
        lines = wrap_sentence(f"start it there: {command}", 30, command=command)
        self.assertEqual(lines, ["start it there:", f"    {command}"])


class SpellingTests(SynchronousTestCase):
    def test_durations_show_their_two_largest_units(self) -> None:
        for milliseconds, text in (
            (0, "0s"),
            (59_999, "59s"),
            (60_000, "1m 0s"),
            (3_599_000, "59m 59s"),
            (3_600_000, "1h 0m"),
            (90_000_000, "1d 1h"),
        ):
            self.assertEqual(format_duration(milliseconds), text)

    def test_sizes_use_the_largest_fitting_unit(self) -> None:
        """Sizes use the largest fitting unit, up to GB."""
        for number, text in (
            (0, "0 B"),
            (1023, "1023 B"),
            (1024, "1.0 KB"),
            (50 << 20, "50.0 MB"),
            (3 << 30, "3.0 GB"),
            (5000 << 30, "5000.0 GB"),
        ):
            self.assertEqual(binary_size(number), text)

    def test_noun_is_plural_unless_the_count_is_1(self) -> None:
        self.assertEqual(
            [pluralize(number, "app") for number in (0, 1, 2)], ["0 apps", "1 app", "2 apps"]
        )

    def test_values_are_formatted_as_config_accepts_them(self) -> None:
        """Values are formatted in the syntax that ``ood config --set`` accepts."""
        values = [None, "x", 1, True, ["a"], {"A": "1"}]
        self.assertEqual(
            [format_value(value) for value in values], ["", "x", "1", "true", '["a"]', '{"A": "1"}']
        )


class TableTests(SynchronousTestCase):
    def test_columns_are_aligned_and_empty_cells_show_a_dash(self) -> None:
        """Columns are aligned, numbers are right-aligned, and empty cells show a dash."""
        lines = plain_table(["name", "pid"], [["a", "12345"], ["longer", ""]], {"pid"})
        self.assertEqual(lines, ["name      pid", "a       12345", "longer      -"])

    def test_pipe_gets_no_colours(self) -> None:
        out = io.StringIO()
        Output(out, out).say_coloured("x", "red")
        self.assertEqual(out.getvalue(), "x\n")
