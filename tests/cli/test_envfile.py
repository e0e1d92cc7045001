"""``.env`` files are parsed the way Node developers expect."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.settings.env_file import read_env_file
from ood.common.html_report import FILES
from ood.errors import InvalidError
from ood.text.dotenv import format_dotenv
from tests.support.apps import every_node
from tests.text.test_dotenv import AS_DOTENV_DOES, AWKWARD

AS_NODE_DOES = r"""# the shop's
A=1
export B = two words
C=postgres://a:b@db/shop?x=1&y=2

D='s3 #cret' # its comment
E="C\new\tab"
F="CORP\backup"
G=`He said "it's fine"`
H=`{
 "a": "it's"
}`
I="line 1
line 2"
J=
K='a\nb'
L=pa$word
M= # optional
N=  "a"
"""
READ_AS_PAGE = """
for (const text of JSON.parse(process.argv[1])) {
  try {
    console.log(JSON.stringify(Object.fromEntries(readEnv(text))));
  } catch (error) {
    console.log(JSON.stringify(error.message.match(/line \\d+/)[0]));
  }
}
"""


class EnvFileTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.file = Path(self.mktemp())

    def read(self, text: str) -> dict[str, str]:
        self.file.write_text(text)
        return read_env_file(str(self.file))

    def test_values_match_those_of_node(self) -> None:
        """The values match those of ``node --env-file``."""
        found = self.read(AS_NODE_DOES)
        self.assertEqual(found["G"], 'He said "it\'s fine"')
        program = "process.stdout.write(JSON.stringify(process.env))"
        command = [every_node()[0], f"--env-file={self.file}", "-e", program]
        said = subprocess.run(command, env={}, capture_output=True, check=True, timeout=60)
        self.assertEqual(found, json.loads(said.stdout))

    def test_references_to_variables_in_the_same_file_are_expanded(self) -> None:
        """References to variables in the same file are expanded. Other dollar signs are literal."""
        text = "U=shop\nP=a$b\nURL=\"pg://${U}:$P@h/${N:-main}\"\nQ='${U}'\nR=\\$U ${V}\n"
        found = self.read(text)
        self.assertEqual(found["URL"], "pg://shop:a$b@h/main")
        self.assertEqual((found["Q"], found["R"]), ("${U}", "$U ${V}"))

    def test_crlf_and_cr_end_a_line(self) -> None:
        for end in ("\r\n", "\r"):
            self.assertEqual(self.read(f"A=1{end}B: #{end}C: 3"), {"A": "1", "B": "", "C": "3"})

    def test_syntax_error_has_the_right_line_number(self) -> None:
        """A syntax error has the right line number, even after a multi-line value."""
        for text, line in (("A='1\n2'\nfoo bar\n", 3), ('A="1\n', 1)):
            with self.assertRaisesRegex(InvalidError, f"line {line}: is not understood"):
                self.read(text)
        with self.assertRaisesRegex(InvalidError, "sets nothing"):
            self.read("# A=1\n\n")

    def test_web_page_reads_and_refuses_the_same(self) -> None:
        texts = [
            AS_NODE_DOES,
            "U=shop\nP=a$b\nURL=\"pg://${U}:$P@h/${N:-main}\"\nQ='${U}'\nR=\\$U ${V}\n",
            'a.b-c=1\r\nB: #\rC: 3\nD=#fff\nE="{"a":1}x\nD=twice',
            'a.b-c=1\r\nB: #\rC: 3\nD=#fff\nE="say \\"x\\""\nC=twice',
            "A='1\n2'\nfoo bar\n",
            "A= 'b'c\n",
            'A="1\n',
            AS_DOTENV_DOES,
            format_dotenv(AWKWARD),
        ]

        def read(text: str) -> object:
            try:
                return self.read(text)
            except InvalidError as error:
                return error.faults[0].key.rpartition(", ")[2]

        program = (FILES / "js/envfile.js").read_text() + READ_AS_PAGE
        command = [every_node()[0], "--input-type=module", "-e", program, json.dumps(texts)]
        said = subprocess.run(command, env={}, capture_output=True, check=True, timeout=60)
        self.assertEqual([*map(json.loads, said.stdout.splitlines())], [*map(read, texts)])
