"""``.env`` files are read as by npm's dotenv, and written so that they can be read back."""

from __future__ import annotations

import json
import subprocess

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.text.dotenv import VALUE_LENGTH_MAX, assignments, format_dotenv, parse_dotenv
from tests.support.apps import every_node, installed

AS_DOTENV_DOES = r"""# A=commented
EMPTY=
COMMENT= # openssl rand -hex 32
  export SPACED = two words  # a comment
a.b-c: yaml
URL=postgres://a:b@db/shop?x=1&y=2
HASH='s3 #cret'# a comment
SENDER="Shop" <shop@shop.test>
JSON={"a": "b"}
QUOTED_JSON="{"a": "b"}"
ESCAPES="a\nb\tc \"d\""
LITERAL='a\nb'
TICKS=`it's "fine"`
KEY="first
INNER=second"
APOSTROPHE=Ann's shop
DOLLAR=pa$word
EMPTY=again"""
USUAL = {"A": "", "B": "first\nsecond", "C": "Ann's shop", "D": '{"a": "$B #1"}', "E": " ü "}
AWKWARD = {**USUAL, "F": "C:\\new\\", "G": "'\"`id` $B #\\n\n", "H": "\x1b[2J\r\t"}


def read_by_dotenv(*texts: str) -> object:
    program = "JSON.stringify(process.argv.slice(1).map((text) => require('dotenv').parse(text)))"
    directory = installed("dotenv")
    command = [every_node()[0], "-p", program, *texts]
    return json.loads(subprocess.check_output(command, cwd=directory, timeout=60))


class DotenvTests(SynchronousTestCase):
    def test_values_are_those_of_npms_dotenv_with_any_line_ending(self) -> None:
        texts = [AS_DOTENV_DOES.replace("\n", end) for end in ("\n", "\r\n", "\r")]
        texts += ["\ufeffA=1", 'no variable\nA="unclosed\nB=2', format_dotenv(USUAL)]
        self.assertEqual([*map(parse_dotenv, texts)], read_by_dotenv(*texts))

    def test_hash_within_a_password_starts_no_comment(self) -> None:
        self.assertEqual(parse_dotenv("A=s3#cret # a comment"), {"A": "s3#cret"})

    def test_assignment_knows_its_lines(self) -> None:
        found = assignments("\r\nA='1\r\n2'\r\n# B\r\nC=3")
        self.assertEqual([*found], [("A", "1\n2", 2, 3), ("C", "3", 5, 5)])

    def test_references_cannot_grow_without_limit(self) -> None:
        self.assertLess(len(parse_dotenv("A=a\n" + "A=$A$A\n" * 20)["A"]), VALUE_LENGTH_MAX)

    @given(st.dictionaries(st.sampled_from("ABC"), st.text("'\"`\\$#{}= \n\rnA") | st.text()))
    def test_written_values_are_read_back(self, variables: dict[str, str]) -> None:
        self.assertEqual(parse_dotenv(format_dotenv(variables), strict=True), variables)

    def test_bash_reads_written_values_without_running_them(self) -> None:
        script = f"set -a\n{format_dotenv(AWKWARD)}printenv -0 {' '.join(AWKWARD)}"
        printed = subprocess.check_output(["bash", "-c", script], timeout=60).decode()
        self.assertEqual(printed.split("\0")[:-1], [*AWKWARD.values()])
