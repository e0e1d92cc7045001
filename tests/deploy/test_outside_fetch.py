"""The variables with which a temporary user fetches a source that has a token."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.releases.outside_fetch import network_variables
from ood.model.document import App

SERVICE = {"PATH": "/bin", "LC_ALL": "C", "GIT_SSL_CAINFO": "/etc/ca.pem"}
ENV = {"https_proxy": "http://proxy.example", "GIT_SSL_NO_VERIFY": "1"}


class NetworkVariableTests(SynchronousTestCase):
    def test_variables_of_the_administrator_apply(self) -> None:
        self.assertEqual(network_variables(SERVICE, App(env=ENV)), SERVICE | ENV)

    def test_neither_project_nor_developer_can_intercept_the_connection(self) -> None:
        origins = {f"env.{name}": "ood.json" for name in ENV}
        for app in (App(env=ENV, origins=origins), App(env=ENV, access_id="shop")):
            self.assertEqual(network_variables(SERVICE, app), SERVICE)
