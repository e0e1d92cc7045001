"""The built-in engines of the L4 balancer."""

from __future__ import annotations

from twisted.internet.interfaces import IReactorFDSet, IReactorTime
from twisted.plugin import IPlugin
from zope.interface import implementer

from ood.balancer.interfaces import IEngine, IEngineMaker
from ood.balancer.kernel import KernelEngine
from ood.balancer.userspace import UserspaceEngine


@implementer(IPlugin, IEngineMaker)
class KernelMaker:
    """A plugin that creates the load balancer engine which uses the kernel's IPVS."""

    name = "ipvs"
    lasting = True

    def make(self, reactor: IReactorFDSet, clock: IReactorTime) -> IEngine:  # noqa: ARG002
        """Return the engine, if this process may configure IPVS."""
        engine = KernelEngine(clock)
        engine.check_permission()
        return engine


@implementer(IPlugin, IEngineMaker)
class RelayMaker:
    """A plugin that creates the load balancer engine which relays in user space."""

    name = "userspace"
    lasting = False

    def make(self, reactor: IReactorFDSet, clock: IReactorTime) -> IEngine:
        return UserspaceEngine(reactor, clock)


ipvs = KernelMaker()
userspace = RelayMaker()
