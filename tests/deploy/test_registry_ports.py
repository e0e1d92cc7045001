"""The ports that are opened for a clone's package manager."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.core.installvariables import REGISTRY_PORTS_MAX, registry_ports


class RegistryPortTests(SynchronousTestCase):
    def test_registries_proxies_and_the_git_server_count(self) -> None:
        env = {"HTTPS_PROXY": "http://me:1234@proxy:3128", "PRIVATE": "https://[::1]:8081/npm"}
        settings = ("registry=${PRIVATE}", 'server: "http://npm:4873"', "ssh://git@forge:2222/a")
        self.assertEqual(registry_ports(env, settings), {3128, 8081, 4873, 2222})

    def test_the_apps_own_services_do_not_count(self) -> None:
        env = {"COUCH_URL": "http://db:5984", "DATABASE_URL": "postgres://db:5432/shop"}
        self.assertEqual(registry_ports(env, ["${DATABASE_URL}"]), set())

    def test_invalid_and_excess_ports_are_ignored(self) -> None:
        self.assertEqual(registry_ports({}, ["http://a:0 http://a:70000 http://a:1@b"]), set())
        many = [f"http://npm:{port}" for port in range(1, 100)]
        self.assertEqual(len(registry_ports({}, many)), REGISTRY_PORTS_MAX)
