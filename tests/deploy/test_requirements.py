"""The settings for system packages and extensions, and the evidence that suggests them."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.core.commanderrors import CommandErrors
from ood.deploy.planning.advice import explain_unmet_requirement
from ood.deploy.planning.situation import Situation
from ood.errors import InvalidError, ReleaseError
from ood.model.apps.requirements import named_requirement
from ood.model.deployment.release import DeployOrder
from ood.model.document import App
from ood.model.schema import APP_KEYS, check_app


class SettingTests(SynchronousTestCase):
    def test_only_administrators_can_set_them(self) -> None:
        for key in (APP_KEYS["systemPackages"], APP_KEYS["postgresExtensions"]):
            self.assertFalse(key.for_developers or key.in_project)

    def test_names_that_apt_reads_specially_are_refused(self) -> None:
        own = {"source": "/srv/shop", "port": 3001}
        check_app("shop", {**own, "systemPackages": "g++,libglib2.0-0"})
        for name in ("git-", "-y", "git=1", "git/sid", "git:i386", "gi*", "~i", "./a.deb", "git\n"):
            self.assertRaises(InvalidError, check_app, "shop", {**own, "systemPackages": [name]})


class FailureTests(SynchronousTestCase):
    def test_errors_name_what_to_add(self) -> None:
        for line, value in {
            "Error: spawn ffprobe ENOENT": "ffmpeg",
            "/bin/sh: 1: pdftotext: not found": "poppler-utils",
            'ERROR:  extension "vector" is not available': "vector",
            r'{"message":"permission denied to create extension \"postgis\""}': "postgis",
            "Error: spawn ./bin/tool ENOENT": None,
            "sh: 1: tsc: not found": None,
        }.items():
            found = named_requirement(line)
            self.assertEqual(found and found.value(()), value, line)

    def test_remedy_keeps_the_present_extensions_despite_long_output(self) -> None:
        output = CommandErrors()
        for line in ('  cause: permission denied to create extension "postgis"', *["field"] * 40):
            output.take(line)
        app = App(release="1", postgres_extensions=("vector",))
        situation = Situation(name="shop", app=app, order=DeployOrder())
        with self.assertRaises(ReleaseError) as caught, explain_unmet_requirement(situation):
            raise ReleaseError("it failed", "change the command", output.lines)
        (remedy,) = caught.exception.remedies
        self.assertEqual(
            remedy.command,
            "ood config -a shop -s postgresExtensions vector,postgis && ood deploy shop",
        )
