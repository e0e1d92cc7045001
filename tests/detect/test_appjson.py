"""Reading the app.json of Dokku apps."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.building import appjson
from ood.detect.core.project import Project
from tests.detect.support import Tree

WHOLE = {
    "scripts": {"postdeploy": "once", "dokku": {"predeploy": "npm run db", "postdeploy": "say"}},
    "healthchecks": {"web": [{"type": "liveness", "path": "/live"}, {"path": "/ready"}]},
    "cron": [{"command": "node job.js", "schedule": "@daily"}, {"command": "x"}],
}


class AppJsonTests(SynchronousTestCase):
    def test_scripts_and_health_path_are_read(self) -> None:
        project = Project(Tree({"app.json": WHOLE}), "")
        self.assertEqual("npm run db", appjson.predeploy_command(project))
        self.assertEqual("/ready", appjson.health_path(project))
        self.assertEqual("say", appjson.postdeploy_command(project))
        self.assertEqual(["@daily"], [job.schedule for job in appjson.cron_jobs(project)])

    def test_unrelated_files_are_ignored(self) -> None:
        """Unrelated app.json files, such as React Native's, are ignored."""
        for content in (
            {"expo": {"scripts": 1}},
            {"scripts": [], "healthchecks": {"web": "x"}, "cron": {"a": 1}},
            {"scripts": {"dokku": 1}, "healthchecks": {"web": [1, {"path": "x"}]}, "cron": [1]},
            "[",
        ):
            project = Project(Tree({"app.json": content}), "")
            self.assertEqual("", appjson.predeploy_command(project) + appjson.health_path(project))
            self.assertEqual([], [*appjson.cron_jobs(project)])
