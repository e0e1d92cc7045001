"""The table of an app's variables, and what a failed deployment says of them."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.console.variable_table import table_lines
from ood.control.deploying.unset_variables import name_unset_variables
from ood.errors import ReleaseError
from tests.plans.deployments import Deployments
from tests.support.sources import write_sources

SERVER = "\nrequire('http').createServer().listen(process.env.PORT)"


class VariableTableTests(SynchronousTestCase):
    def setUp(self) -> None:
        home = TemporaryDirectory()
        self.addCleanup(home.cleanup)
        self.app = Deployments(Path(home.name))

    def write(self, code: str, files: dict[str, str] | None = None) -> None:
        write_sources(self.app.sources, {"server.js": code + SERVER, **(files or {})})

    def lines(self) -> list[str]:
        return [" ".join(line.split()) for line in table_lines(self.app.plan().variables)]

    def remedies(self, *log: str) -> list[str]:
        error = ReleaseError("the build failed", log=log)
        name_unset_variables(error, "a", self.app.plan().variables, "deploy")
        return [*map(str, error.remedies)]

    def test_table_joins_code_example_and_compose_file(self) -> None:
        self.app.settings = {"env": {"OWN": "1"}}
        self.write(
            "use(env.SIZE || 20, env.OWN, env.FILED, env.JWT_SECRET, import.meta.env.MODE)",
            {
                ".env": "FILED=private",
                ".env.example": "# OLD=1\n# ---\n# Rows on\n# a page\nSIZE=5\nMAP_ID= # Ask us",
                "compose.yml": "services: {web: {build: ., environment: [THEME=dark]}}",
                "src/a.svelte": "<script>\nimport { MAP_ID } from '$env/static/public'\n</script>",
            },
        )
        self.assertEqual(
            self.lines(),
            [
                "MAP_ID not set src/a.svelte:2",
                "# Ask us",
                "THEME not set (example: dark) compose.yml:1",
                "SIZE default: 20 server.js:1",
                "# Rows on a page",
                "OWN set (setting) server.js:1",
                "FILED set (env file) server.js:1",
                "JWT_SECRET set (ood) server.js:1",
            ],
        )

    def test_address_on_the_developers_machine_is_no_example(self) -> None:
        compose = "services: {web: {build: ., environment: ['CMS_URL=http://localhost:4000']}}"
        self.write("", {"compose.yml": compose})
        self.assertEqual(self.lines(), ["CMS_URL not set compose.yml:1"])

    def test_table_has_no_secrets(self) -> None:
        example = "# Was hunter2, see https://me:hunter3@a.example\nPIN=hunter4"
        self.write("use(env.PIN || 'hunter2')", {".env.example": example})
        self.assertEqual(self.lines()[0], "PIN default: *** server.js:1")
        self.assertNotIn("hunter", repr(self.app.plan()))

    def test_failure_names_the_unset_variables_in_its_error(self) -> None:
        self.write("use(env.MAP_ID, env.URL, env.MAIL_KEY, env.JWT_SECRET)")
        self.assertEqual(self.remedies("Invalid URL", "warning: no MAIL_KEY", "JWT_SECRET"), [])
        (remedy,) = self.remedies('\x1b[31m"MAP_ID" is not exported by "env/static/private"')
        self.assertEqual(
            remedy,
            "the error mentions MAP_ID, which is not set: "
            "ood config -a a -s env.MAP_ID VALUE && ood deploy a",
        )

    def test_update_names_only_the_unset_variables_that_it_adds(self) -> None:
        self.write("use(env.OLD)")
        self.assertEqual(self.app.deploy().new_variables, ())
        self.app.settings = {"env": {"GIVEN": "1"}}
        self.write("use(env.OLD, env.GIVEN, env.CMS_URL)")
        self.assertIn("this version reads CMS_URL, which is not set", self.remedies()[0])
        self.assertEqual(self.app.deploy().new_variables, ("CMS_URL",))
