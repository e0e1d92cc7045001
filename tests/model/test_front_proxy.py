"""Behind a local web server, no setting may hide who the visitor is."""

from twisted.trial.unittest import SynchronousTestCase

from ood.model.conflicts import find_conflicts
from ood.model.document import Document
from ood.model.schema import check_settings


def refused(**settings: object) -> list[str]:
    document = Document(settings=check_settings({"listen": "loopback", **settings}))
    return [fault.key for fault in find_conflicts(document)]


class LoopbackTests(SynchronousTestCase):
    def test_local_server_has_to_stay_trusted(self) -> None:
        self.assertEqual(refused(trustedProxies="cloudflare"), ["settings.trustedProxies"])
        self.assertEqual(refused(trustedProxies="127.0.0.1,cloudflare"), [])
        self.assertEqual(refused(proxyProtocol="127.0.0.0/8"), [])

    def test_direct_visitors_cannot_be_refused(self) -> None:
        found = refused(trustedProxies="127.0.0.1,cloudflare", trustedProxiesOnly=True)
        self.assertEqual(found, ["settings.trustedProxiesOnly"])
