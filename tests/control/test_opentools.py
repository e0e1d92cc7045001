"""Warnings about admin tools that are open to everyone."""

from __future__ import annotations

from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from ood.control.apps.statuses import unprotected_tool_advice
from ood.model.document import App


class OpenToolsTests(SynchronousTestCase):
    """A tool is recognized by its source or script."""

    def test_running_tool_gets_a_warning_until_protected(self) -> None:
        """A running tool from npm, git or node_modules gets a warning until protected."""
        app = App(cwd="/srv", port=3001, running=True)
        for changes in (
            {"source": "npm:node-red"},
            {"source": "npm:node-red@4.0.0"},
            {"source": "https://github.com/mongo-express/mongo-express.git"},
            {"source": "https://github.com/TiddlyWiki/TiddlyWiki5"},
            {"script": "node_modules/node-red/red.js"},
        ):
            tool = replace(app, **changes)
            (advice,) = unprotected_tool_advice("flows", tool)
            self.assertIn("ood password flows", str(advice))
            for safe in ({"basic_auth": {"ann": "x"}}, {"allow": ("10.0.0.0/8",)}):
                self.assertEqual(unprotected_tool_advice("flows", replace(tool, **safe)), ())
            self.assertEqual(unprotected_tool_advice("flows", replace(tool, running=False)), ())

    def test_name_that_merely_resembles_a_tool_gets_no_warning(self) -> None:
        for source in (None, "npm:node-red-contrib-x", "/srv/my-node-red-site", "npm:express"):
            app = App(cwd="/srv", port=3001, running=True, source=source, script="server.js")
            self.assertEqual(unprotected_tool_advice("a", app), (), source)
