"""A downloaded Node.js that misses a security release, or reaches the end of its line."""

from __future__ import annotations

import shutil

from ood.deploy.nodes.releases import MIRROR_VARIABLE
from ood.deploy.nodes.requirements import FIXED_DATE
from tests.integration.alerts.watched import OVER, SITE, WatchedTests
from tests.support.nodemirror import NodeMirror
from tests.support.nodewheel import only_wheels

NODE = '#!/bin/sh\n[ "$1" = --version ] && exec echo v{version}\nexec {real} "$@"\n'


class NodeVersionTests(WatchedTests):
    speed = 50

    def setUp(self) -> None:
        super().setUp()
        self.mirror = NodeMirror()
        self.addCleanup(self.mirror.close)
        self.service.environment |= only_wheels(self.service.directory)
        self.service.environment[MIRROR_VARIABLE] = self.mirror.url
        self.publish("26.90.0")
        self.start()
        self.service.add_script("shop", SITE, "-s", "node", "26.90.0")

    def publish(self, version: str, *, security: bool = False) -> None:
        real = shutil.which("node", path=self.service.environment["PATH"])
        self.mirror.publish(version, NODE.format(version=version, real=real), security=security)

    def restart_on(self, day: str) -> None:
        self.service.stop()
        self.service.environment[FIXED_DATE] = day
        self.service.start()

    def test_missed_security_release_is_one_problem_that_its_command_ends(self) -> None:
        self.service.add_script("blog", SITE, "-s", "node", "^26.90")
        self.publish("26.91.0", security=True)
        self.restart_on("2026-12-02")
        self.follow(self.told("26.91.0 fixes vulnerabilities in 26.90.0", "blog and shop"))
        self.told(OVER, "Node.js 26")
        self.assertEqual((self.visit("shop"), self.problems()), (200, []))

    def test_end_of_a_line_is_advice_first_and_then_a_problem(self) -> None:
        self.publish("27.90.0")
        self.restart_on("2029-03-01")
        listed = self.service.json("problems")
        self.assertEqual(listed["problems"], [])
        self.assertIn("node_end_of_life", [note["code"] for note in listed["advice"]])
        self.restart_on("2029-05-01")
        self.follow(self.told("no security fixes since 2029-04-30"))
        self.told(OVER, "Node.js 26")
        self.assertRegex(self.service.ood("node"), r"27.90.0 +shop")
