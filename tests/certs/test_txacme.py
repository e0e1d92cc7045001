"""ood's store and responders implement txacme's interfaces (needs ``ood[txacme]``)."""

from __future__ import annotations

import copy
from pathlib import Path

from twisted.python.filepath import FilePath
from twisted.trial.unittest import SynchronousTestCase
from zope.interface import Interface
from zope.interface.interface import InterfaceClass, Method
from zope.interface.verify import verifyObject

from ood.certs.responders import DnsHookResponder, HttpResponder, TlsResponder
from ood.certs.store import DirectoryStore
from ood.common.clock import wall_time

try:
    from txacme import interfaces as theirs
    from txacme.store import DirectoryStore as TheirStore
except ImportError:
    theirs = None


def without_self(interface: InterfaceClass) -> InterfaceClass:
    """Return a copy of ``interface`` without the ``self`` parameters.

    txacme declares the store's methods with ``self``, so no implementation can be verified.
    """
    methods = {}
    for name, method in interface.namesAndDescriptions():
        assert isinstance(method, Method)
        meant = copy.copy(method)
        meant.positional, meant.required = method.positional[1:], method.required[1:]
        methods[name] = meant
    return InterfaceClass(interface.__name__, (Interface,), methods)


class TxacmeTests(SynchronousTestCase):
    if theirs is None:
        skip = "needs txacme 0.9.3 (ood[txacme])"

    def test_responders_provide_the_txacme_interface(self) -> None:
        """All three responders provide txacme's IResponder."""
        hook = DnsHookResponder(None, ("true",), Path(self.mktemp()))
        for responder in (HttpResponder(), TlsResponder(wall_time), hook):
            verifyObject(theirs.IResponder, responder)

    def test_store_passes_the_interface_check_of_txacme(self) -> None:
        store = DirectoryStore(Path(self.mktemp()))
        self.assertTrue(theirs.ICertificateStore.providedBy(store))
        meant = without_self(theirs.ICertificateStore)
        for one in (store, TheirStore(FilePath(self.mktemp()))):
            verifyObject(meant, one, tentative=True)
