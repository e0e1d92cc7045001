"""The OpenAPI document describes the responses of a cluster."""

from __future__ import annotations

from typing import Any

from ood.api.openapi import openapi_document
from ood.cluster.membership.identity import MemberIdentity
from ood.common.paths import CLUSTER_DIRECTORY
from ood.model.death import DeathList, DeathReport
from tests.support.seen import SeenCase


class DocumentTests(SeenCase):
    def check(self, value: Any, schema: dict[str, Any], path: str) -> None:
        """Check that ``value`` has the properties of its schema, and no others."""
        if "$ref" in schema:
            schema = self.schemas[schema["$ref"].rpartition("/")[2]]
        if isinstance(value, list):
            for one in value:
                self.check(one, schema["items"], path)
        elif isinstance(value, dict) and "properties" in schema:
            self.assertEqual({*value}, {*schema["properties"]} - {"changed"}, path)
            for name, one in value.items():
                self.check(one, schema["properties"][name], f"{path}/{name}")

    def test_responses_have_exactly_the_documented_properties(self) -> None:
        self.schemas = openapi_document()["components"]["schemas"]
        for machine in self.cluster.machines:
            MemberIdentity.establish(machine.home / CLUSTER_DIRECTORY, machine.name, "10.0.0.1")
        self.two.controller.log("shop", "hello")
        dead = DeathReport(time="2026-01-02T03:04:05.000Z", instance=1, pid=7, reason="hung")
        self.two.controller.dead = DeathList(deaths=(dead,))
        for path, name in (
            ("/apps", "AppList"),
            ("/apps/shop", "AppStatus"),
            ("/apps/shop/log", "Log"),
            ("/apps/shop/deaths", "DeathList"),
            ("/apps/shop/diagnostics", "AppDiagnostics"),
            ("/machines", "MachineList"),
        ):
            answer = self.ask(self.one, path)
            self.assertTrue(any(answer.values()), path)
            self.check(answer, {"$ref": name}, path)
